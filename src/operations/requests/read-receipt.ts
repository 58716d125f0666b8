// Reads a claimed request and its signers from its ledger receipt. A receipt authorises nothing.
import type { Request } from '../../core/spec/kinds/request.ts';
import { type PolicyVersion, policyPath, readPolicy } from '../../core/trust/policy/policy-file.ts';
import { loadPolicySigners } from '../../core/trust/policy/policy-signers.ts';
import { readRequest } from '../../core/trust/request/request-file.ts';
import { verifyStatement } from '../../core/trust/statement.ts';
import type { Receipt } from '../../ports/ledger.ts';

export interface RecordedSignature {
  readonly type: 'request' | 'approve';
  readonly principal: string;
  readonly oid: string;
}

/** Returns null if the stored request file can no longer be parsed. */
export const readReceiptRequest = ({ id, requestBase64 }: Receipt): Request | null =>
  readRequest(`requests/${id}.yaml`, Buffer.from(requestBase64, 'base64')).file?.request ?? null;

export function readReceiptPolicy(receipt: Receipt): PolicyVersion | null {
  const bytes = Buffer.from(receipt.policyBase64, 'base64');
  const number = Number(/^version:\s*(\d{1,4})\s*$/m.exec(bytes.toString('utf8'))?.[1] ?? 1);
  return readPolicy({ path: policyPath(number), bytes }).version;
}

/** Verifies the statements with the policy and time of the claim, and omits those that fail. */
export async function readReceiptSignatures(
  receipt: Receipt,
  clockSkewMs: number,
): Promise<readonly RecordedSignature[]> {
  const version = readReceiptPolicy(receipt);
  if (version === null) return [];
  const signers = await loadPolicySigners(version, new Uint8Array());
  const signatures: RecordedSignature[] = [];
  for (const { oid, type, base64 } of receipt.statements) {
    const object = { oid, type, bytes: Buffer.from(base64, 'base64') };
    const reading = await verifyStatement(object, signers, new Date(receipt.claimedAtMs), clockSkewMs);
    if (reading.kind !== 'statement') continue;
    const { statement } = reading;
    if (statement.type === 'request' || statement.type === 'approve')
      signatures.push({ type: statement.type, principal: statement.principal, oid });
  }
  return signatures;
}
