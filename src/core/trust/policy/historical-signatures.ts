// Verifies policy signatures at their own dates, to establish which versions took effect in the past.
import type { RawGitObject } from '../signature/verify-signature.ts';
import { parseStatement } from '../statement.ts';
import type { TrustAnchor } from '../trust-anchor.ts';
import { checkVersionFile, findSigners, hasSameAdmins } from './policy-chain.ts';
import { type PolicyVersion, policyPath } from './policy-file.ts';
import { loadPolicySigners } from './policy-signers.ts';

/**
 * A policy signature that was valid when it was made. It may since have expired or been revoked, so it shows when a
 * version took effect but authorises nothing.
 */
export interface PolicySignature {
  readonly oid: string;
  /** The signer's name in the previous version (`before`) and in the signed version (`own`). */
  readonly before: string | null;
  readonly own: string | null;
}

/** Finds the signatures of `next` that were valid at their own dates. Never rejects. */
export function findPolicySignatures(
  anchor: TrustAnchor,
  objects: readonly RawGitObject[],
  before: PolicyVersion,
  next: PolicyVersion,
): Promise<readonly PolicySignature[]> {
  const dated = objects.flatMap((object) => {
    const parse = parseStatement(object);
    const signsNext = parse.kind === 'claims' && parse.claims.type === 'policy' && parse.claims.subject === next.sha256;
    return signsNext ? [{ object, date: new Date(parse.datedMs) }] : [];
  });
  return Promise.all([before, next].map((version) => loadPolicySigners(version, new Uint8Array()))).then((signerSets) =>
    Promise.all(
      dated.map(({ object, date }) =>
        Promise.all(
          signerSets.map((signers) =>
            findSigners({ anchor, now: date, files: [], last: null, objects: [] }, [object], signers, before, true),
          ),
        ).then(([old, own]) => ({
          oid: object.oid,
          before: [...(old ?? [])][0] ?? null,
          own: [...(own ?? [])][0] ?? null,
        })),
      ),
    ).then((proofs) => proofs.filter((proof) => proof.before !== null || proof.own !== null)),
  );
}

/** Reports whether these signatures met the thresholds for `next` to replace `before`. */
export function meetsPolicyThresholds(
  before: PolicyVersion,
  next: PolicyVersion,
  proofs: readonly PolicySignature[],
): boolean {
  const names = (field: 'before' | 'own') => new Set(proofs.map((proof) => proof[field]));
  return (
    meetsAdminThreshold(before, names('before')) &&
    (hasSameAdmins(before.policy, next.policy) || meetsAdminThreshold(next, names('own')))
  );
}

const meetsAdminThreshold = ({ policy }: PolicyVersion, names: ReadonlySet<string | null>): boolean =>
  policy.admins.members.filter((name) => names.has(name)).length >= policy.admins.threshold;

/** A signature on a proposed successor of a policy version, identified by its digest alone. */
export interface SuccessorSignature {
  readonly subject: string;
  readonly oid: string;
  readonly principal: string;
}

/** Finds the signatures on any successor of `before` that were valid at their own dates. Never rejects. */
export function findSuccessorSignatures(
  anchor: TrustAnchor,
  objects: readonly RawGitObject[],
  before: PolicyVersion,
): Promise<readonly SuccessorSignature[]> {
  const dated = objects.flatMap((object) => {
    const parse = parseStatement(object);
    const follows = parse.kind === 'claims' && parse.claims.type === 'policy' && parse.claims.policy === before.sha256;
    return follows ? [{ object, subject: parse.claims.subject, now: new Date(parse.datedMs) }] : [];
  });
  if (dated.length === 0) return Promise.resolve([]);
  return loadPolicySigners(before, new Uint8Array()).then((signers) =>
    Promise.all(
      dated.map(({ object, subject, now }) =>
        findSigners({ anchor, now, files: [], last: null, objects: [] }, [object], signers, before, true).then(
          (names) => [...names].map((principal) => ({ subject, oid: object.oid, principal })),
        ),
      ),
    ).then((found) => found.flat()),
  );
}

/**
 * Groups signatures by the digest of the policy file that they sign, and keeps the files that met the admin threshold
 * of `before`. It cannot check whether a file's own admins had to sign too, because that needs the file's content.
 */
export function findApprovedSuccessors(
  before: PolicyVersion,
  proofs: readonly SuccessorSignature[],
): ReadonlyMap<string, readonly SuccessorSignature[]> {
  const bySubject = Map.groupBy(proofs, (proof) => proof.subject);
  return new Map(
    [...bySubject].filter(([, group]) => meetsAdminThreshold(before, new Set(group.map((proof) => proof.principal)))),
  );
}

/** Parses the bytes as the successor of `before`, or returns null if they are not a valid successor. */
export function parsePolicySuccessor(
  anchor: TrustAnchor,
  before: PolicyVersion,
  bytes: Uint8Array,
): PolicyVersion | null {
  const number = before.version + 1;
  const { version } = checkVersionFile({ path: policyPath(number), bytes }, number, anchor);
  return version !== null && version.policy.previous === before.sha256 ? version : null;
}
