// Reads a file named on the command line, up to a size limit. Errors never include the file's content.
import { createReadStream } from 'node:fs';
import { readAtMost } from '../core/async/read-at-most.ts';
import { UsageError } from '../core/usage-error.ts';

export async function readBounded(path: string, maxBytes: number, description: string): Promise<Buffer> {
  const bytes = await readAtMost(createReadStream(path), maxBytes).catch((error: NodeJS.ErrnoException) => {
    throw new UsageError(`${path} cannot be read: ${error.code ?? String(error)}`);
  });
  if (bytes === null) throw new UsageError(`${path} is too large for ${description}`);
  return bytes;
}
