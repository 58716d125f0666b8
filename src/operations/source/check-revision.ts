// Checks whether a fetched commit may be accepted: first its ancestry, then its signatures.
import type { Fault } from '../../core/fault.ts';
import type { OperationContext } from '../context.ts';
import { checkAncestry } from './accept-revision.ts';
import type { FleetSnapshot } from './fleet-reader.ts';
import { checkRevisionSignatures } from './verify-revision.ts';

/**
 * Returns HISTORY_REWRITTEN, NOT_VERIFIED or null. `before` is the snapshot in effect, if the caller has one. Repository
 * errors are thrown, because they prove nothing about the commit.
 */
export async function checkRevision(
  ctx: OperationContext,
  tip: string,
  before?: FleetSnapshot | null,
): Promise<Fault | null> {
  const rewritten = await checkAncestry(ctx.deps, tip);
  if (rewritten || (ctx.deps.trust?.deploy ?? 'none') === 'none') return rewritten;
  return checkRevisionSignatures(ctx, await ctx.reader.read(tip), before);
}
