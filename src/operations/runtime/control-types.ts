// The input and results of the manual commands that each runtime implements.
import type { LogLine } from '../../ports/container-engine.ts';

export type LifecycleAction = 'start' | 'stop' | 'restart';

export interface RunStateRequest {
  readonly stack: string;
  readonly action: LifecycleAction;
  /** Limits a restart to this service. Without one, the action concerns the whole stack. */
  readonly service: string | undefined;
  readonly signal: AbortSignal;
  /** Called with the affected services after the runtime's checks. It may throw to refuse the change. */
  beforeChange(services: readonly string[]): Promise<void>;
  /** Called once every change is made. A runtime may then still wait for its effect. */
  afterChange(): void;
}

export interface RunStateChange {
  /** The names of the affected containers. */
  readonly containers: readonly string[];
  /** Why Compose's `post_start` and `pre_stop` hooks were skipped. Null if they ran or none are declared. */
  readonly unhooked: string | null;
}

export interface LogRequest {
  readonly stack: string;
  readonly service: string | undefined;
  /** The number of past lines per container. */
  readonly tail: number;
  /** Leaves out the lines from before this time. */
  readonly sinceMs: number | undefined;
  readonly follow: boolean;
  /** Ends the request without an error. */
  readonly signal: AbortSignal;
  /** Loads the secrets to redact again. Call it before a new container is read, whose deploy may have brought others. */
  hideSecrets(): Promise<void>;
  onLine(container: string, line: LogLine): void;
  note(line: string): void;
}
