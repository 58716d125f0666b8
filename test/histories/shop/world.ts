// Everything that one history of the shop runs on.
import { randomBytes } from 'node:crypto';
import { mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { removeKeepTags } from '../../../scripts/test/keep-tags.ts';
import type { ShopClient } from '../../shop/client.ts';
import { ensureShopImage } from '../../shop/image.ts';
import { Shop } from '../../shop/shop.ts';
import { requireSuccess } from '../steps/step.ts';
import { type Container, Engine, getService, isRunning } from '../system/engine.ts';
import { addSettings, runProtect, type Settings } from '../system/protection.ts';
import { Repository } from '../system/repository.ts';
import { run } from '../system/run.ts';
import { type StackStatus, Windlass } from '../system/windlass.ts';
import { AlertReceiver } from './alerts.ts';
import { AppImages } from './images.ts';
import { getStockName, type Release, renderRelease } from './release.ts';
import { renderStock } from './stock.ts';

export interface Version {
  readonly commit: string;
  readonly release: Release;
}

export class ShopWorld {
  readonly stack = `wlh${randomBytes(4).toString('hex')}-shop`;
  /** The name of the second stack. */
  readonly stock = getStockName(this.stack);
  readonly folder = realpathSync(mkdtempSync(join(tmpdir(), 'wlh-')));
  /** A clone of the first commit, which has `.env` and the database's folder. */
  readonly overlay = join(this.folder, 'checkout');
  readonly repository = new Repository(join(this.folder, 'fleet'), this.stack);
  readonly windlass = new Windlass(this.folder);
  readonly engine = new Engine();
  readonly alerts = new AlertReceiver();
  readonly versions: Version[] = [];
  /** The IDs of the requests for restores. */
  readonly restores: string[] = [];
  stockVersion = 1;
  /** The newest value of the shop's secret. */
  secret = '';
  /** The newest key of the uploads. */
  key = '';
  readonly #stockRepository = new Repository(this.repository.path, this.stock);
  readonly #images = new AppImages(this.stack, this.folder);
  #shop: Shop | undefined;
  /** The settings of `protect` that no release decides on. */
  #protection: Settings | null = null;

  get head(): Version {
    return this.versions.at(-1)!;
  }

  get client(): ShopClient {
    return this.#shop!.client;
  }

  async create(release: Release): Promise<void> {
    const { repository, folder, overlay } = this;
    await ensureShopImage();
    await repository.create(join(folder, 'anna'));
    await repository.git('commit', '-q', '--allow-empty', '-m', 'Start');
    const anchor = await this.windlass.runIn(
      repository.path,
      'trust',
      'init',
      '--admin',
      `anna=${join(folder, 'anna.pub')}`,
    );
    await this.#stockRepository.commit(renderStock(this.stockVersion, false), 'Add the stock');
    await this.commit(release, 'Add the shop');
    await repository.cloneTo(overlay, this.head.commit);
    this.#shop = await Shop.create(overlay, this.stack);
    const sources = [{ url: repository.path, ref: 'main' }];
    const notify = [{ url: await this.alerts.listen() }];
    this.windlass.configure({ sources, overlay, notify, archives: { directory: join(folder, 'archives') } }, anchor);
    await this.rotateSecret();
    await this.rotateKey();
  }

  /** Commits a new version of the second stack, which leaves the shop's release as it is. */
  async releaseStock({ hasSlowTest }: { readonly hasSlowTest: boolean }): Promise<void> {
    const commit = await this.#stockRepository.commit(
      renderStock(++this.stockVersion, hasSlowTest),
      'Release the stock',
    );
    this.versions.push({ ...this.head, commit });
  }

  async rotateSecret(): Promise<void> {
    this.secret = await this.#setRandomSecret('mail');
  }

  async rotateKey(): Promise<void> {
    this.key = await this.#setRandomSecret('upload-key');
  }

  async #setRandomSecret(name: string): Promise<string> {
    const file = join(this.folder, 'secret');
    const value = randomBytes(8).toString('hex');
    writeFileSync(file, value);
    // A restore may give the stack its own copy of the fleet's secret.
    const scope = this.restores.length > 0 ? `stack/${this.stack}` : 'fleet';
    requireSuccess(await this.windlass.tryCommand('vault', 'set', name, '--scope', scope, '--from-file', file));
    return value;
  }

  async commit(release: Release, message: string): Promise<void> {
    const rendered = renderRelease(this.stack, release);
    const files = release.isBuilt ? rendered : await this.#images.replaceBuilds(rendered);
    // `protect` would keep an explicit `false`, so the commits before it leave the setting out.
    if (this.#protection)
      files['stack.yaml'] = addSettings(files['stack.yaml']!, { ...this.#protection, safeUpdates: false });
    this.versions.push({ commit: await this.repository.commit(files, message), release });
  }

  /**
   * Runs `protect`, commits its settings, and returns them. The gate and the declared database become part of the
   * release, because later steps change the one and rename the other.
   */
  async protect(): Promise<Settings> {
    const { release } = this.head;
    const written = await runProtect(this.windlass, this.repository, this.stack);
    const { safeUpdates = release.safeUpdates, [`databases.${release.database}`]: kind, ...others } = written;
    const declaresDatabase = release.declaresDatabase || kind === 'postgres';
    if (!safeUpdates || !declaresDatabase)
      throw new Error(`protect has left the shop without a gate or a dump: ${JSON.stringify(written)}`);
    this.#protection = others;
    const settings = { declaresDatabase, safeUpdates: safeUpdates as Release['safeUpdates'] };
    await this.commit({ ...release, ...settings }, 'Protect the data');
    return written;
  }

  /** Returns the highest number that any commit has had. A revert takes no migration out of the database. */
  findHighest(key: 'version' | 'schema'): number {
    return Math.max(...this.versions.map(({ release }) => release[key]));
  }

  /** Whether the newest commit lacks a migration that an earlier one had. */
  hasDroppedMigration(): boolean {
    return this.head.release.schema < this.findHighest('schema');
  }

  listContainers(): Promise<Container[]> {
    return this.engine.listContainers(this.stack);
  }

  async findContainer(service: string, project = this.stack): Promise<Container | undefined> {
    return (await this.engine.listContainers(project)).find((container) => getService(container) === service);
  }

  async hasFile(container: Container | undefined, path: string): Promise<boolean> {
    if (!container) return false;
    return (await this.engine.call('HEAD', `/containers/${container.Id}/archive?path=${path}`)).status === 200;
  }

  /** Returns the container of a job, if that runs. */
  async findJob(name: string): Promise<Container | undefined> {
    const containers: Container[] = await this.engine.get('/containers/json');
    return containers.filter(isRunning).find(({ Names }) => new RegExp(`${this.stack}.*${name}`).test(Names.join()));
  }

  /** Runs a line of shell in a container, or in that of a service, and returns its output. */
  async runIn(target: string | Container, script: string): Promise<string> {
    const { Id } = typeof target === 'string' ? (await this.findContainer(target))! : target;
    return run(['docker', 'exec', Id, 'sh', '-c', script], this.folder);
  }

  readStatus(): Promise<StackStatus | null> {
    return this.windlass.readStatus(this.stack);
  }

  async close(): Promise<void> {
    await this.windlass.kill();
    this.alerts.close();
    await this.#shop?.client.stop();
    for (const name of [this.stack, this.stock]) await this.engine.removeAll(name);
    removeKeepTags(this.windlass.state);
    await this.#images.remove();
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 5 });
  }
}
