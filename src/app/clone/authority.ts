// Reads the trust anchor and the effective policy from a clone, without the controller's state.
import { Fault } from '../../core/fault.ts';
import { ANCHOR_PATH, type AnchorHint, readAnchorHint } from '../../core/trust/anchor-hint.ts';
import { getTrustHelp } from '../../core/trust/authorisation-codes.ts';
import { type PolicyDrift, resolvePolicyChain, type StoredPolicy } from '../../core/trust/policy/policy-chain.ts';
import { type PolicyFile, type PolicyVersion, policyPath } from '../../core/trust/policy/policy-file.ts';
import { loadPolicySigners, type PolicySigners } from '../../core/trust/policy/policy-signers.ts';
import type { RawGitObject } from '../../core/trust/signature/verify-signature.ts';
import { parseStatement } from '../../core/trust/statement.ts';
import type { TrustAnchor } from '../../core/trust/trust-anchor.ts';
import type { Clone } from '../../ports/clone.ts';

/**
 * The allowed clock skew and the longest lifetime of a signature. Both are the controller's defaults, because a clone
 * cannot see the controller's configuration.
 */
const CLOCK_SKEW_MS = 5 * 60_000;
export const MAX_LIFETIME_MS = 30 * 24 * 3_600_000;
export const POLICY_FOLDER = 'trust/policy';

export interface CloneAuthority {
  readonly commit: string;
  /** The full ref of the checked-out branch, or null if HEAD is detached. */
  readonly branch: string | null;
  readonly hint: AnchorHint;
  /**
   * The last commit that modified the anchor hint (the copy of the anchor that is kept in git), or null if it was never
   * modified. Signers are warned, because a pull request could edit the hint to make them sign for another fleet.
   */
  readonly hintChangedBy: string | null;
  readonly anchor: TrustAnchor;
  /** The policy version in effect according to this clone. */
  readonly policy: PolicyVersion;
  readonly signers: PolicySigners;
  /** Explains why a newer policy version is not in effect, if there is one. */
  readonly drift: PolicyDrift | null;
  readonly policyFiles: readonly PolicyFile[];
}

/**
 * Turns a CLONE_REFUSED for something absent into null. If the fault has a `log`, git itself failed, which proves
 * nothing about absence, so it is rethrown.
 */
export function nullIfAbsent(error: unknown): null {
  if (error instanceof Fault && error.code === 'CLONE_REFUSED' && !('log' in error.data)) return null;
  throw error;
}

/** Returns the latest past date of a statement that signs the successor of policy `previous`, or null. */
function findLastSignatureTime(objects: readonly RawGitObject[], previous: string, nowMs: number): number | null {
  const dates = objects.flatMap((object) => {
    const parse = parseStatement(object);
    if (parse.kind !== 'claims' || parse.claims.type !== 'policy' || parse.claims.policy !== previous) return [];
    return parse.datedMs < nowMs ? [parse.datedMs] : [];
  });
  return dates.length === 0 ? null : Math.max(...dates);
}

export async function readTrustAtCommit(
  clone: Clone,
  nowMs: number,
  commit: string,
): Promise<Omit<CloneAuthority, 'commit' | 'branch' | 'hintChangedBy'>> {
  const file = await clone.file(commit, ANCHOR_PATH);
  if (file === null)
    throw new Fault(
      'CLONE_REFUSED',
      `${ANCHOR_PATH} not found in HEAD; create it with: windlass trust init --admin NAME=KEY`,
    );
  const parsed = readAnchorHint(file.bytes);
  if ('error' in parsed) throw new Fault('CLONE_REFUSED', `${ANCHOR_PATH}: ${parsed.error}`);
  const { hint } = parsed;
  const anchor: TrustAnchor = {
    fleetId: hint.fleet,
    ref: hint.ref,
    genesis: hint.genesis,
    environment: hint.environment,
    policySha256: hint.policy,
    clockSkewMs: CLOCK_SKEW_MS,
    maxLifetimeMs: MAX_LIFETIME_MS,
    // Only the controller has the revocation list.
    revoked: new Uint8Array(),
  };
  const [policyFiles, objects] = await Promise.all([clone.files(commit, POLICY_FOLDER), clone.statements(commit)]);
  const { policy, drift } = await findEffectivePolicy(nowMs, anchor, policyFiles, objects);
  if (policy === null)
    throw new Fault(
      'CLONE_REFUSED',
      `no policy is in effect in this clone: ${drift ? getTrustHelp(drift.reason) : policyPath(1)}`,
    );
  const signers = await loadPolicySigners(policy, anchor.revoked);
  return { hint, anchor, policy, signers, drift, policyFiles };
}

/**
 * Finds the effective policy without the controller's ledger. A version whose signatures have since expired still
 * counts: it took effect while they were valid, and versions never go back.
 */
export async function findEffectivePolicy(
  nowMs: number,
  anchor: TrustAnchor,
  files: readonly PolicyFile[],
  objects: readonly RawGitObject[],
): Promise<{ readonly policy: PolicyVersion | null; readonly drift: PolicyDrift | null }> {
  let last: StoredPolicy | null = null;
  for (;;) {
    const now = new Date(nowMs);
    const { effective, drift }: { effective: PolicyVersion | null; drift: PolicyDrift | null } =
      await resolvePolicyChain({
        anchor,
        files,
        last,
        objects,
        now,
      });
    if (effective === null || drift?.reason !== 'policy-unsigned') return { policy: effective, drift };
    last = { anchor: anchor.policySha256, ...effective };
    const signedAtMs = findLastSignatureTime(objects, effective.sha256, now.getTime());
    if (signedAtMs === null) return { policy: effective, drift };
    const before = await resolvePolicyChain({ anchor, files, last, objects, now: new Date(signedAtMs) });
    if (before.effective === null || before.effective.version <= effective.version) return { policy: effective, drift };
    last = { anchor: anchor.policySha256, ...before.effective };
  }
}
