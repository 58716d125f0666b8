// What all parts of the controller share.
import type { OperationContext } from '../operations/context.ts';
import type { Dependencies } from '../operations/dependencies.ts';
import type { ActiveRevision } from './active-revision.ts';
import type { Queue } from './queue.ts';
import type { Reporter } from './reporter.ts';

/** The retry delay after an internal error or a locked stack. It is shorter than the usual poll interval. */
export const RETRY_MS = 5_000;

export interface ControllerScope {
  readonly deps: Dependencies;
  readonly ctx: OperationContext;
  readonly revision: ActiveRevision;
  readonly queue: Queue;
  readonly reporter: Reporter;
  /** Aborted at shutdown: running steps finish, and no new work starts. */
  readonly stop: AbortSignal;
  /** Aborted by a second signal. It also cancels the running steps. */
  readonly abort: AbortSignal;
}
