// Buffers backup data on the local disk until the stopped services run again, because the upload may need one of them,
// such as the host's DNS server. The file is encrypted with a key that only this process has, since the data may come
// from an encrypted disk and go to an encrypted store.
import { createCipheriv, createDecipheriv, randomBytes } from 'node:crypto';
import { statfs } from 'node:fs/promises';
import { Fault } from '../../../core/fault.ts';
import type { HeldPayload, PayloadReading } from '../../../ports/payloads.ts';
import { collectBuffers } from '../../process/collect-buffers.ts';
import { Spool } from './spool.ts';

const CIPHER = 'aes-256-ctr';
const READ_BYTES = 1024 * 1024;

/**
 * Reads a payload's stream into a temporary file in `directory`, and returns a stream that replays it and then
 * continues with whatever did not fit. It uses at most half of the free space beyond `reserveBytes`, and throws the
 * errors of the read.
 */
export async function holdReading(
  reading: PayloadReading,
  directory: string,
  reserveBytes: number,
): Promise<HeldPayload> {
  const spool = await Spool.create(directory, reserveBytes).catch(() => null);
  if (!spool) return { reading, isComplete: false, discard: async () => {} };
  const [key, counter] = [randomBytes(32), randomBytes(16)];
  const cipher = createCipheriv(CIPHER, key, counter);
  const source = reading.stream[Symbol.asyncIterator]();
  const discard = async (): Promise<void> => {
    await source.return?.();
    await spool.close();
  };
  let heldBytes = 0;
  let next: IteratorResult<Uint8Array>;
  try {
    const { bavail, bsize } = await statfs(directory);
    const maxBytes = (bavail * bsize - reserveBytes) / 2;
    for (next = await source.next(); !next.done; next = await source.next()) {
      const { value: chunk } = next;
      if (heldBytes + chunk.length > maxBytes) break;
      if ((await spool.append([cipher.update(chunk)]).catch(nullIfFull)) === null) break;
      heldBytes += chunk.length;
      collectBuffers(chunk.length);
    }
  } catch (error) {
    await discard();
    throw error;
  }

  async function* stream(held: Spool): AsyncGenerator<Uint8Array> {
    const decipher = createDecipheriv(CIPHER, key, counter);
    const buffer = Buffer.allocUnsafe(READ_BYTES);
    for (let position = 0; position < heldBytes; position += READ_BYTES) {
      const part = buffer.subarray(0, Math.min(READ_BYTES, heldBytes - position));
      await held.read(part, position);
      yield decipher.update(part);
    }
    for (; !next.done; next = await source.next()) yield next.value;
  }
  return { reading: { stream: stream(spool), done: reading.done }, isComplete: next.done === true, discard };
}

function nullIfFull(error: unknown): null {
  const code = error instanceof Fault ? error.code : (error as NodeJS.ErrnoException).code;
  if (code === 'PAYLOAD_NO_SPACE' || code === 'ENOSPC' || code === 'EDQUOT') return null;
  throw error;
}
