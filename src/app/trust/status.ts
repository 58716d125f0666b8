// Reports the trust anchor and the policy in effect.
import type { OperationContext } from '../../operations/context.ts';
import type { TrustSnapshot } from '../../operations/trust/trust-snapshot.ts';

/** Returns the anchor, the effective policy and any policy drift. Throws USAGE if no anchor is configured. */
export async function loadTrust(ctx: OperationContext): Promise<TrustSnapshot> {
  const { loadTrustSnapshot } = await import('../../operations/trust/trust-snapshot.ts');
  return loadTrustSnapshot(ctx.deps, await ctx.deps.source.fetch());
}
