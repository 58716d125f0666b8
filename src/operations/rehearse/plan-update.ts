// Evaluates a commit as the live stack's update, without leaving a trace in the state.
import { Fault } from '../../core/fault.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import type { Source } from '../../ports/source.ts';
import { OperationContext } from '../context.ts';
import { listOutgoingStacks } from '../lifecycle/prune.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { InvalidStack } from '../resolve/invalid-stack.ts';

export interface RehearsalSubject {
  readonly stack: string;
  /** The commit for which the result is recorded. */
  readonly revision: string;
  /** Evaluates the update as the live stack would get it. Throws InvalidStack, or the Fault that refuses it. */
  plan(signal: AbortSignal): Promise<EvaluatedStack>;
  /** Reads the update's files. By default, the context's source does. */
  readonly source?: Pick<Source, 'blob'>;
  /** It is stored with the result. */
  readonly basis?: string;
}

/**
 * The commit is resolved with the stack's real secrets and host files, so the caller must trust it that far. `source`
 * must be able to read it.
 */
export function createSubject(
  { deps }: OperationContext,
  stack: string,
  commit: string,
  source: Source = deps.source,
): RehearsalSubject {
  return {
    stack,
    revision: commit,
    source,
    async plan() {
      const ctx = new OperationContext({ ...deps, ...deps.state.openScratchCopy(), source }).forStack(stack);
      const snapshot = await ctx.reader.read(commit);
      const [evaluation] = await ctx.evaluator.evaluate(
        [stack],
        snapshot,
        await ctx.observer.observe([getProjectName(stack)]),
        { ...listOutgoingStacks(ctx.deps, snapshot.fleet), upgrades: [stack] },
        undefined,
        { updates: 'automatic' },
      );
      if (evaluation?.kind === 'evaluated') return evaluation;
      if (evaluation?.kind === 'invalid') throw new InvalidStack(evaluation.diagnostics);
      throw evaluation?.fault ?? new Fault('NOT_FOUND', `stack ${stack} is not declared`);
    },
  };
}
