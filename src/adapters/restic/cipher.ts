// restic's encryption of a file or blob: a nonce, the data under AES-256-CTR, and a Poly1305-AES tag. It is described
// in restic's `doc/design.rst`. It is used only for the small files of a repository whose key this process and the node
// both have, so the tag guards against damage, and need not be computed in constant time.
import { createCipheriv, randomBytes } from 'node:crypto';

const BLOCK_BYTES = 16;
const PRIME = 2n ** 130n - 5n;
const CLAMP = 0x0ffffffc0ffffffc0ffffffc0fffffffn;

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

const readBlock = (bytes: Buffer, offset = 0): bigint =>
  bytes.readBigUInt64LE(offset) | (bytes.readBigUInt64LE(offset + 8) << 64n);

/** Node offers Poly1305 only together with ChaCha20. */
function computeTag({ k, r }: CipherKey, nonce: Buffer, data: Buffer): Buffer {
  const factor = readBlock(r) & CLAMP;
  const wholeBytes = data.length - (data.length % BLOCK_BYTES);
  let sum = 0n;
  for (let offset = 0; offset < wholeBytes; offset += BLOCK_BYTES)
    sum = ((sum + readBlock(data, offset) + 2n ** 128n) * factor) % PRIME;
  if (wholeBytes < data.length) {
    const last = Buffer.concat([data.subarray(wholeBytes), Buffer.of(1)], BLOCK_BYTES);
    sum = ((sum + readBlock(last)) * factor) % PRIME;
  }
  sum += readBlock(createCipheriv('aes-128-ecb', k, null).setAutoPadding(false).update(nonce));
  const tag = Buffer.alloc(BLOCK_BYTES);
  tag.writeBigUInt64LE(BigInt.asUintN(64, sum));
  tag.writeBigUInt64LE(BigInt.asUintN(64, sum >> 64n), 8);
  return tag;
}
