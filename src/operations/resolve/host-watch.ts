// Notices changes to the host files that stacks depend on, at the cost of one stat per file.
import type { HostFiles } from '../../ports/host-files.ts';

/** The fingerprint of a path that cannot be inspected. It differs from null, which means that the path does not exist. */
export const UNREADABLE = 'unreadable';

export const readHostFingerprint = (hostFiles: HostFiles, path: string): Promise<string | null> =>
  hostFiles.stat(path, { mayBeStale: true }).then(
    (stat) => stat?.fingerprint ?? null,
    () => UNREADABLE,
  );

export class HostWatch {
  readonly #hostFiles: HostFiles;
  readonly #stacks = new Map<string, Map<string, string | null>>();

  constructor(hostFiles: HostFiles) {
    this.#hostFiles = hostFiles;
  }

  /**
   * Starts watching the paths for the stack. A path that is already watched keeps its fingerprint, so that a resolve
   * which deploys nothing, such as a backup's, does not hide a change from `takeChanged`.
   */
  add(stack: string, fingerprints: Iterable<readonly [string, string | null]>): void {
    const watched = this.#stacks.get(stack) ?? new Map<string, string | null>();
    for (const [path, fingerprint] of fingerprints) if (!watched.has(path)) watched.set(path, fingerprint);
    this.#stacks.set(stack, watched);
  }

  /** The stacks with a host file that changed since the previous call. */
  async takeChanged(): Promise<readonly string[]> {
    const changed = new Set<string>();
    for (const [stack, watched] of this.#stacks)
      for (const [path, before] of watched) {
        const now = await readHostFingerprint(this.#hostFiles, path);
        if (now !== before) changed.add(stack);
        watched.set(path, now);
      }
    return [...changed];
  }
}
