// Monitors the size of a running fetch, because git has no download limit of its own.
import { readdir, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';

const POLL_MS = 100;

export interface PackWatch {
  /** Returns the number of bytes received since the watch started. */
  sizeBytes(): Promise<number>;
  /** Deletes the packs received since the watch started. */
  discard(): Promise<void>;
  /** Returns the total number of packs in the mirror. */
  count(): Promise<number>;
  stop(): void;
}

/** Calls `onLimitExceeded` once when more than `maxBytes` have been received. */
export async function watchPacks(mirrorDir: string, maxBytes: number, onLimitExceeded: () => void): Promise<PackWatch> {
  const folder = join(mirrorDir, 'objects', 'pack');
  const before = new Set(await readdir(folder).catch(() => []));
  const listNewFiles = async (): Promise<readonly string[]> =>
    (await readdir(folder).catch(() => [])).filter((name) => !before.has(name));
  const sizeBytes = async (): Promise<number> => {
    let sum = 0;
    for (const name of await listNewFiles()) {
      if (!/^tmp_pack|\.pack$|\.temp$/.test(name)) continue;
      sum += (await stat(join(folder, name)).catch(() => null))?.size ?? 0;
    }
    return sum;
  };
  const timer = setInterval(() => {
    void sizeBytes().then((size) => {
      if (size <= maxBytes) return;
      clearInterval(timer);
      onLimitExceeded();
    });
  }, POLL_MS).unref();
  return {
    sizeBytes,
    discard: async () => {
      for (const name of await listNewFiles()) await rm(join(folder, name), { force: true });
    },
    count: async () => (await readdir(folder).catch(() => [])).filter((name) => name.endsWith('.pack')).length,
    stop: () => clearInterval(timer),
  };
}
