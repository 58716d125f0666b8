// Makes the app's images ahead of a commit, as a team's CI does. That is far quicker than a build in each deploy.
import { hash } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { parse, stringify } from 'yaml';
import type { ShopCompose } from '../../shop/shop.ts';
import { run, tryRun } from '../system/run.ts';

export class AppImages {
  readonly #stack: string;
  readonly #folder: string;
  readonly #tags = new Set<string>();

  constructor(stack: string, folder: string) {
    this.#stack = stack;
    this.#folder = folder;
  }

  /** Returns the files of a commit, with an image of the folder `app` in place of each `build`. */
  async replaceBuilds(files: Record<string, string>): Promise<Record<string, string>> {
    const sources = Object.entries(files).filter(([path]) => path.startsWith('app/'));
    const digest = hash('sha256', JSON.stringify(sources)).slice(0, 12);
    // With this name, a pull by mistake stays on this machine.
    const image = `127.0.0.1:1/${this.#stack}:${digest}`;
    if (!this.#tags.has(image)) {
      const context = join(this.#folder, `image-${digest}`);
      for (const [path, text] of sources) {
        mkdirSync(dirname(join(context, path)), { recursive: true });
        writeFileSync(join(context, path), text, { mode: 0o755 });
      }
      const docker = (...args: string[]): Promise<string> => run(['docker', ...args], context);
      const container = `${this.#stack}-image`;
      const base = /^FROM (\S+)/.exec(files['app/Dockerfile']!)![1]!;
      await docker('create', '--name', container, base, 'sh', 'bin/serve');
      await docker('cp', 'app/.', `${container}:/app`);
      this.#tags.add(image);
      await docker('commit', container, image);
      await docker('rm', container);
    }
    const compose: ShopCompose = parse(files['compose.yaml']!);
    for (const [name, { build, ...service }] of Object.entries(compose.services))
      if (build) compose.services[name] = { ...service, image };
    return { ...files, 'compose.yaml': stringify(compose) };
  }

  async remove(): Promise<void> {
    if (this.#tags.size > 0) await tryRun(['docker', 'rmi', '--force', ...this.#tags], this.#folder);
  }
}
