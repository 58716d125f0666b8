// A small file system that holds one archive store, and that a history can fill.
import { chmodSync, existsSync, mkdirSync, readdirSync, rmSync, statSync } from 'node:fs';
import { join, relative } from 'node:path';
import { run, tryRun } from '../system/run.ts';

/** Lists the files below a folder, by their relative paths. */
export function listFiles(folder: string): string[] {
  if (!existsSync(folder)) return [];
  return readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => relative(folder, join(entry.parentPath, entry.name)))
    .sort();
}

export const measureFolder = (folder: string): number =>
  listFiles(folder).reduce((sum, file) => sum + statSync(join(folder, file)).size, 0);

export class Disk {
  readonly store: string;
  readonly #mountPoint: string;

  constructor(mountPoint: string) {
    this.#mountPoint = mountPoint;
    this.store = join(mountPoint, 'store');
  }

  async mount(): Promise<void> {
    const image = `${this.#mountPoint}.img`;
    mkdirSync(this.#mountPoint);
    await run(['mkfs.ext4', '-q', '-m', '0', '-b', '4096', image, '256M'], '/');
    await run(['mount', '-o', 'loop', image, this.#mountPoint], '/');
    chmodSync(this.#mountPoint, 0o777);
  }

  /** Takes every free block, as another program on the same disk might. */
  async fill(): Promise<void> {
    for (const size of ['1M', '4k']) {
      const command = ['dd', 'if=/dev/zero', 'of=filler', `bs=${size}`, 'oflag=append', 'conv=notrunc'];
      const { err } = await tryRun(command, this.#mountPoint, { LC_ALL: 'C' });
      if (!err.includes('No space left')) throw new Error(`the disk did not fill up: ${err}`);
      await run(['sync', '-f', '.'], this.#mountPoint);
    }
  }

  free(): void {
    rmSync(join(this.#mountPoint, 'filler'));
  }

  async unmount(): Promise<void> {
    await tryRun(['umount', '--lazy', this.#mountPoint], '/');
  }
}
