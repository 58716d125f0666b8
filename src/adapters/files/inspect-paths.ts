// Finds out what is at the paths of tracked files, without following links.

import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { type KnownFile, parseLine } from '../../core/state/file-record.ts';
import type { ChangedFile, Written } from '../../ports/files.ts';
import { pathExists, readFromDisk } from './disk-calls.ts';
import { hashFileAsBlob, hasKind, isUnchanged } from './file-fingerprint.ts';
import { isAccessDenied, statEntry } from './folder-entries.ts';
import type { FolderView, HashBlob, PathState } from './folder-view.ts';
import { locateEntry, OpenFolder } from './open-folder.ts';
import { getBaseName, getParentPath, groupByFolder } from './tree-paths.ts';

/** `onFolder` is called with each folder that holds inspected paths. */
export function openLocalView(directory: string, onFolder?: (folder: OpenFolder) => Promise<void>): FolderView {
  return {
    inspect: (items, visit) => inspectPaths(directory, items, visit, onFolder),
    hash: hashFileAsBlob,
    exists: (path) => pathExists(join(directory, path)),
    list: (location) => readFromDisk(locateEntry(location), () => readdir(location, { withFileTypes: true })),
  };
}

export async function inspectPaths<Item extends { readonly path: string }, Result>(
  directory: string,
  items: readonly Item[],
  visit: (item: Item, state: PathState) => Promise<Result>,
  onFolder?: (folder: OpenFolder) => Promise<void>,
): Promise<Result[]> {
  const results: Result[] = [];
  for (const [path, group] of groupByFolder(items, (item) => item.path)) {
    const folder = await openParent(directory, path).catch(errorToPathState);
    if (!(folder instanceof OpenFolder)) {
      for (const item of group) results.push(await visit(item, folder));
      continue;
    }
    try {
      await onFolder?.(folder);
      for (const item of group)
        results.push(await visit(item, await inspectEntry(folder, getBaseName(item.path)).catch(errorToPathState)));
    } finally {
      await folder.close();
    }
  }
  return results;
}

async function inspectEntry(folder: OpenFolder, name: string): Promise<PathState> {
  const stats = await statEntry(folder, name);
  return stats === null ? { kind: 'missing' } : { kind: 'present', stats, location: folder.entryPath(name) };
}

/** Returns the open folder, or the state that all paths in it share. */
async function openParent(directory: string, path: string): Promise<OpenFolder | PathState> {
  const folder = await OpenFolder.openBelow(directory, path, false);
  if (folder !== null) return folder;
  const parent = await openParent(directory, getParentPath(path));
  if (!(parent instanceof OpenFolder)) return parent;
  const stats = await statEntry(parent, getBaseName(path)).finally(() => parent.close());
  if (stats === null || stats.isDirectory()) return { kind: 'missing' };
  return { kind: 'blocked', obstacle: path, isLink: stats.isSymbolicLink() };
}

function errorToPathState(error: unknown): PathState {
  if (isAccessDenied(error)) return { kind: 'unreadable' };
  if ((error as NodeJS.ErrnoException).code === 'ENOENT') return { kind: 'missing' };
  throw error;
}

export async function findChangedFiles(view: FolderView, written: Written): Promise<readonly ChangedFile[]> {
  const records = Object.entries(written).map(([path, line]) => ({ path, known: parseLine(line) }));
  const changes = await view.inspect(records, async ({ path, known }, state) => {
    const change = await classifyChange(known, state, view.hash);
    return change === null ? [] : [{ path, change }];
  });
  return changes.flat();
}

async function classifyChange(
  known: KnownFile,
  state: PathState,
  hash: HashBlob,
): Promise<ChangedFile['change'] | null> {
  if (state.kind === 'missing') return known.facts === '' ? null : 'deleted';
  if (state.kind === 'unreadable') return 'unreadable';
  if (state.kind === 'blocked' || !hasKind(state.stats, known.mode)) return 'replaced';
  const { location, stats } = state;
  if (await isUnchanged(location, stats, known, hash)) return null;
  return known.pending.length > 0 && known.pending.includes((await hash(location, stats)) ?? '') ? null : 'modified';
}
