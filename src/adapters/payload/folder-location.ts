// Resolves the folder of a bind mount and checks that it stays inside its allowed root.
import { basename, dirname, join, relative, sep } from 'node:path';
import { Fault } from '../../core/fault.ts';
import type { DataHost, PathFacts } from './data-host.ts';
import type { PayloadLocation } from './transports/transport.ts';

/**
 * Returns null if the path is missing or inaccessible. A Fault is rethrown, because it means that the node failed to
 * answer, not that the path is missing.
 */
const tryInspect = (host: DataHost, path: string): Promise<PathFacts | null> =>
  host.inspect(path).catch((error: unknown) => (error instanceof Fault ? Promise.reject(error) : null));

/** Resolves an existing folder, which must not be a symlink and must be inside `within`. */
export async function locateFolder(host: DataHost, path: string, within: string): Promise<PayloadLocation> {
  const missingFault = (problem: string) =>
    new Fault('PAYLOAD_MISSING', `the folder ${path} ${problem}`, { data: { path } });
  const facts = await tryInspect(host, path);
  if (facts === null) throw missingFault('does not exist');
  if (facts.kind !== 'directory') throw missingFault('is not a directory');
  return { kind: 'folder', path: await resolveWithin(host, path, within) };
}

/** Resolves a regular file, which must not be a symlink and must be inside `within`. */
export async function locateFile(host: DataHost, path: string, within: string): Promise<PayloadLocation> {
  const facts = await tryInspect(host, path);
  if (facts?.kind !== 'file')
    throw new Fault('PAYLOAD_MISSING', `the file ${path} ${facts ? 'is not a regular file' : 'does not exist'}`, {
      data: { path },
    });
  const realPath = await resolveWithin(host, path, within);
  return { kind: 'folder', path: dirname(realPath), file: basename(realPath) };
}

export async function resolveWithin(host: DataHost, path: string, within: string): Promise<string> {
  const parent = await host.findRealPath(dirname(path));
  const root = await host.findRealPath(within);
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
