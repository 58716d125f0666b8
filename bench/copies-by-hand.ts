// A drill, a rehearsal, a guarded update and a restore of a `LibraryFleet`, as its operator would do them with restic and
// Compose. Like Windlass, they read the restored files back and flush them.
import { execFileSync } from 'node:child_process';
import { mkdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { docker } from './fleet.ts';
import type { LibraryFleet } from './library-fleet.ts';

export class ByHand {
  readonly #stack: LibraryFleet;
  readonly #copy: string;

  constructor(stack: LibraryFleet) {
    this.#stack = stack;
    this.#copy = `${stack.name}-copy`;
    this.#runRestic('init');
  }

  backUp(): void {
    this.#runRestic('backup', this.#stack.locate('/photos'));
  }

  /** `files` are the paths that the copy gets, or null for all. */
  drill(files: readonly string[] | null): void {
    this.#withCopy(files, () => {});
  }

  rehearse(files: readonly string[] | null): void {
    this.#withCopy(files, () => this.#runCompose('up', '-d', '--force-recreate'));
  }

  update(files: readonly string[] | null): void {
    this.#withCopy(files, () => {
      this.#runCompose('up', '-d', '--force-recreate');
      this.backUp();
      // This stands for the start of the new live container.
      this.#runCompose('up', '-d', '--force-recreate');
    });
  }

  /** Returns a function that puts the previous files back, so that the next backup of Windlass need not read them. */
  restore(): () => void {
    const [live, container] = [this.#stack.locate('/photos'), `${this.#stack.name}-app-1`];
    const [staged, previous] = [`${live}.staged`, `${live}.previous`];
    const switchTo = (wanted: string, aside: string): void => {
      docker('stop', container);
      renameSync(live, aside);
      renameSync(wanted, live);
      docker('start', container);
    };
    this.backUp();
    mkdirSync(staged);
    this.#restoreInto(staged, null);
    switchTo(staged, previous);
    return () => {
      switchTo(previous, staged);
      rmSync(staged, { recursive: true });
    };
  }

  #withCopy(files: readonly string[] | null, work: () => void): void {
    try {
      this.#runCompose('create');
      this.#restoreInto(docker('volume', 'inspect', '-f', '{{.Mountpoint}}', `${this.#copy}_photos`), files);
      this.#runCompose('start');
      work();
    } finally {
      this.#runCompose('down', '-v', '-t', '0');
    }
  }

  #restoreInto(target: string, files: readonly string[] | null): void {
    const includes = (files ?? []).map((path) => `--include=/${path}`);
    this.#runRestic('restore', `latest:${this.#stack.locate('/photos')}`, '--verify', '--target', target, ...includes);
    execFileSync('sync', ['-f', target]);
  }

  #runCompose(...args: readonly string[]): void {
    docker('compose', '-f', this.#stack.fleet.projectFile(this.#stack.name), '-p', this.#copy, ...args);
  }

  #runRestic(...args: readonly string[]): void {
    const { dir } = this.#stack.fleet;
    const env = { ...process.env, RESTIC_PASSWORD: 'bench', RESTIC_CACHE_DIR: join(dir, 'cache-by-hand') };
    execFileSync('restic', ['-q', '-r', join(dir, 'by-hand'), ...args], { env, stdio: ['ignore', 'ignore', 'pipe'] });
  }
}
