// Detects a signed policy version that was removed or modified, so that a push cannot roll back a new controller's
// policy.

import {
  findApprovedSuccessors,
  findPolicySignatures,
  findSuccessorSignatures,
  meetsPolicyThresholds,
  type PolicySignature,
  parsePolicySuccessor,
  type SuccessorSignature,
} from '../../core/trust/policy/historical-signatures.ts';
import { createPolicyDrift, type PolicyDrift } from '../../core/trust/policy/policy-chain.ts';
import { hashFileBytes, type PolicyVersion, policyPath } from '../../core/trust/policy/policy-file.ts';
import type { TrustAnchor } from '../../core/trust/trust-anchor.ts';
import type { StatementEntry } from '../../state/records/statement-index.ts';
import type { Dependencies } from '../dependencies.ts';
import { readFileAtStatement, readStatementBatches } from './statement-index.ts';

/** A larger policy file is invalid. */
const MAX_POLICY_BYTES = 1024 * 1024;
/** Limits how many commits are searched for the signed file. */
const MAX_SEARCHED_COMMITS = 50;
/** Limits how many signers a message lists. */
const MAX_LISTED_SIGNERS = 5;

/**
 * Reports a successor of the `effective` policy that was signed, but whose file is gone or changed. It reads all the
 * policy signatures in `entries`, because any of them could sign that version. `presentDigest` is the SHA-256 of the
 * next version's file at the tip, which the policy chain has already checked.
 */
export async function findMissingPolicy(
  deps: Dependencies,
  anchor: TrustAnchor,
  entries: readonly StatementEntry[],
  effective: PolicyVersion,
  presentDigest: string | null,
): Promise<PolicyDrift | null> {
  const others = entries.filter(({ subjects }) => subjects.some((subject) => subject !== presentDigest));
  const proofs: SuccessorSignature[] = [];
  for await (const objects of readStatementBatches(deps, others))
    proofs.push(...(await findSuccessorSignatures(anchor, objects, effective)));
  for (const [subject, signed] of findApprovedSuccessors(effective, proofs)) {
    if (subject === presentDigest) continue;
    const bytes = await findSignedFile(deps, policyPath(effective.version + 1), subject, signed);
    // Without the file, it is unknown whether new admins had to sign too, so assume that the version took effect.
    if (bytes !== null && !(await wasInEffect(deps, anchor, others, effective, bytes))) continue;
    const signers = [...new Set(signed.map(({ oid, principal }) => `${oid.slice(0, 12)} (${principal})`))];
    const more = signers.length > MAX_LISTED_SIGNERS ? ` and ${signers.length - MAX_LISTED_SIGNERS} more` : '';
    return createPolicyDrift(
      effective.version + 1,
      'policy-missing',
      `${policyPath(effective.version + 1)} with sha256:${subject}, signed by ${signers.slice(0, MAX_LISTED_SIGNERS).join(', ')}${more}`,
    );
  }
  return null;
}

async function wasInEffect(
  deps: Dependencies,
  anchor: TrustAnchor,
  entries: readonly StatementEntry[],
  before: PolicyVersion,
  bytes: Uint8Array,
): Promise<boolean> {
  const next = parsePolicySuccessor(anchor, before, bytes);
  if (next === null) return false;
  const proofs: PolicySignature[] = [];
  const relevant = entries.filter(({ subjects }) => subjects.includes(next.sha256));
  for await (const objects of readStatementBatches(deps, relevant))
    proofs.push(...(await findPolicySignatures(anchor, objects, before, next)));
  return meetsPolicyThresholds(before, next, proofs);
}

/** Finds the signed file in the commits that sign it, or that its signing tags point to. */
async function findSignedFile(
  deps: Dependencies,
  path: string,
  subject: string,
  signed: readonly SuccessorSignature[],
): Promise<Uint8Array | null> {
  for (const { oid } of signed.slice(0, MAX_SEARCHED_COMMITS)) {
    const bytes = await readFileAtStatement(deps, await deps.source.object(oid), path, MAX_POLICY_BYTES);
    if (bytes && hashFileBytes(bytes) === subject) return bytes;
  }
  return null;
}
