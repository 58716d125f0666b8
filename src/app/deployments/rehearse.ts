// Tries the update of a stack on a copy of its data, on the operator's request.
import type { Rehearsal } from '../../core/status/rehearsal.ts';
import type { OperationContext } from '../../operations/context.ts';
import { createSubject } from '../../operations/rehearse/plan-update.ts';
import { rehearse } from '../../operations/rehearse/rehearse.ts';
import { checkRevision } from '../../operations/source/check-revision.ts';
import type { Call, StackInput } from '../call.ts';
import { createUnknownStackFault } from '../stacks/lookup.ts';
import { completeCommitId } from './commit-ids.ts';

export interface RehearseInput extends StackInput {
  /** The commit to rehearse. By default, the newest one. */
  readonly at?: string | undefined;
}

/** Throws if the newest commit is to be rehearsed and is rejected. */
export async function rehearseStack(
  ctx: OperationContext,
  { stack, at }: RehearseInput,
  { signal, note, onTransfer, trigger }: Call,
): Promise<Rehearsal> {
  const tip = await ctx.deps.source.fetch(signal);
  const commit = at === undefined ? tip : await completeCommitId(ctx, stack, tip, at);
  const rejection = at === undefined ? await checkRevision(ctx, commit) : null;
  if (rejection) throw rejection;
  const snapshot = await ctx.reader.read(commit);
  if (!snapshot.fleet.stacks.has(stack) && !snapshot.fleet.broken.has(stack))
    throw createUnknownStackFault(ctx, stack, snapshot);
  return rehearse(ctx, createSubject(ctx, stack, commit), { signal, note, onTransfer, trigger, turn: 'wait' });
}
