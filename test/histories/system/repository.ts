// The git repository that the controller follows.
import { mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { Files } from '../model/render.ts';
import { run } from './run.ts';

export class Repository {
  readonly path: string;
  readonly #stackFolder: string;

  constructor(path: string, stackFolder: string) {
    this.path = path;
    this.#stackFolder = stackFolder;
  }

  async create(signingKey: string): Promise<void> {
    mkdirSync(this.path);
    await run(['ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-f', signingKey], this.path);
    await this.git('init', '-q', '-b', 'main');
    await this.git('config', 'gpg.format', 'ssh');
    await this.git('config', 'user.signingkey', signingKey);
    await this.git('config', 'user.name', 'Anna');
    await this.git('config', 'user.email', 'anna@example.invalid');
  }

  async git(...args: readonly string[]): Promise<string> {
    return (await run(['git', ...args], this.path)).trim();
  }

  /** Replaces the stack's files, and returns the commit. */
  async commit(files: Files, message: string): Promise<string> {
    for (const folder of [this.#stackFolder, 'shared'])
      rmSync(join(this.path, folder), { recursive: true, force: true });
    for (const [path, content] of Object.entries(files)) {
      const file = join(this.path, this.#stackFolder, path);
      mkdirSync(dirname(file), { recursive: true });
      if (typeof content === 'string') writeFileSync(file, content);
      else symlinkSync(content.linkTo, file);
    }
    await this.git('add', '--all');
    await this.git('commit', '-q', '--allow-empty', '-m', message);
    return this.readHead();
  }

  readHead(): Promise<string> {
    return this.git('rev-parse', 'HEAD');
  }

  async cloneTo(path: string, commit: string): Promise<void> {
    rmSync(path, { recursive: true, force: true });
    await this.git('clone', '-q', '--shared', '--no-checkout', '.', path);
    await run(['git', 'reset', '-q', '--hard', commit], path);
  }
}
