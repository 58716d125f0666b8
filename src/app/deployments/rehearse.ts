// Tries the update of a stack on a copy of its data, on the operator's request.
import { Fault, ignoreCodes } from '../../core/fault.ts';
import type { Rehearsal } from '../../core/status/rehearsal.ts';
import type { OperationContext } from '../../operations/context.ts';
import { createSubject } from '../../operations/rehearse/plan-update.ts';
import { rehearse } from '../../operations/rehearse/rehearse.ts';
import { checkRevision } from '../../operations/source/check-revision.ts';
import { FleetReader } from '../../operations/source/fleet-reader.ts';
import type { FetchedRevision } from '../../ports/pull-request-mirror.ts';
import type { Call, StackInput } from '../call.ts';
import { createUnknownStackFault } from '../stacks/lookup.ts';
import { completeCommitId } from './commit-ids.ts';

export interface RehearseInput extends StackInput {
  /** A commit ID, branch, tag or other ref of the source. By default, the newest commit of the tracked branch. */
  readonly at?: string | undefined;
}

/** Throws if the newest commit is to be rehearsed and is rejected. */
export async function rehearseStack(
  ctx: OperationContext,
  { stack, at }: RehearseInput,
  { signal, note, onTransfer, trigger }: Call,
): Promise<Rehearsal> {
  const { deps } = ctx;
  const tip = await deps.source.fetch(signal);
  const rejection = at === undefined ? await checkRevision(ctx, tip) : null;
  if (rejection) throw rejection;
  const { commit, source, close } = await openRevision(ctx, { stack, tip, at: at ?? tip }, signal);
  try {
    if (at !== undefined && at !== commit) note?.(`${at} is commit ${commit}`);
    // Loading a fleet stores the names of its stacks, which an unmerged commit must not decide.
    const snapshot = await new FleetReader({ ...deps, ...deps.state.openScratchCopy(), source }).read(commit);
    if (!snapshot.fleet.stacks.has(stack) && !snapshot.fleet.broken.has(stack))
      throw createUnknownStackFault(ctx, stack, snapshot);
    const options = { signal, note, onTransfer, trigger, turn: 'wait' } as const;
    return await rehearse(ctx, createSubject(ctx, stack, commit, source), options);
  } finally {
    await close();
  }
}

async function openRevision(
  ctx: OperationContext,
  { stack, tip, at }: { readonly stack: string; readonly tip: string; readonly at: string },
  signal: AbortSignal,
): Promise<FetchedRevision> {
  const { source, fetchRevision } = ctx.deps;
  // Hex digits never name a ref: anyone who can push could otherwise put their commit in the place of a reviewed one.
  const isId = /^[0-9a-f]{7,40}$/i.test(at);
  const name = isId ? await completeCommitId(ctx, stack, tip, at.toLowerCase()).catch(ignoreCodes('NOT_FOUND')) : at;
  if (name === null)
    throw new Fault('NOT_FOUND', `no commit of ${source.spec.ref} starts with ${at}`, {
      data: { cure: `give all 40 digits of an unmerged commit, or write a tag of that name as refs/tags/${at}` },
    });
  if (isId && (await source.commit(name).catch(ignoreCodes('GIT_OBJECT_MISSING'))))
    return { commit: name, source, close: async () => {} };
  const fetched = await fetchRevision?.(name, signal);
  if (fetched) return fetched;
  throw new Fault('NOT_FOUND', `the source has no ${isId ? 'commit' : 'branch or tag'} ${at}`, {
    data: { cure: 'push it first, or choose a ref that `git ls-remote` lists' },
  });
}
