// Inspects the paths of another host, such as the sources of absolute bind mounts.
import { join } from 'node:path';
import { Fault } from '../../../core/fault.ts';
import { isStrictlyWithin } from '../../../core/paths.ts';
import type {
  HostEntry,
  HostFileStat,
  HostPaths,
  MountSourceInfo,
  StatOptions,
  WalkOptions,
} from '../../../ports/host-files.ts';
import type { EntryStats } from '../folder-view.ts';
import { getFileKind, toHostEntry, toHostFileStat } from '../host-files.ts';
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

  /** Throws HOST_FILE_REFUSED unless the path leads to a regular file of at most `maxBytes` below `directory`. */
  async readBelow(directory: string, path: string, maxBytes: number): Promise<Uint8Array> {
    const { reader } = this.#node;
    const describe = (reason: string): string => `${path} on node ${reader.node} ${reason}`;
    const refuse = (reason: string): Fault => new Fault('HOST_FILE_REFUSED', describe(reason), { data: { path } });
    const [root, file] = await Promise.all([reader.resolve(directory), reader.resolve(path)]).catch(throwUnreadable);
    if (file.stats === null) throw new Fault('HOST_FILE_UNREADABLE', describe('does not exist'), { data: { path } });
    if (!isStrictlyWithin(file.path, root.path)) throw refuse(`leads to ${file.path}, outside the overlay`);
    if (!file.stats.isFile()) throw refuse('is not a regular file');
    if (file.stats.size > maxBytes) throw refuse(`is larger than ${maxBytes} bytes`);
    return reader.read(file.path, file.stats).catch(throwUnreadable);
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

  async *walk(path: string, { isShallow }: WalkOptions = {}): AsyncIterable<HostEntry> {
    const { reader } = this.#node;
    try {
      const root = await reader.resolve(path);
      if (root.stats === null) return;
      const toEntry = (entry: string, stats: EntryStats): HostEntry =>
        toHostEntry(entry, stats, () => reader.hash(join(root.path, entry), stats));
      yield toEntry('', root.stats);
      if (root.stats.isDirectory())
        for await (const entry of walkRemote(reader, root.path, (below) => getBaseName(below) === '.git')) {
          // The walk is breadth first, so at the first nested entry all direct entries have been yielded.
          if (isShallow && entry.path.includes('/')) return;
          yield toEntry(entry.path, entry.stats);
        }
    } catch (error) {
      throwUnreadable(error);
    }
  }
}

/**
 * Rethrows FILES_FAILED as HOST_FILE_UNREADABLE. An error of the engine stays as it is, so that the stack's status
 * becomes Unknown.
 */
function throwUnreadable(error: unknown): never {
  if (!(error instanceof Fault) || error.code !== 'FILES_FAILED') throw error;
  throw new Fault('HOST_FILE_UNREADABLE', error.message, { data: error.data, cause: error });
}
