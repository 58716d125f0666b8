// Sets up fixtures/shop under a name of its own. fixtures/shop/README.md shows how a test uses it.
import { execFile } from 'node:child_process';
import { randomBytes, randomInt } from 'node:crypto';
import { globSync, mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { parse, stringify } from 'yaml';
import { ShopClient } from './client.ts';
import { ensureShopImage } from './image.ts';

export interface ShopService {
  environment?: Record<string, string>;
  volumes?: string[];
  depends_on?: Record<string, { condition: string }>;
  [key: string]: unknown;
}

export interface ShopCompose {
  services: Record<'proxy' | 'app' | 'worker' | 'db', ShopService> & Record<string, ShopService>;
  volumes: Record<string, object | null>;
  networks: Record<string, object>;
}

export interface ShopRelease {
  /** The number that the app answers with. Another one gives the app and the worker new images. */
  readonly version?: number;
  /** The number of migrations. The app and the worker exit if the database has fewer. */
  readonly schema?: number;
  readonly postgresImage?: string;
  /** `hook` replaces the one-shot with a job in `pre_install` and `pre_update`, for which the worker stops. */
  readonly migration?: 'one-shot' | 'hook';
  /** Settings for stack.yaml. A phase in `hooks` replaces the same phase of `migration`. */
  readonly settings?: { readonly hooks?: object; readonly [key: string]: unknown };
  readonly edit?: (compose: ShopCompose) => void;
}

const FIXTURE = resolve(import.meta.dirname, '../../fixtures/shop');
const MIGRATION_HOOKS = {
  pre_install: [{ job: 'migrate' }],
  pre_update: [{ scale: { worker: 0 } }, { job: 'migrate' }],
};

const docker = async (...args: string[]): Promise<string[]> =>
  (await promisify(execFile)('docker', args)).stdout.split('\n').filter(Boolean);

const toDocument = (kind: string, fields: object): string => stringify({ apiVersion: 'windlass/v1', kind, ...fields });

export const getMigrationPath = (schema: number): string => `app/migrations/${String(schema).padStart(3, '0')}.sql`;

/** Returns the tracked files of a shop, by their paths in its folder. */
export function renderShop(name: string, release: ShopRelease = {}): Record<string, string> {
  const { version = 1, schema = 1, postgresImage, migration, edit } = release;
  const paths = globSync(['**', '.gitignore'], { cwd: FIXTURE, exclude: ['README.md', 'data'] });
  const files = Object.fromEntries(
    paths
      .filter((path) => statSync(join(FIXTURE, path)).isFile())
      .map((path) => [path, readFileSync(join(FIXTURE, path), 'utf8')]),
  );
  files['app/www/version'] = `${version}\n`;
  for (let number = 2; number <= schema; number++)
    files[getMigrationPath(number)] = `alter table orders add column extra_${number} text;\n`;

  const { 'x-app': _, ...parsed } = parse(files['compose.yaml']!.replaceAll('shop-', `${name}-`), { merge: true });
  const compose: ShopCompose = parsed;
  let { settings } = release;
  if (postgresImage) compose.services.db.image = postgresImage;
  if (migration === 'hook') {
    delete compose.services.migrate;
    for (const service of Object.values(compose.services)) delete service.depends_on?.migrate;
    files['migrate.job.yaml'] = toDocument('Job', { service: 'app', script: 'sh bin/migrate' });
    settings = { ...settings, hooks: { ...MIGRATION_HOOKS, ...settings?.hooks } };
  }
  edit?.(compose);
  files['compose.yaml'] = stringify(compose);
  if (settings) files['stack.yaml'] = toDocument('Stack', settings);
  return files;
}

export class Shop {
  /** The name of the stack, of its Compose project, and of its folder at the top of the repository and the overlay. */
  readonly name: string;
  readonly client: ShopClient;
  /** The database's `container_name`. Both its superuser and its database are called `shop`. */
  readonly databaseContainer: string;
  readonly databaseFolder: string;

  private constructor(overlay: string, name: string, port: number) {
    this.name = name;
    this.client = new ShopClient(`http://127.0.0.1:${port}`);
    this.databaseContainer = `${name}-db`;
    this.databaseFolder = join(overlay, name, 'data/postgres');
  }

  /** Creates what is not in git: the base image, the external network, and `.env` and the data folder in `overlay`. */
  static async create(overlay: string, name = `wlt-shop${randomBytes(4).toString('hex')}`): Promise<Shop> {
    await ensureShopImage();
    const port = await findFreePort();
    const shop = new Shop(overlay, name, port);
    mkdirSync(shop.databaseFolder, { recursive: true });
    writeFileSync(join(overlay, name, '.env'), `PORT=${port}\nDB_PASSWORD=${randomBytes(12).toString('hex')}\n`);
    await docker('network', 'create', `${name}-edge`);
    return shop;
  }

  /** Returns the tracked files by their paths in the repository. */
  render(release: ShopRelease = {}): Record<string, string> {
    const files = Object.entries(renderShop(this.name, release));
    return Object.fromEntries(files.map(([path, text]) => [`${this.name}/${path}`, text]));
  }

  /** Stops the client, and removes everything with the shop's name from the engine. Stop the controller first. */
  async remove(): Promise<void> {
    await this.client.stop();
    const removeAll = async (list: string[], remove: string[], filter = `name=${this.name}`): Promise<void> => {
      const ids = new Set(await docker(...list, '--quiet', '--filter', filter));
      if (ids.size > 0) await docker(...remove, ...ids);
    };
    await removeAll(['ps', '--all'], ['rm', '--force', '--volumes']);
    await removeAll(['network', 'ls'], ['network', 'rm']);
    await removeAll(['volume', 'ls'], ['volume', 'rm']);
    await removeAll(['images'], ['rmi', '--force'], `label=com.docker.compose.project=${this.name}`);
  }
}

/** The port lies below those of outgoing connections, so none of them takes it while the proxy is down. */
async function findFreePort(): Promise<number> {
  const port = randomInt(10_000, 18_000);
  const isFree = await new Promise<boolean>((done) => {
    const server = createServer().on('error', () => done(false));
    server.listen(port, '127.0.0.1', () => server.close(() => done(true)));
  });
  return isFree ? port : findFreePort();
}
