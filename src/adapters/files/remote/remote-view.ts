// Inspects a project folder on another host, for the code that decides which tracked files to write, keep or report.
import { join } from 'node:path';
import type { FolderView, PathState } from '../folder-view.ts';
import { listPathChain, type NodeReader } from './node-reader.ts';

export interface RemoteView extends FolderView {
  getState(path: string): Promise<PathState>;
}

/** Links in the folder's own path are followed, because the operator controls them. */
export async function openRemoteView(reader: NodeReader, directory: string): Promise<RemoteView> {
  const root = (await reader.resolve(directory)).path;
  async function getState(path: string): Promise<PathState> {
    const chain = path === '' ? [''] : listPathChain(path).slice(1);
    const entries = await Promise.all(chain.map((entry) => reader.lstat(join(root, entry))));
    const index = entries.findIndex((stats, position) => !stats?.isDirectory() || position === chain.length - 1);
    const stats = entries[index];
    if (!stats) return { kind: 'missing' };
    if (index < chain.length - 1) return { kind: 'blocked', obstacle: chain[index]!, isLink: stats.isSymbolicLink() };
    return { kind: 'present', stats, location: join(root, path) };
  }
  return {
    getState,
    inspect: (items, visit) => Promise.all(items.map(async (item) => visit(item, await getState(item.path)))),
    hash: reader.hash,
    exists: async (path) => (await reader.resolve(join(root, path))).stats !== null,
    async list(location) {
      const toEntry = async (name: string) => {
        const stats = await reader.lstat(join(location, name));
        return { name, isDirectory: () => stats?.isDirectory() === true };
      };
      return Promise.all((await reader.list(location)).map(toEntry));
    },
  };
}

const WALK_SLICE = 500;

/** Lazily lists everything below a folder, with relative paths. Links are not followed. */
export async function* walkRemote(reader: NodeReader, root: string, isSkipped: (path: string) => boolean) {
  for (const folders = ['']; folders.length > 0;) {
    const listed = folders
      .splice(0, WALK_SLICE)
      .map(async (folder) => (await reader.list(join(root, folder))).map((name) => join(folder, name)));
    const paths = (await Promise.all(listed)).flat().filter((path) => !isSkipped(path));
    while (paths.length > 0) {
      const slice = paths
        .splice(0, WALK_SLICE)
        .map(async (path) => ({ path, stats: await reader.lstat(join(root, path)) }));
      for (const { path, stats } of await Promise.all(slice)) {
        if (stats === null) continue;
        if (stats.isDirectory()) folders.push(path);
        yield { path, stats };
      }
    }
  }
}
