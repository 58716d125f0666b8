// Reads an open file into memory with a size limit that holds even if the file grows during the read.
import type { FileHandle } from 'node:fs/promises';

/** Returns null if the file is larger than `maxBytes`. */
export async function readUpTo(handle: FileHandle, maxBytes: number): Promise<Buffer | null> {
  const chunks: Buffer[] = [];
  let size = 0;
  const stream = handle.createReadStream({ start: 0, end: maxBytes, autoClose: false });
  for await (const chunk of stream as AsyncIterable<Buffer>) {
    size += chunk.length;
    chunks.push(chunk);
  }
  return size > maxBytes ? null : Buffer.concat(chunks, size);
}
