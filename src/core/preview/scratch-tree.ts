// A record of the files in one scratch folder, which tells what a path leads to without touching the disk.
import { posix } from 'node:path';
import { isWithin } from '../paths.ts';
import { notPreviewed } from './not-previewed.ts';

const MAX_LINKS = 16;

export class ScratchTree {
  readonly #root: string;
  readonly #entries = new Map<string, { readonly bytes: Uint8Array; readonly isLink: boolean }>();

  constructor(root: string) {
    this.#root = root;
  }

  contains(path: string): boolean {
    return isWithin(path, this.#root);
  }

  add(path: string, bytes: Uint8Array, isLink = false): void {
    this.#entries.set(path, { bytes, isLink });
  }

  /** Follows links as the kernel does. Returns null if there is no such file, and throws if the path leaves the folder. */
  read(path: string): Uint8Array | null {
    const refuse = () => notPreviewed('it refers to a file outside the repository');
    if (!this.contains(path)) throw refuse();
    const pending = path.slice(this.#root.length).split('/');
    let current = this.#root;
    let links = 0;
    for (let name = pending.shift(); name !== undefined; name = pending.shift()) {
      const next = posix.join(current, name);
      if (!this.contains(next)) throw refuse();
      const entry = this.#entries.get(next);
      if (!entry?.isLink) {
        current = next;
        continue;
      }
      const target = Buffer.from(entry.bytes).toString();
      if (target.startsWith('/') || ++links > MAX_LINKS) throw refuse();
      pending.unshift(...target.split('/'));
    }
    return this.#entries.get(current)?.bytes ?? null;
  }
}
