// Writes edited settings files. Each is replaced atomically, and none unless all of them could be prepared.
import { randomUUID } from 'node:crypto';
import { lstat, open, readFile, realpath, rename, rm } from 'node:fs/promises';
import { dirname, isAbsolute, join } from 'node:path';
import { Fault, getErrorMessage } from '../core/fault.ts';
import type { FileEdit } from '../core/protect/report.ts';

/** A relative path is in the checkout at `root`, where no link is followed: under sudo it could lead anywhere. */
export async function replaceFiles(root: string, edits: readonly FileEdit[]): Promise<void> {
  const prepared = new Map<string, string>();
  let current = root;
  let written = 0;
  try {
    for (const edit of edits) {
      current = isAbsolute(edit.path) ? await realpath(edit.path) : join(await realpath(root), edit.path);
      const partial = `${current}.${randomUUID()}.partial`;
      prepared.set(current, partial);
      await prepareFile(current, partial, edit);
    }
    for (const [path, partial] of prepared) {
      current = path;
      await rename(partial, path);
      written++;
    }
  } catch (error) {
    await Promise.allSettled([...prepared.values()].map((partial) => rm(partial)));
    const result = written === 0 ? 'nothing was written' : `${written} of ${edits.length} files were written`;
    throw new Fault('EDIT_REFUSED', `cannot write ${current}: ${getErrorMessage(error)}; ${result}`);
  }
}

async function prepareFile(path: string, partial: string, { before, after }: FileEdit): Promise<void> {
  const stats = await lstat(path).catch((error: NodeJS.ErrnoException) =>
    error.code === 'ENOENT' ? null : Promise.reject(error),
  );
  if (stats?.isSymbolicLink() || (await realpath(dirname(path))) !== dirname(path))
    throw new Error('it is behind a symbolic link');
  if ((stats && (await readFile(path, 'utf8'))) !== before) throw new Error('it has changed meanwhile');
  const { uid, gid } = stats ?? (await lstat(dirname(path)));
  const file = await open(partial, 'wx', stats ? 0o600 : 0o666);
  try {
    const own = await file.stat();
    if (process.getuid?.() === 0 && (own.uid !== uid || own.gid !== gid)) await file.chown(uid, gid);
    if (stats) await file.chmod(stats.mode & 0o777);
    await file.writeFile(after);
    await file.sync();
  } finally {
    await file.close();
  }
}
