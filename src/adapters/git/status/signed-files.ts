// The files of a status commit, and their signature.
import { createHash } from 'node:crypto';
import type { SignedStatus } from '../../../ports/status-ref.ts';
import { findSigner, type SigningKey } from '../../archive/signing.ts';

export const DOCUMENT_FILE = 'status.json';
export const SIGNATURE_FILE = 'status.sig';

/**
 * Prefixes the bytes that are signed for the status document. The same key signs archive manifests, and the prefix
 * keeps either signature from passing as the other.
 */
const withContext = (bytes: Uint8Array): Uint8Array => Buffer.concat([Buffer.from('windlass-status-v1\0'), bytes]);

export const computeFingerprint = (publicKey: string): string =>
  `SHA256:${createHash('sha256').update(Buffer.from(publicKey, 'base64')).digest('base64').replace(/=+$/, '')}`;

export const signStatus = (key: SigningKey, bytes: Uint8Array): string => key.sign(withContext(bytes));

export function identifySigner({ bytes, signature }: SignedStatus): string | null {
  const publicKey = findSigner(withContext(bytes), signature, null);
  return publicKey && computeFingerprint(publicKey);
}
