// Reads an open file into memory with a size limit that holds even if the file grows during the read.
import type { FileHandle } from 'node:fs/promises';

/** Most files are small, so the chunks start small and grow. */
const FIRST_CHUNK_BYTES = 4_000;

/** Returns null if the file is larger than `maxBytes`. */
export async function readUpTo(handle: FileHandle, maxBytes: number): Promise<Buffer | null> {
  const chunks: Buffer[] = [];
  for (let size = 0; size <= maxBytes;) {
    const chunk = Buffer.allocUnsafe(Math.min(FIRST_CHUNK_BYTES + size, maxBytes + 1 - size));
    const { bytesRead } = await handle.read(chunk, 0, chunk.length, size);
    if (bytesRead === 0) return Buffer.concat(chunks, size);
    chunks.push(chunk.subarray(0, bytesRead));
    size += bytesRead;
  }
  return null;
}
