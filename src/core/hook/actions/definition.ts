// What Windlass must know about one kind of hook action. Other code asks these questions instead of testing the kind.
import type { Action } from '../../spec/kinds/hooks.ts';
import type { JobSpec, Program } from '../job.ts';

type Declared<Kind extends string> = Kind extends unknown ? Extract<Action, Record<Kind, unknown>> : never;

/** `Body` is the action's own part of what is stored and hashed, so its keys and their order must not change. */
export interface ActionDefinition<Body extends { readonly kind: string }> {
  /** What the stack must have in the action's phase. */
  readonly needs: 'nothing' | 'services' | 'container';
  /** Whether the action changes nothing while it runs, so that it may end at any moment. */
  readonly isWait: boolean;
  /** Whether the action may change the data of the application, or stop one of its servers. */
  readonly changesData: boolean;
  /** Whether the action counts as a migration, whose output and duration are reported. */
  readonly mayMigrate: boolean;
  /** Whether the action can run again without harm, after a crash or a cancellation. */
  readonly isRepeatable: boolean;
  build(declared: Declared<Body['kind']>, jobs: ReadonlyMap<string, JobSpec>): Body;
  /** The text is the default name, which is hashed: rewording it would make `once: revision` actions run again. */
  describe(action: Body): string;
  /** Lists the services that the declaration names, each with the place of its name. */
  listServices(action: Body): readonly { service: string; path: (string | number)[]; of?: 'key' }[];
  /** Whether the action fails if the service is stopped. */
  needsRunning(action: Body, service: string): boolean;
  /** Returns the container, command or request that the action runs, or null if it runs nothing that the user wrote. */
  findProgram(action: Body): Program | null;
}
