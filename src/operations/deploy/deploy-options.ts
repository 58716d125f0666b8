// What a caller asks of a deploy, and what it gets back.

import type { Semaphore } from '../../core/async/concurrency.ts';
import type { Fault } from '../../core/fault.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { RunRecord } from '../../core/status/event.ts';
import type { Observer } from '../../engine/observer.ts';
import type { OperationContext } from '../context.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import type { DeployRun } from './deploy-run.ts';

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
  /**
   * Set if the caller holds the stack's lease and has checked that nothing blocks the deploy, as a restore always has.
   */
  readonly isNested?: boolean;
  readonly upgradeDatabases?: DeployRun['upgradeDatabases'];
  readonly clients?: DeployRun['clients'];
  readonly signal?: AbortSignal;
  /** Requests a graceful stop: running steps finish, and no new ones start. */
  readonly stop?: AbortSignal;
  readonly progress?: Observer;
  readonly confirm?: () => Promise<boolean> | boolean;
  readonly preview?: (text: string) => void;
  readonly dryRun?: boolean;
  readonly worker?: Semaphore;
  readonly superseded?: DeployRun['superseded'];
  readonly policy?: DeployRun['policy'];
  readonly collectFacts?: DeployRun['collectFacts'];
  readonly getNewest?: DeployRun['getNewest'];
  readonly interruptedHooks?: DeployRun['interruptedHooks'];
  /** The stacks to be pruned. One whose port or name is taken over is uninstalled just before its successor starts. */
  readonly outgoing?: readonly Applied[];
}

export interface DeployOutcome {
  readonly digest: string;
  readonly runs: readonly RunRecord[];
  /** The error of each stack that failed. */
  readonly failures: ReadonlyMap<string, Fault>;
  /** The stacks that were skipped after a stop or a failure in an earlier layer. */
  readonly notStarted: readonly string[];
  /** The uninstalls that freed a port or container name for this deploy. */
  readonly removed: readonly RunRecord[];
}
