// Everything that one history of the shop runs on.
import { randomBytes } from 'node:crypto';
import { mkdtempSync, realpathSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ShopClient } from '../../shop/client.ts';
import { Shop } from '../../shop/shop.ts';
import { type Container, Engine, getService } from '../system/engine.ts';
import { Repository } from '../system/repository.ts';
import { type StackStatus, Windlass } from '../system/windlass.ts';
import { type Release, renderRelease } from './release.ts';

export interface Version {
  readonly commit: string;
  readonly release: Release;
}

export class ShopWorld {
  readonly stack = `wlh${randomBytes(4).toString('hex')}-shop`;
  readonly folder = realpathSync(mkdtempSync(join(tmpdir(), 'wlh-')));
  /** A clone of the first commit, which has `.env` and the database's folder. */
  readonly overlay = join(this.folder, 'checkout');
  readonly repository = new Repository(join(this.folder, 'fleet'), this.stack);
  readonly windlass = new Windlass(this.folder);
  readonly engine = new Engine();
  readonly versions: Version[] = [];
  #shop: Shop | undefined;

  get head(): Version {
    return this.versions.at(-1)!;
  }

  get client(): ShopClient {
    return this.#shop!.client;
  }

  async create(release: Release): Promise<void> {
    const { repository, folder, overlay } = this;
    await repository.create(join(folder, 'anna'));
    await repository.git('commit', '-q', '--allow-empty', '-m', 'Start');
    const anchor = await this.windlass.runIn(
      repository.path,
      'trust',
      'init',
      '--admin',
      `anna=${join(folder, 'anna.pub')}`,
    );
    await this.commit(release, 'Add the shop');
    await repository.cloneTo(overlay, this.head.commit);
    this.#shop = await Shop.create(overlay, this.stack);
    const sources = [{ url: repository.path, ref: 'main' }];
    this.windlass.configure({ sources, overlay, archives: { directory: join(folder, 'archives') } }, anchor);
  }

  async commit(release: Release, message: string): Promise<void> {
    this.versions.push({ commit: await this.repository.commit(renderRelease(this.stack, release), message), release });
  }

  /** Returns the highest number that any commit has had. A revert takes no migration out of the database. */
  findHighest(key: 'version' | 'schema'): number {
    return Math.max(...this.versions.map(({ release }) => release[key]));
  }

  listContainers(): Promise<Container[]> {
    return this.engine.listContainers(this.stack);
  }

  async findContainer(service: string): Promise<Container | undefined> {
    return (await this.listContainers()).find((container) => getService(container) === service);
  }

  readStatus(): Promise<StackStatus | null> {
    return this.windlass.readStatus(this.stack);
  }

  async close(): Promise<void> {
    await this.windlass.kill();
    await this.#shop?.client.stop();
    await this.engine.removeAll(this.stack);
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 5 });
  }
}
