// Version 1 of the layout of an encrypted store: where its objects are, and how their names hide digests and IDs.
import { createCipheriv, createDecipheriv, createHash } from 'node:crypto';
import { NODES_FOLDER, RESTIC_FOLDER } from '../remote/remote-objects.ts';

const ROOT = 'age-v1/';
export const KEY_FOLDER = `${ROOT}keys/`;
export const PLAIN_BLOBS = 'blobs/sha256/';
export const PLAIN_MANIFESTS = 'manifests/';
export const ENCRYPTED_BLOBS = `${ROOT}blobs/`;
export const ENCRYPTED_MANIFESTS = `${ROOT}manifests/`;

/**
 * Names are encrypted deterministically, so that equal blobs share a name, and reversibly, so that a listing needs no
 * index. A fixed IV is safe here, because the inputs are SHA-256 digests and never share their first block.
 */
const NAME_CIPHER = 'aes-256-cbc';
const NAME_IV = new Uint8Array(16);

/**
 * An encrypted store has this notice among its plaintext manifests. A version of Windlass without encryption lists the
 * notice as an archive that is too new, and therefore neither shows an empty store nor prunes the store. The notice's
 * content must never change.
 */
export const NOTICE = Buffer.from(
  '{"format":"windlass-archive","notice":"The archives in this store are encrypted with age.","version":1000000}',
);
const NOTICE_ID = createHash('sha256').update(NOTICE).digest('hex');
export const NOTICE_KEY = `${PLAIN_MANIFESTS}${NOTICE_ID}.json`;
export const NOTICE_SIGNATURE_KEY = `${PLAIN_MANIFESTS}${NOTICE_ID}.sig`;

/**
 * Whether the object key belongs to a blob, manifest or signature, whose names are encrypted. Markers and temporary
 * files keep their names.
 */
export const isArchiveKey = (key: string): boolean => key.startsWith(PLAIN_BLOBS) || key.startsWith(PLAIN_MANIFESTS);

/** restic names its files after their ciphertext, so the names reveal nothing and are kept. */
export const isResticKey = (key: string): boolean => key.startsWith(RESTIC_FOLDER) || key.startsWith(NODES_FOLDER);

export const toEncryptedFolder = (plainFolder: string): string =>
  isResticKey(plainFolder) ? ROOT + plainFolder : plainFolder === PLAIN_BLOBS ? ENCRYPTED_BLOBS : ENCRYPTED_MANIFESTS;

export function toEncryptedKey(nameKey: Uint8Array, plainKey: string): string {
  if (isResticKey(plainKey)) return `${ROOT}${plainKey}.age`;
  const [, digest, extension] = /\/([0-9a-f]{64})(\.json|\.sig)?$/.exec(plainKey) ?? [];
  if (digest === undefined) throw new Error(`${plainKey} is not the key of a blob or manifest`);
  const cipher = createCipheriv(NAME_CIPHER, nameKey, NAME_IV).setAutoPadding(false);
  const name = cipher.update(digest, 'hex', 'hex');
  return extension === undefined
    ? `${ENCRYPTED_BLOBS}${name.slice(0, 2)}/${name}.age`
    : `${ENCRYPTED_MANIFESTS}${name}${extension}.age`;
}

/** Returns null for an object that Windlass did not write. */
export function toPlainKey(nameKey: Uint8Array, encryptedKey: string): string | null {
  if (encryptedKey.startsWith(ROOT) && isResticKey(encryptedKey.slice(ROOT.length)))
    return encryptedKey.endsWith('.age') ? encryptedKey.slice(ROOT.length, -'.age'.length) : null;
  const [, name, extension] = /\/([0-9a-f]{64})(\.json|\.sig)?\.age$/.exec(encryptedKey) ?? [];
  if (name === undefined) return null;
  const decipher = createDecipheriv(NAME_CIPHER, nameKey, NAME_IV).setAutoPadding(false);
  const digest = decipher.update(name, 'hex', 'hex');
  const plainKey =
    extension === undefined
      ? `${PLAIN_BLOBS}${digest.slice(0, 2)}/${digest}`
      : `${PLAIN_MANIFESTS}${digest}${extension}`;
  return toEncryptedKey(nameKey, plainKey) === encryptedKey ? plainKey : null;
}
