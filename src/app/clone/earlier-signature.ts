// Finds a tag that the signer has already made, so that running a command again does not sign twice.

import { type StatementType, verifyStatement } from '../../core/trust/statement.ts';
import type { CloneAuthority } from './authority.ts';
import type { CloneRequestEvaluation, CloneService } from './clone-service.ts';

export interface EarlierSignature {
  readonly tag: string;
  readonly oid: string;
  readonly expiresMs: number;
}

/**
 * Returns the signer's earlier tag of this type, such as an approval, if it still counts as their signature on the
 * request. Otherwise returns null.
 */
export async function findEarlierSignature(
  service: CloneService,
  { signers, anchor }: CloneAuthority,
  evaluation: CloneRequestEvaluation,
  { type, principal }: { readonly type: StatementType; readonly principal: string | null },
): Promise<EarlierSignature | null> {
  const approval = evaluation.approvals.find((signature) => signature.principal === principal);
  // An earlier withdrawal does not cover an approval that was signed after it.
  if (type === 'withdraw' && approval !== undefined) return null;
  const prefix = `windlass/${type}/${evaluation.id}/`;
  for (const { name, oid } of await service.clone.refs(`refs/tags/${prefix}`)) {
    const object = await service.clone.object(oid);
    if (object === null) continue;
    const tagged = { ...object, ref: `refs/tags/${prefix}${name}` };
    const reading = await verifyStatement(tagged, signers, new Date(), anchor.clockSkewMs);
    if (reading.kind !== 'statement') continue;
    const { statement } = reading;
    if (statement.type !== type || statement.principal !== principal || statement.subject !== evaluation.subject)
      continue;
    const isForFleet =
      statement.fleet === anchor.fleetId &&
      statement.ref === anchor.ref &&
      statement.environment === anchor.environment;
    const counted = type === 'approve' ? approval : evaluation.requester;
    const counts =
      type === 'reject' || type === 'withdraw'
        ? isForFleet
        : counted?.nonce === statement.nonce && evaluation.state !== 'refused';
    if (counts) return { tag: `${prefix}${name}`, oid, expiresMs: statement.expiresMs };
  }
  return null;
}
