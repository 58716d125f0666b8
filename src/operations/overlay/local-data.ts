// Finds what a mount source holds that git cannot reproduce.
import { basename, relative } from 'node:path';
import { Fault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import type { TreeEntry } from '../../core/state/listing.ts';
import type { HostPaths } from '../../ports/host-files.ts';
import type { Source } from '../../ports/source.ts';
import type { Store } from '../../ports/store.ts';
import type { Dependencies } from '../dependencies.ts';
import { isKeepFile, trackedBelow } from './paths.ts';

export interface LocalDataQuery {
  /** The absolute path to search. */
  readonly location: string;
  /** The repository path that the location corresponds to. */
  readonly path: string;
  readonly files: readonly Pick<TreeEntry, 'path' | 'oid'>[];
  /** A modified tracked file is data only where a service could have written it. */
  readonly isWritable: boolean;
  /** The file system of the host that has `location`. By default, `deps.hostFiles` chooses the host from the path. */
  readonly host?: HostPaths;
  /** Paths relative to `location` that are not searched. */
  readonly except?: readonly string[];
}

/** Names up to `limit` untracked or rewritten files. */
export async function findLocalData(deps: Dependencies, query: LocalDataQuery, limit = 1): Promise<readonly string[]> {
  const { location, path, files, isWritable, host = deps.hostFiles, except = [] } = query;
  const tracked = new Map(trackedBelow(files, path).map((file) => [relative(`/${path}`, `/${file.path}`), file.oid]));
  const found: string[] = [];
  for await (const entry of host.walk(location)) {
    if (entry.kind === 'directory' || isKeepFile(entry.path)) continue;
    if (except.some((folder) => isWithin(entry.path, folder))) continue;
    if (tracked.has(entry.path)) {
      if (!isWritable) continue;
      const oid = await entry.blobId();
      // Content from another commit only means that the checkout is behind or ahead.
      if (oid !== null && (oid === tracked.get(entry.path) || (await hasBlob(deps.source, oid)))) continue;
    }
    found.push(entry.path || basename(location));
    if (found.length >= limit) break;
  }
  return found;
}

/** The tracked files of the stack's last deploy. */
export function listWrittenFiles(store: Store, stack: string): LocalDataQuery['files'] {
  return Object.entries(store.written(stack)).map(([path, line]) => ({ path, oid: line.split(' ')[1] ?? '' }));
}

/**
 * Whether an owner or mode below `location` differs from what a fresh copy would get, as with `chmod 600 acme.json`.
 */
export async function hasCustomPermissions({ hostFiles }: Dependencies, location: string): Promise<boolean> {
  for await (const { kind, mode, uid } of hostFiles.walk(location))
    if (kind !== 'other' && ((mode & 0o006) !== 0o004 || uid !== process.getuid?.())) return true;
  return false;
}

export async function hasBlob(source: Source, oid: string): Promise<boolean> {
  try {
    await source.blob(oid, 1024 * 1024);
    return true;
  } catch (error) {
    if (error instanceof Fault && error.code === 'GIT_TOO_LARGE') return true;
    if (error instanceof Fault && error.code === 'GIT_OBJECT_MISSING') return false;
    throw error;
  }
}
