// What all parts of the controller share.
import type { OperationContext } from '../operations/context.ts';
import type { Dependencies } from '../operations/dependencies.ts';
import type { ActiveRevision } from './active-revision.ts';
import type { WorkTiming } from './activity.ts';
import type { HeadStart } from './head-start.ts';
import type { Queue } from './queue.ts';
import type { Reporter } from './reporter.ts';

/** The retry delay after an internal error or a locked stack. It is shorter than the usual poll interval. */
export const RETRY_MS = 5_000;

export interface NodeStates {
  /** False during an outage. If there are several nodes, it is also false until the node's first resync. */
  isReachable(node: string): boolean;
  /** Whether the node's engine is known to be unavailable. */
  hasOutage(node: string): boolean;
}

export interface ControllerScope {
  readonly deps: Dependencies;
  readonly ctx: OperationContext;
  readonly revision: ActiveRevision;
  readonly queue: Queue;
  readonly headStart: HeadStart;
  readonly reporter: Reporter;
  readonly nodes: NodeStates;
  /** Aborted at shutdown: running steps finish, and no new work starts. */
  readonly stop: AbortSignal;
  /** Aborted by a second signal. It also cancels the running steps. */
  readonly abort: AbortSignal;
  /** Aborts `stop` and `abort` if `windlass bootstrap` has set up another controller in the place of this one. */
  readonly checkForSuccessor: () => Promise<void>;
  readonly onTiming?: ((timing: WorkTiming) => void) | undefined;
}

/** What the parts of the controller that serve one node share. Its `deps` and `ctx` act on that node. */
export interface NodeScope extends ControllerScope {
  readonly node: string;
  /** Whether no other node is configured, so that waiting for this one delays nothing else. */
  readonly isOnlyNode: boolean;
  /** Whether the stack belongs to this node. */
  readonly owns: (stack: string) => boolean;
}
