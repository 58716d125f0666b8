// Fetches the newest commit, and checks whether it may be deployed.
import type { Fault } from '../core/fault.ts';
import type { OperationContext } from '../operations/context.ts';
import { checkRevision } from '../operations/source/check-revision.ts';
import type { FleetSnapshot } from '../operations/source/fleet-reader.ts';

/** The declared fleet at the newest commit. */
export async function fetchFleet(ctx: OperationContext): Promise<FleetSnapshot> {
  return ctx.reader.read(await ctx.deps.source.fetch());
}

/**
 * Returns HISTORY_REWRITTEN or NOT_VERIFIED if the newest commit is rejected, in which case none of its requests run.
 * Repository errors are thrown, because they prove nothing about the commit.
 */
export async function checkTip(ctx: OperationContext): Promise<Fault | null> {
  return checkRevision(ctx, await ctx.deps.source.fetch());
}
