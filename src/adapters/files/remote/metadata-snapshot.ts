// The metadata of all tracked files of a node, read in one call, so that a pass costs the same for any number of stacks.
import { type Lstat, listPathChain, type NodeStats } from './node-reader.ts';

const MAX_AGE_MS = 5_000;
const MAX_EXTRA_PATHS = 100_000;

export class MetadataSnapshot {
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
    // No caller may ever ask for this entry.
    stats.catch(() => {});
    return stats;
  }
}
