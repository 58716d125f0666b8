// What a caller asks of a deploy, and what it gets back.
import type { Fault } from '../../core/fault.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { RunRecord } from '../../core/status/event.ts';
import type { Observer } from '../../engine/observer.ts';
import type { OperationContext } from '../context.ts';
import type { Policy } from '../reconcile/policy.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import type { DeployController, StoppedClients, UpgradeDatabases } from './deploy-run.ts';

export interface DeployOptions {
  readonly ctx: OperationContext;
  readonly stacks: readonly EvaluatedStack[];
  readonly layers: readonly (readonly string[])[];
  /** What started the deploy, for the run history: `cli`, `push`, `schedule` and so on. */
  readonly trigger: string;
  /**
   * Overrides the operation name in the history, which otherwise follows from the diff. The stored attempt still
   * selects the hooks.
   */
  readonly operation?: 'restore';
  /** Set if the deploy starts the previous version after a restore was undone. The history lists it as a restart. */
  readonly undoesRestore?: boolean;
  /**
   * Set if the caller holds the stack's lease and has checked that nothing blocks the deploy, as a restore always has.
   */
  readonly isNested?: boolean;
  /** Only a signed upgrade and a rehearsal set this. Any other deploy is held if a database gets a new major version. */
  readonly upgradeDatabases?: UpgradeDatabases | undefined;
  /** An archive that the caller has just taken of the stack, and on which the update is rehearsed. */
  readonly rehearsalArchive?: string | undefined;
  readonly clients?: StoppedClients | undefined;
  readonly signal?: AbortSignal;
  /** Requests a graceful stop: running steps finish, and no new ones start. */
  readonly stop?: AbortSignal;
  readonly progress?: Observer;
  readonly preview?: (text: string) => void;
  readonly dryRun?: boolean;
  /** The policy under which the deploy was started, and is decided again after a rehearsal. By default, the manual one. */
  readonly policy?: Policy | undefined;
  readonly controller?: DeployController;
  /** The stacks to be pruned. One whose port or name is taken over is uninstalled just before its successor starts. */
  readonly outgoing?: readonly Applied[];
}

export interface DeployOutcome {
  readonly runs: readonly RunRecord[];
  /** The error of each stack that failed. */
  readonly failures: ReadonlyMap<string, Fault>;
  /** The stacks that were skipped after a stop or a failure in an earlier layer. */
  readonly notStarted: readonly string[];
  /** The uninstalls that freed a port or container name for this deploy. */
  readonly removed: readonly RunRecord[];
}
