// restic's encryption of a file or blob: a nonce, the data under AES-256-CTR, and a Poly1305-AES tag. It is described
// in restic's `doc/design.rst`. It is used only for the small files of a repository whose key this process and the node
// both have, so the tag guards against damage, and need not be computed in constant time.
import { createCipheriv, randomBytes } from 'node:crypto';
import { poly1305 } from '@noble/ciphers/_poly1305.js';

const BLOCK_BYTES = 16;

export interface CipherKey {
  readonly encrypt: Buffer;
  readonly k: Buffer;
  readonly r: Buffer;
}

export function encrypt(key: CipherKey, plain: Uint8Array): Buffer {
  const nonce = randomBytes(BLOCK_BYTES);
  const data = createCipheriv('aes-256-ctr', key.encrypt, nonce).update(plain);
  return Buffer.concat([nonce, data, computeTag(key, nonce, data)]);
}

/** Returns null if the tag does not match. */
export function decrypt(key: CipherKey, sealed: Uint8Array): Buffer | null {
  if (sealed.length < 2 * BLOCK_BYTES) return null;
  const bytes = Buffer.from(sealed.buffer, sealed.byteOffset, sealed.length);
  const [nonce, data] = [bytes.subarray(0, BLOCK_BYTES), bytes.subarray(BLOCK_BYTES, -BLOCK_BYTES)];
  if (!computeTag(key, nonce, data).equals(bytes.subarray(-BLOCK_BYTES))) return null;
  return createCipheriv('aes-256-ctr', key.encrypt, nonce).update(data);
}

/** Node offers Poly1305 only together with ChaCha20. */
function computeTag({ k, r }: CipherKey, nonce: Buffer, data: Buffer): Buffer {
  const mask = createCipheriv('aes-128-ecb', k, null).setAutoPadding(false).update(nonce);
  return Buffer.from(poly1305(data, Buffer.concat([r, mask])));
}
