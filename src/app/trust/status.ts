// Reports the trust anchor and the policy in effect.

import type { PolicyVersion } from '../../core/trust/policy/policy-file.ts';
import type { OperationContext } from '../../operations/context.ts';
import type { TrustSnapshot } from '../../operations/trust/trust-snapshot.ts';
import type { TrustConfig } from '../../ports/trust-config.ts';

/** Returns the anchor, the effective policy and any policy drift. Throws USAGE if no anchor is configured. */
export async function loadTrust(ctx: OperationContext): Promise<TrustSnapshot> {
  const { loadTrustSnapshot } = await import('../../operations/trust/trust-snapshot.ts');
  return loadTrustSnapshot(ctx.deps, await ctx.deps.source.fetch());
}

export interface TrustStatus {
  readonly anchor: Omit<TrustSnapshot['anchor'], 'revoked'>;
  readonly deploy: TrustConfig['deploy'];
  readonly tip: string;
  /** If false, no request runs and no signed deploy is accepted. */
  readonly descendsFromGenesis: boolean;
  readonly acceptedTip: string | null;
  /** The policy in effect. Without one, nothing is authorised. */
  readonly policy: {
    readonly version: number;
    readonly sha256: string;
    readonly admins: PolicyVersion['policy']['admins'];
  } | null;
  /** The reason why a newer policy version is not in effect. */
  readonly drift: TrustSnapshot['chain']['drift'];
  readonly revocationList: 'unreadable' | `${number} bytes`;
  readonly requests: number;
  readonly claims: readonly { readonly id: string; readonly claimedAtMs: number }[];
}

export async function getTrustStatus(ctx: OperationContext): Promise<TrustStatus> {
  const { anchor, chain, ledger, tip, requests, descendsFromGenesis } = await loadTrust(ctx);
  const { revoked, ...anchorFields } = anchor;
  const { effective, drift } = chain;
  return {
    anchor: anchorFields,
    deploy: ctx.deps.trust?.deploy ?? 'none',
    tip,
    descendsFromGenesis,
    acceptedTip: ledger.acceptedTip(),
    policy: effective && { version: effective.version, sha256: effective.sha256, admins: effective.policy.admins },
    drift,
    revocationList: revoked === null ? 'unreadable' : `${revoked.length} bytes`,
    requests: requests.length,
    claims: ledger.claims().map(({ id, claimedAtMs }) => ({ id, claimedAtMs })),
  };
}
