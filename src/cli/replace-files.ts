// Writes edited settings files. Each is replaced atomically, and none unless all of them could be prepared.
import { randomUUID } from 'node:crypto';
import { lstat, open, readFile, realpath, rename, rm, stat } from 'node:fs/promises';
import { dirname, isAbsolute, join } from 'node:path';
import { Fault, getErrorMessage } from '../core/fault.ts';
import type { FileEdit } from '../core/protect/report.ts';
import { CheckoutFolders } from './checkout-folders.ts';

/** A relative path is in the checkout at `root`, where no link is followed: under sudo it could lead anywhere. */
export async function replaceFiles(root: string, edits: readonly FileEdit[]): Promise<void> {
  const folders = new CheckoutFolders(root);
  const prepared: { readonly name: string; readonly path: string; readonly partial: string }[] = [];
  let current = root;
  let written = 0;
  try {
    for (const edit of edits) {
      current = isAbsolute(edit.path) ? await realpath(edit.path) : join(await realpath(root), edit.path);
      const path = isAbsolute(edit.path) ? current : folders.locate(edit.path);
      const partial = `${path}.${randomUUID()}.partial`;
      prepared.push({ name: current, path, partial });
      await prepareFile(path, partial, edit);
    }
    for (const { name, path, partial } of prepared) {
      current = name;
      await rename(partial, path);
      written++;
    }
  } catch (error) {
    await Promise.allSettled(prepared.map(({ partial }) => rm(partial)));
    const result = written === 0 ? 'nothing was written' : `${written} of ${edits.length} files were written`;
    throw new Fault('EDIT_REFUSED', `cannot write ${current}: ${getErrorMessage(error)}; ${result}`);
  } finally {
    folders.close();
  }
}

async function prepareFile(path: string, partial: string, { before, after }: FileEdit): Promise<void> {
  const stats = await lstat(path).catch((error: NodeJS.ErrnoException) =>
    error.code === 'ENOENT' ? null : Promise.reject(error),
  );
  if (stats?.isSymbolicLink()) throw new Error('it is a symbolic link');
  if ((stats && (await readFile(path, 'utf8'))) !== before) throw new Error('it has changed meanwhile');
  const { uid, gid } = stats ?? (await stat(dirname(path)));
  await using file = await open(partial, 'wx', stats ? 0o600 : 0o666);
  const own = await file.stat();
  if (process.getuid?.() === 0 && (own.uid !== uid || own.gid !== gid)) await file.chown(uid, gid);
  if (stats) await file.chmod(stats.mode & 0o777);
  await file.writeFile(after);
  await file.sync();
}
