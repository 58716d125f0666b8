// Fetches the newest commit, and checks whether it may be deployed.
import type { Fault } from '../core/fault.ts';
import type { OperationContext } from '../operations/context.ts';
import { checkAncestry } from '../operations/source/accept-revision.ts';
import type { FleetSnapshot } from '../operations/source/fleet-reader.ts';
import { checkRevisionSignatures } from '../operations/source/verify-revision.ts';

/** The declared fleet at the newest commit. */
export async function fetchFleet(ctx: OperationContext): Promise<FleetSnapshot> {
  return ctx.reader.read(await ctx.deps.source.fetch());
}

/**
 * Returns HISTORY_REWRITTEN or NOT_VERIFIED if the newest commit is rejected, in which case none of its requests run.
 * Repository errors are thrown, because they say nothing about the commit.
 */
export async function checkTip(ctx: OperationContext): Promise<Fault | null> {
  const tip = await ctx.deps.source.fetch();
  const broken = await checkAncestry(ctx.deps, tip);
  if (broken || (ctx.deps.trust?.deploy ?? 'none') === 'none') return broken;
  return checkRevisionSignatures(ctx, await ctx.reader.read(tip));
}

export async function checkSnapshot(ctx: OperationContext, snapshot: FleetSnapshot): Promise<Fault | null> {
  return (await checkAncestry(ctx.deps, snapshot.revision.commit)) ?? (await checkRevisionSignatures(ctx, snapshot));
}
