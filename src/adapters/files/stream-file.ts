// Streams large files to and from disk. A new file appears complete or not at all.
import { constants } from 'node:fs';
import { link, open, rm } from 'node:fs/promises';
import { dirname } from 'node:path';
import { Fault, getErrorMessage } from '../../core/fault.ts';
import { syncFolder } from './fsync-directory.ts';
import { WriteBehind } from './write-behind.ts';

/** Throws USAGE if `path` exists and FILES_FAILED on a disk error. Errors from `source` are rethrown. */
export async function writeStreamAtomically(
  path: string,
  source: AsyncIterable<Uint8Array>,
  signal: AbortSignal,
): Promise<{ readonly sizeBytes: number }> {
  const partialPath = `${path}.part-${process.pid}`;
  let sizeBytes = 0;
  try {
    const file = await open(partialPath, 'wx', 0o600);
    const behind = new WriteBehind(file);
    try {
      for await (const chunk of source) {
        signal.throwIfAborted();
        await file.writeFile(chunk);
        await behind.add(chunk.length);
        sizeBytes += chunk.length;
      }
      await behind.finish();
      await file.sync();
    } finally {
      await file.close();
    }
    // Unlike rename, link fails if the destination exists.
    await link(partialPath, path);
    await syncFolder(dirname(path));
    return { sizeBytes };
  } catch (error) {
    const { code } = error as { code?: string };
    if (code === 'EEXIST') throw new Fault('USAGE', `${path} already exists; choose another file name`);
    if (error instanceof Fault || code === undefined) throw error;
    throw new Fault('FILES_FAILED', `cannot write ${path}: ${getErrorMessage(error)}`, { cause: error });
  } finally {
    await rm(partialPath, { force: true });
  }
}

/** Throws FILES_FAILED if the path is unreadable or not a regular file. */
export async function* streamRegularFile(path: string): AsyncGenerator<Uint8Array> {
  try {
    // Without O_NONBLOCK, opening a named pipe would wait for a writer and could not be cancelled.
    await using file = await open(path, constants.O_RDONLY | constants.O_NONBLOCK);
    if (!(await file.stat()).isFile()) throw new Fault('FILES_FAILED', `${path} is not a regular file`);
    yield* file.createReadStream({ highWaterMark: 1024 * 1024, autoClose: false }) as AsyncIterable<Uint8Array>;
  } catch (error) {
    if (error instanceof Fault || typeof (error as { code?: string }).code !== 'string') throw error;
    throw new Fault('FILES_FAILED', `cannot read ${path}: ${getErrorMessage(error)}`, { cause: error });
  }
}
