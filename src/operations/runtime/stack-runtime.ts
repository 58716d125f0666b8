// The interface of a runtime, which compares and changes whole stacks on one node.
import type { StackDiff } from '../../core/diff/change.ts';
import type { DiffInput } from '../../core/diff/context.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { Health } from '../../core/status/health.ts';
import type { EvaluatedStack } from '../reconcile/evaluated-stack.ts';

export interface RunContext {
  readonly signal: AbortSignal;
  note(line: string): void;
}

export interface ScaledService {
  readonly service: string;
  readonly before: number;
  readonly after: number;
}

/** The caller holds the stack's lease, runs its hooks and records the result. */
export interface StackRuntime {
  /** Compares the desired state with an observation. It does not call the engine. */
  compare(input: DiffInput): { readonly diff: StackDiff; readonly health: Health };
  /** Makes the changes in the stack's diff. It does not wait for the stack to settle. */
  apply(stack: EvaluatedStack, ctx: RunContext): Promise<void>;
  /** Yields each service once it is scaled, so that a run that fails later can record what it changed. */
  scale(
    stack: EvaluatedStack,
    replicas: ReadonlyMap<string, number>,
    signal: AbortSignal,
  ): AsyncIterable<ScaledService>;
  /** Removes the containers and networks, and keeps the volumes. It is idempotent. */
  remove(stack: Pick<Applied, 'project'>, signal: AbortSignal): Promise<void>;
}
