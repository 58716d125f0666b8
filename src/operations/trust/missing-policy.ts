// Detects a signed policy version that was removed or modified, so that a push cannot roll back a new controller's
// policy.

import { drift, type PolicyDrift } from '../../core/state/trust/policy-chain.ts';
import { type PolicyVersion, policyPath, sha256Of } from '../../core/state/trust/policy-file.ts';
import {
  followerOf,
  type NextProof,
  type PolicyProof,
  provedAfter,
  provedFor,
  signedEnough,
  wereEnough,
} from '../../core/state/trust/policy-signatures.ts';
import type { TrustAnchor } from '../../core/state/trust/trust-anchor.ts';
import type { House } from '../house.ts';
import { eachOf, fileWhereSaid, type Words } from './scan.ts';

/** A larger policy file is invalid. */
const MAX_POLICY_BYTES = 1024 * 1024;
/** Limits how many commits are searched for the signed file. */
const MAX_SEARCHED_COMMITS = 50;
/** Limits how many signers a message lists. */
const MAX_LISTED_SIGNERS = 5;

/**
 * Reads all the policy statements in `entries`, because any of them could sign the missing version. `presentDigest` is
 * the SHA-256 of the next version's file at the tip, which the policy chain has already checked.
 */
export async function missingAfter(
  deps: House,
  anchor: TrustAnchor,
  entries: readonly Words[],
  effective: PolicyVersion,
  presentDigest: string | null,
): Promise<PolicyDrift | null> {
  const others = entries.filter(({ subjects }) => subjects.some((subject) => subject !== presentDigest));
  const proofs: NextProof[] = [];
  for await (const objects of eachOf(deps, others)) proofs.push(...(await provedAfter(anchor, objects, effective)));
  for (const [subject, signed] of signedEnough(effective, proofs)) {
    if (subject === presentDigest) continue;
    const bytes = await findSignedFile(deps, policyPath(effective.version + 1), subject, signed);
    // Without the file, it is unknown whether new admins had to sign too, so assume that the version took effect.
    if (bytes !== null && !(await wasInEffect(deps, anchor, others, effective, bytes))) continue;
    const signers = [...new Set(signed.map(({ oid, principal }) => `${oid.slice(0, 12)} (${principal})`))];
    const more = signers.length > MAX_LISTED_SIGNERS ? ` and ${signers.length - MAX_LISTED_SIGNERS} more` : '';
    return drift(
      effective.version + 1,
      'policy-missing',
      `${policyPath(effective.version + 1)} with sha256:${subject}, signed by ${signers.slice(0, MAX_LISTED_SIGNERS).join(', ')}${more}`,
    );
  }
  return null;
}

async function wasInEffect(
  deps: House,
  anchor: TrustAnchor,
  entries: readonly Words[],
  before: PolicyVersion,
  bytes: Uint8Array,
): Promise<boolean> {
  const next = followerOf(anchor, before, bytes);
  if (next === null) return false;
  const proofs: PolicyProof[] = [];
  const relevant = entries.filter(({ subjects }) => subjects.includes(next.sha256));
  for await (const objects of eachOf(deps, relevant)) proofs.push(...(await provedFor(anchor, objects, before, next)));
  return wereEnough(before, next, proofs);
}

/** Finds the signed file in the commits that sign it, or that its signing tags point to. */
async function findSignedFile(
  deps: House,
  path: string,
  subject: string,
  signed: readonly NextProof[],
): Promise<Uint8Array | null> {
  for (const { oid } of signed.slice(0, MAX_SEARCHED_COMMITS)) {
    const bytes = await fileWhereSaid(deps, await deps.source.object(oid), path, MAX_POLICY_BYTES);
    if (bytes && sha256Of(bytes) === subject) return bytes;
  }
  return null;
}
