// Inspects the paths of another host, such as the sources of absolute bind mounts.
import { join } from 'node:path';
import { Fault } from '../../../core/fault.ts';
import type { HostEntry, HostFileStat, HostPaths, MountSourceInfo, StatOptions } from '../../../ports/host-files.ts';
import type { EntryStats } from '../folder-view.ts';
import { getFileKind, toHostFileStat } from '../host-files.ts';
import { getBaseName } from '../tree-paths.ts';
import type { RemoteNode } from './remote-node.ts';
import { walkRemote } from './remote-view.ts';

export class RemoteHostFiles implements HostPaths {
  readonly #node: RemoteNode;

  constructor(node: RemoteNode) {
    this.#node = node;
  }

  async stat(path: string, options?: StatOptions): Promise<HostFileStat | null> {
    const { reader, snapshot } = this.#node;
    const { stats } = await reader
      .resolve(path, options?.mayBeStale ? snapshot.lstat : reader.lstat)
      .catch(throwUnreadable);
    return stats && toHostFileStat(stats);
  }

  async inspect(path: string): Promise<MountSourceInfo | null> {
    const { reader } = this.#node;
    const { path: realPath, stats, isDangling } = await reader.resolve(path).catch(throwUnreadable);
    if (isDangling)
      throw new Fault(
        'OVERLAY_UNAVAILABLE',
        `${path} on node ${reader.node} leads to ${realPath}, which does not exist`,
        { data: { path } },
      );
    if (stats === null) return null;
    return {
      kind: getFileKind(stats),
      realPath,
      inode: String(stats.ino),
      ...(stats.birthtimeNs > 0n ? { createdAtMs: Number(stats.birthtimeNs / 1_000_000n) } : {}),
      isEmpty: stats.isDirectory()
        ? (await reader.list(realPath).catch(throwUnreadable)).length === 0
        : stats.isFile() && stats.size === 0n,
    };
  }

  async *walk(path: string): AsyncIterable<HostEntry> {
    const { reader } = this.#node;
    try {
      const root = await reader.resolve(path);
      if (root.stats === null) return;
      const toEntry = (entry: string, stats: EntryStats): HostEntry => ({
        path: entry,
        kind: getFileKind(stats),
        uid: Number(stats.uid),
        mode: Number(stats.mode),
        blobId: () => reader.hash(join(root.path, entry), stats),
      });
      yield toEntry('', root.stats);
      if (root.stats.isDirectory())
        for await (const entry of walkRemote(reader, root.path, (below) => getBaseName(below) === '.git'))
          yield toEntry(entry.path, entry.stats);
    } catch (error) {
      throwUnreadable(error);
    }
  }
}

/** An error of the engine stays as it is, so that the stack becomes Unknown. */
function throwUnreadable(error: unknown): never {
  if (!(error instanceof Fault) || error.code !== 'FILES_FAILED') throw error;
  throw new Fault('HOST_FILE_UNREADABLE', error.message, { data: error.data, cause: error });
}
