// Resolves the folder of a bind mount and checks that it stays inside its allowed root.
import { lstat, realpath } from 'node:fs/promises';
import { basename, dirname, join, relative, sep } from 'node:path';
import { Fault } from '../../core/fault.ts';
import type { PayloadLocation } from './transports/transport.ts';

/** Resolves an existing folder, which must not be a symlink and must be inside `within`. */
export async function locateFolder(path: string, within: string): Promise<PayloadLocation> {
  const missingFault = (problem: string) =>
    new Fault('PAYLOAD_MISSING', `the folder ${path} ${problem}`, { data: { path } });
  const stats = await lstat(path).catch(() => null);
  if (stats === null) throw missingFault('does not exist');
  if (!stats.isDirectory()) throw missingFault('is not a directory');
  const realPath = await resolveWithin(path, within);
  return { kind: 'folder', path: realPath };
}

/** Resolves a regular file, which must not be a symlink and must be inside `within`. */
export async function locateFile(path: string, within: string): Promise<PayloadLocation> {
  const stats = await lstat(path).catch(() => null);
  if (!stats?.isFile())
    throw new Fault('PAYLOAD_MISSING', `the file ${path} ${stats ? 'is not a regular file' : 'does not exist'}`, {
      data: { path },
    });
  const realPath = await resolveWithin(path, within);
  return { kind: 'folder', path: dirname(realPath), file: basename(realPath) };
}

export async function resolveWithin(path: string, within: string): Promise<string> {
  const parent = await realpath(dirname(path)).catch(() => null);
  const root = await realpath(within).catch(() => null);
  if (parent === null || root === null) {
    throw new Fault('PAYLOAD_MISSING', `the parent directory of ${path} does not exist or is not accessible`, {
      data: { path },
    });
  }
  const realPath = join(parent, basename(path));
  const relativePath = relative(root, realPath);
  if (relativePath === '' || relativePath === '..' || relativePath.startsWith(`..${sep}`)) {
    throw new Fault('PAYLOAD_FAILED', `the folder ${path} is outside ${within}`, { data: { path } });
  }
  return realPath;
}
