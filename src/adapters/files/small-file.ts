// Reads a file that the settings name, such as a token or a key. It can be replaced while the controller runs.
import { readFile, stat } from 'node:fs/promises';
import { isDiskTimeout, readFromDisk } from './disk-calls.ts';

/**
 * Builds the caller's error. `reason` is worded to follow the file's name, as in "is not a regular file". `code` is the
 * error code of the failed call, if there is one.
 */
type CreateError = (reason: string, code?: string) => Error;

export async function readSmallBytes(path: string, maxBytes: number, createError: CreateError): Promise<Buffer> {
  const result = await readFromDisk(path, async () => {
    const stats = await stat(path);
    // Opening a named pipe would wait for a writer.
    if (!stats.isFile()) return 'is not a regular file';
    return stats.size > maxBytes ? `is larger than ${maxBytes / 1024} KiB` : readFile(path);
  }).catch((error: NodeJS.ErrnoException) => {
    const { code } = error;
    throw createError(`cannot be read: ${isDiskTimeout(error) ? 'its disk does not answer' : code}`, code);
  });
  if (typeof result === 'string') throw createError(result);
  return result;
}

export const readSmallFile = async (path: string, maxBytes: number, createError: CreateError): Promise<string> =>
  (await readSmallBytes(path, maxBytes, createError)).toString();
