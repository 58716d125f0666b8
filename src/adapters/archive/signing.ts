// Signs archive manifests with the controller's ed25519 key and verifies such signatures. The caller decides which keys
// are trusted.
import {
  createHash,
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
  sign,
  verify,
} from 'node:crypto';
import { join } from 'node:path';
import { Fault, ignoreFault } from '../../core/fault.ts';
import { createPrivateFile, type PrivateFileFaultFactory, readPrivateFile } from '../files/private-file.ts';

const SIGNATURE_FORMAT = 'windlass-signature-v1';
export const SIGNING_KEY_FILE = 'archive-signing.pem';
/** The DER prefix that precedes the 32 key bytes in an ed25519 SPKI structure. */
const SPKI_PREFIX = Buffer.from('302a300506032b6570032100', 'hex');

export interface SigningKey {
  /** The raw 32-byte key in base64. */
  readonly publicKey: string;
  /** Returns one line that contains the public key and the signature of `bytes`. */
  sign(bytes: Uint8Array): string;
}

/**
 * Loads the key from `directory`, creating it if needed. Throws SIGNING_KEY_WRONG if the file is insecure or cannot be
 * read or created.
 */
export function openSigningKey(directory: string): SigningKey {
  const path = join(directory, SIGNING_KEY_FILE);
  const keyFault: PrivateFileFaultFactory = (problem, cause) =>
    new Fault('SIGNING_KEY_WRONG', `the signing key ${path} ${problem}`, { data: { path }, cause });
  const key = parseKey(readPrivateFile(path, keyFault) ?? createKey(path, keyFault), keyFault);
  const publicKey = exportRawPublicKey(createPublicKey(key)).toString('base64');
  return {
    publicKey,
    sign: (bytes) => `${SIGNATURE_FORMAT} ed25519 ${publicKey} ${sign(null, bytes, key).toString('base64')}\n`,
  };
}

/** A short ID for display: the first 16 hex digits of the public key's SHA-256. */
export const computeSigningKeyId = (publicKey: string): string =>
  createHash('sha256').update(Buffer.from(publicKey, 'base64')).digest('hex').slice(0, 16);

/**
 * Verifies `signature` over `bytes` and returns the signer's public key. Throws ARCHIVE_UNTRUSTED if the signature is
 * invalid or its key is not in `trusted`. If `trusted` is null, any key is accepted.
 */
export function verifyManifestSignature(
  bytes: Uint8Array,
  signature: string,
  trusted: readonly string[] | null,
): string {
  const signatureFault = (problem: string) => new Fault('ARCHIVE_UNTRUSTED', `the signature of the archive ${problem}`);
  const match = /^windlass-signature-v1 ed25519 ([A-Za-z0-9+/]{43}=) ([A-Za-z0-9+/]{86}==)\n$/.exec(signature);
  if (!match) throw signatureFault('is malformed');
  const [, publicKey, encodedSignature] = match as unknown as [string, string, string];
  const raw = Buffer.from(publicKey, 'base64');
  // Require canonical base64. Keys are compared as strings, so a second encoding could bypass a key list.
  if (raw.toString('base64') !== publicKey) throw signatureFault('is malformed');
  let isValid: boolean;
  try {
    const key = createPublicKey({ key: Buffer.concat([SPKI_PREFIX, raw]), format: 'der', type: 'spki' });
    isValid = verify(null, bytes, key, Buffer.from(encodedSignature, 'base64'));
  } catch {
    isValid = false;
  }
  if (!isValid) throw signatureFault('does not match its manifest');
  if (trusted !== null && !trusted.includes(publicKey))
    // The message includes the whole public key. If the controller that signed is lost, the archive may be the only
    // place that still has that key.
    throw signatureFault(`was made by an untrusted key (${computeSigningKeyId(publicKey)}): ${publicKey}`);
  return publicKey;
}

/** Like `verifyManifestSignature`, but returns null instead of throwing ARCHIVE_UNTRUSTED. */
export function findSigner(bytes: Uint8Array, signature: string, trusted: readonly string[] | null): string | null {
  try {
    return verifyManifestSignature(bytes, signature, trusted);
  } catch (error) {
    return ignoreFault(error);
  }
}

const exportRawPublicKey = (key: KeyObject): Buffer =>
  key.export({ format: 'der', type: 'spki' }).subarray(SPKI_PREFIX.length);

/** Reads the key back after creating it, so that two racing processes both use the one that was written first. */
function createKey(path: string, keyFault: PrivateFileFaultFactory): string {
  const text = generateKeyPairSync('ed25519').privateKey.export({ format: 'pem', type: 'pkcs8' }) as string;
  createPrivateFile(path, text, keyFault);
  const stored = readPrivateFile(path, keyFault);
  if (stored === null) throw keyFault('disappeared after it was created');
  return stored;
}

function parseKey(text: string, keyFault: PrivateFileFaultFactory): KeyObject {
  let key: KeyObject;
  try {
    key = createPrivateKey(text);
  } catch {
    // Omit the cause, because its message may quote the key.
    throw keyFault('does not contain a private key');
  }
  if (key.asymmetricKeyType !== 'ed25519') throw keyFault('is not an ed25519 key');
  return key;
}
