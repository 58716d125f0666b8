// Encrypts and decrypts binary age files that have exactly one X25519 recipient, in constant memory. The age library
// handles the header. The payload uses Node's own cipher, which is several times faster than the library's and can
// start at any chunk, so that an interrupted download resumes.
import { createCipheriv, createDecipheriv, hkdfSync } from 'node:crypto';

const HEADER_BYTES = 168;
/** The header and the payload's nonce. */
export const AGE_PREFIX_BYTES = HEADER_BYTES + 16;
const CHUNK_BYTES = 64 * 1024;
const TAG_BYTES = 16;
const SEALED_CHUNK_BYTES = CHUNK_BYTES + TAG_BYTES;
const CIPHER = 'chacha20-poly1305';

/** The input is not the age file that was written: it is truncated or changed. */
export class AgePayloadError extends Error {
  override readonly name = 'AgePayloadError';
}

export const toEncryptedSize = (plainBytes: number): number =>
  AGE_PREFIX_BYTES + plainBytes + TAG_BYTES * Math.max(1, Math.ceil(plainBytes / CHUNK_BYTES));

/** Returns null if no age file has this size. */
export function toPlainSize(encryptedBytes: number): number | null {
  const payloadBytes = encryptedBytes - AGE_PREFIX_BYTES;
  const plainBytes = payloadBytes - TAG_BYTES * Math.ceil(payloadBytes / SEALED_CHUNK_BYTES);
  return plainBytes >= 0 && toEncryptedSize(plainBytes) === encryptedBytes ? plainBytes : null;
}

/** Returns the position in the file of the chunk that contains the plaintext byte `fromByte`. */
export const locateChunk = (fromByte: number): number =>
  AGE_PREFIX_BYTES + Math.floor(fromByte / CHUNK_BYTES) * SEALED_CHUNK_BYTES;

/** The results of `update` and `final`, in order, form the file. */
export interface AgeEncryptor {
  update(plain: Uint8Array): Iterable<Uint8Array>;
  final(): Iterable<Uint8Array>;
}

export async function createAgeEncryptor(recipient: string): Promise<AgeEncryptor> {
  const age = await import('age-encryption');
  const encrypter = new age.Encrypter();
  let fileKey: Uint8Array = new Uint8Array();
  encrypter.addRecipient(recipient);
  // The age library reveals the file key only to recipients, so a dummy recipient captures it. The dummy adds nothing
  // to the header.
  encrypter.addRecipient({
    wrapFileKey(key) {
      fileKey = key;
      return [];
    },
  });
  const emptyFile = await encrypter.encrypt(new Uint8Array());
  if (emptyFile.length !== toEncryptedSize(0)) throw new Error('the age header has an unexpected size');
  const prefix = emptyFile.subarray(0, AGE_PREFIX_BYTES);
  const payloadKey = derivePayloadKey(fileKey, prefix);
  const chunks = new ChunkBuffer(CHUNK_BYTES);
  let index = 0;
  function* seal(chunk: Uint8Array, isLast: boolean): Generator<Uint8Array> {
    if (index === 0) yield prefix;
    const cipher = createCipheriv(CIPHER, payloadKey, createNonce(index++, isLast), { authTagLength: TAG_BYTES });
    yield Buffer.concat([cipher.update(chunk), cipher.final(), cipher.getAuthTag()]);
  }
  return {
    *update(plain) {
      for (const chunk of chunks.append(plain)) yield* seal(chunk, false);
    },
    final: () => seal(chunks.remainder, true),
  };
}

/** Returns the payload key, or null if the header is invalid or matches none of the identities. */
export async function openAgeHeader(identities: readonly string[], prefix: Uint8Array): Promise<Uint8Array | null> {
  if (prefix.length !== AGE_PREFIX_BYTES) return null;
  const age = await import('age-encryption');
  const decrypter = new age.Decrypter();
  for (const identity of identities) decrypter.addIdentity(identity);
  const fileKey = await decrypter.decryptHeader(prefix.subarray(0, HEADER_BYTES)).catch(() => null);
  return fileKey === null ? null : derivePayloadKey(fileKey, prefix);
}

/**
 * Yields the plaintext from `fromByte` on. `payload` starts at `locateChunk(fromByte)`. Each chunk is authenticated
 * before it is yielded. Throws AgePayloadError.
 */
export async function* decryptAgePayload(
  payloadKey: Uint8Array,
  payload: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  fromByte: number,
): AsyncGenerator<Uint8Array> {
  const chunks = new ChunkBuffer(SEALED_CHUNK_BYTES);
  let index = Math.floor(fromByte / CHUNK_BYTES);
  const open = (sealed: Uint8Array, isLast: boolean): Uint8Array => {
    const skippedBytes = Math.max(0, fromByte - index * CHUNK_BYTES);
    const decipher = createDecipheriv(CIPHER, payloadKey, createNonce(index++, isLast), { authTagLength: TAG_BYTES });
    try {
      decipher.setAuthTag(sealed.subarray(-TAG_BYTES));
      const plain = decipher.update(sealed.subarray(0, -TAG_BYTES));
      decipher.final();
      return plain.subarray(skippedBytes);
    } catch (cause) {
      throw new AgePayloadError(`chunk ${index} is truncated or was changed`, { cause });
    }
  };
  for await (const bytes of payload) for (const sealed of chunks.append(bytes)) yield open(sealed, false);
  yield open(chunks.remainder, true);
}

const derivePayloadKey = (fileKey: Uint8Array, prefix: Uint8Array): Uint8Array =>
  new Uint8Array(hkdfSync('sha256', fileKey, prefix.subarray(HEADER_BYTES), 'payload', 32));

/** The nonce is an 11-byte big-endian counter and a flag for the last chunk. */
function createNonce(index: number, isLast: boolean): Uint8Array {
  const nonce = Buffer.alloc(12);
  nonce.writeUIntBE(index, 5, 6);
  nonce[11] = isLast ? 1 : 0;
  return nonce;
}

/** Cuts a stream into chunks. It holds a full chunk back until more data follows, because the last one is marked. */
class ChunkBuffer {
  readonly #buffer: Uint8Array;
  #usedBytes = 0;

  constructor(chunkBytes: number) {
    this.#buffer = new Uint8Array(chunkBytes);
  }

  /** Each yielded chunk is valid only until the next one is requested. */
  *append(bytes: Uint8Array): Generator<Uint8Array> {
    for (let offset = 0; offset < bytes.length;) {
      if (this.#usedBytes === this.#buffer.length) {
        yield this.#buffer;
        this.#usedBytes = 0;
      }
      const piece = bytes.subarray(offset, offset + this.#buffer.length - this.#usedBytes);
      this.#buffer.set(piece, this.#usedBytes);
      this.#usedBytes += piece.length;
      offset += piece.length;
    }
  }

  get remainder(): Uint8Array {
    return this.#buffer.subarray(0, this.#usedBytes);
  }
}
