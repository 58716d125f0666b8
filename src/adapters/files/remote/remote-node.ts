// The means to read and write the files of a node that does not share the controller's file system.
import { join, resolve } from 'node:path';
import { isStrictlyWithin } from '../../../core/paths.ts';
import type { HelperContainers } from '../../docker/helper/helper-containers.ts';
import { asFilesFault } from '../files-fault.ts';
import { type Lstat, listPathChain, NodeReader, type NodeStats } from './node-reader.ts';
import { NodeWriter } from './node-writer.ts';
import { ReadSession } from './read-session.ts';

export interface RemoteNodeOptions {
  readonly node: string;
  readonly helpers: HelperContainers;
  readonly stateDir: string;
  /** The absolute paths of the files that Windlass wrote for all stacks of the node. */
  readonly listTracked: () => readonly string[];
}

export class RemoteNode {
  readonly reader: NodeReader;
  readonly snapshot: MetadataSnapshot;
  readonly stacksDir: string;
  readonly #helpers: HelperContainers;
  readonly #session: ReadSession;

  constructor({ node, helpers, stateDir, listTracked }: RemoteNodeOptions) {
    this.#helpers = helpers;
    this.#session = new ReadSession(helpers);
    this.reader = new NodeReader(node, this.#session);
    this.snapshot = new MetadataSnapshot(this.reader.lstat, listTracked);
    this.stacksDir = resolve(stateDir, 'stacks');
  }

  /** Returns STATE/stacks/ID for a path at or below it, or else null. */
  findStackDir(path: string): string | null {
    if (!isStrictlyWithin(path, this.stacksDir)) return null;
    return join(this.stacksDir, path.slice(this.stacksDir.length + 1).split('/')[0]!);
  }

  /** `saveTo` is where replaced files are kept, for a `directory` that is not a stack's own, such as the overlay. */
  async write<Result>(
    directory: string,
    work: (writer: NodeWriter) => Promise<Result>,
    { signal, saveTo }: { readonly signal?: AbortSignal | undefined; readonly saveTo?: string | undefined } = {},
  ): Promise<Result> {
    const writer = new NodeWriter(this.#helpers, {
      node: this.reader.node,
      directory,
      stackDir: this.findStackDir(directory) ?? this.findStackDir(saveTo ?? directory),
    });
    try {
      return await work(writer);
    } catch (error) {
      throw asFilesFault(directory, error, signal);
    } finally {
      this.snapshot.discard();
      await writer.close();
    }
  }

  close(): Promise<void> {
    return this.#session.close();
  }
}

const MAX_AGE_MS = 5_000;
const MAX_EXTRA_PATHS = 100_000;

/**
 * Caches the metadata of all tracked files of a node. It is read in one call, so that checking the node for drift costs
 * the same for any number of stacks.
 */
class MetadataSnapshot {
  readonly #lstat: Lstat;
  readonly #listTracked: () => readonly string[];
  /** Other paths that were asked for. The next snapshot includes them. */
  readonly #extra = new Set<string>();
  #current: { readonly entries: Map<string, Promise<NodeStats | null>>; readonly expiresAtMs: number } | null = null;

  constructor(lstat: Lstat, listTracked: () => readonly string[]) {
    this.#lstat = lstat;
    this.#listTracked = listTracked;
  }

  /** The result may be some seconds old. Confirm a difference with a new read before acting on it. */
  readonly lstat: Lstat = (path) => {
    if (this.#current === null || performance.now() > this.#current.expiresAtMs) {
      const paths = new Set([...this.#listTracked().flatMap(listPathChain), ...this.#extra]);
      const entries = new Map([...paths].map((entry) => [entry, this.#read(entry)]));
      this.#current = { entries, expiresAtMs: performance.now() + MAX_AGE_MS };
    }
    const { entries } = this.#current;
    if (!entries.has(path)) {
      if (this.#extra.size >= MAX_EXTRA_PATHS) this.#extra.clear();
      this.#extra.add(path);
      entries.set(path, this.#read(path));
    }
    return entries.get(path)!;
  };

  discard(): void {
    this.#current = null;
  }

  #read(path: string): Promise<NodeStats | null> {
    const stats = this.#lstat(path);
    // The read starts before anyone needs it, so its failure must not become an unhandled rejection.
    stats.catch(() => {});
    return stats;
  }
}
