// Follows the acknowledged orders that a restore has taken out of the live data. Each must still lie somewhere.
import { existsSync, globSync, mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { Violation } from '../judges/violation.ts';
import { requireSuccess, runCommand } from '../steps/step.ts';
import { run } from '../system/run.ts';
import type { ShopWorld } from './world.ts';

/** An order is a row and an upload, which lie in different places. */
export const PARTS = ['orders', 'uploads'] as const;
export type Part = (typeof PARTS)[number];
type Contents = Record<Part, readonly number[]>;

const POSTGRES_IMAGE = 'windlass-test/postgres:15';

const listNumbers = (text: string, pattern: RegExp): number[] =>
  [...text.matchAll(pattern)].map(([, id]) => Number(id));

export class OrderTracker {
  readonly #world: ShopWorld;
  readonly #displaced: number[] = [];
  /** By the ID of an archive, or the path of data that was set aside. Nothing writes to either. */
  readonly #contents = new Map<string, Contents>();

  constructor(world: ShopWorld) {
    this.#world = world;
  }

  /** Leaves out the rows that a migration of the history deletes. */
  listOwed(part: Part, ids: readonly number[]): number[] {
    const purged = Math.max(...this.#world.versions.map(({ release }) => release.purge?.lastOrder ?? 0));
    return ids.filter((id) => part === 'uploads' || id > purged);
  }

  /** Makes the client expect only `live` in the shop, and follows its other orders from now on. Stop the client first. */
  displaceAllBut(live: readonly number[]): void {
    const { acknowledged } = this.#world.client;
    this.#displaced.push(...acknowledged.filter((id) => !live.includes(id)));
    acknowledged.splice(0, Infinity, ...live);
  }

  /** Requires that each displaced order is in a place that Windlass names, in an archive or in the live data. */
  async check(): Promise<void> {
    const missing = { orders: this.listOwed('orders', this.#displaced), uploads: this.#displaced };
    const isComplete = (): boolean => PARTS.every((part) => missing[part].length === 0);
    if (isComplete()) return;
    const searched: string[] = [];
    for await (const [place, contents] of this.#readPlaces()) {
      searched.push(place);
      for (const part of PARTS) missing[part] = missing[part].filter((id) => !contents[part].includes(id));
      if (isComplete()) return;
    }
    const lost = `acknowledged orders are lost: ${JSON.stringify(missing)}`;
    throw new Violation('G2', `${lost}; they are in none of ${searched.join(', ')}`);
  }

  async *#readPlaces(): AsyncGenerator<[string, Contents]> {
    const world = this.#world;
    for (const path of await this.#listNamedPaths())
      yield [path, await this.#read(path, (copy) => run(['cp', '-a', path, copy], world.folder))];
    for (const { id } of await world.windlass.call('GET', `backups?stack=${world.stack}`)) {
      const extract = async (copy: string): Promise<void> =>
        requireSuccess(await runCommand(world, 'backups', 'extract', id, '.', '--to', copy));
      yield [`archive ${id}`, await this.#read(id, extract)];
    }
    const list = (part: Part): Promise<number[]> => world.client.list(part).catch(() => []);
    yield ['the live data', { orders: await list('orders'), uploads: await list('uploads') }];
  }

  /** Lists the volumes and folders that no container mounts, and that the stack's status or a restore's status names. */
  async #listNamedPaths(): Promise<string[]> {
    const { windlass, engine, stack, restores } = this.#world;
    const requests = await Promise.all(restores.map((id) => windlass.call('GET', `requests/${id}`)));
    const text = JSON.stringify([{ ...(await this.#world.readStatus()), applied: null, attempt: null }, requests]);
    const words = new Set(text.match(/[\w./-]*\w/g));
    const volumes: { Name: string; Mountpoint: string }[] = (await engine.get('/volumes')).Volumes;
    const paths = [
      ...volumes.filter(({ Name }) => Name.startsWith(stack) && words.has(Name)).map(({ Mountpoint }) => Mountpoint),
      ...[...words].filter((word) => word.startsWith(`${windlass.state}/`) && existsSync(word)),
    ];
    const mounted = (await this.#world.listContainers()).flatMap(({ Mounts }) => Mounts.map(({ Source }) => Source));
    return paths.filter((path) => !mounted.includes(path));
  }

  async #read(place: string, copyTo: (folder: string) => Promise<unknown>): Promise<Contents> {
    if (this.#contents.has(place)) return this.#contents.get(place)!;
    const copy = mkdtempSync(join(this.#world.folder, 'search-'));
    await copyTo(copy);
    const find = (pattern: string): string[] => globSync(pattern, { cwd: copy }).map((path) => join(copy, path));
    const orders = find('**/*.sql').flatMap((dump) => listDumpedOrders(readFileSync(dump, 'utf8')));
    for (const file of find('**/global/pg_control')) orders.push(...(await this.#query(dirname(dirname(file)))));
    const isUpload = (path: string): boolean =>
      statSync(path).size < 20 &&
      statSync(path).isFile() &&
      readFileSync(path, 'utf8') === `receipt ${basename(path)}\n`;
    const uploads = find('**/+([0-9])').filter(isUpload);
    rmSync(copy, { recursive: true });
    this.#contents.set(place, { orders, uploads: uploads.map((path) => Number(basename(path))) });
    return this.#contents.get(place)!;
  }

  /** Has PostgreSQL itself read the orders from a copy of its files. */
  async #query(folder: string): Promise<number[]> {
    const script = "rm -f /data/postmaster.pid; echo 'select id from orders' | postgres --single -F -D /data shop";
    const flags = ['--rm', '--network=none', '--user=postgres', `--volume=${folder}:/data`, '--entrypoint=sh'];
    const output = await run(['docker', 'run', ...flags, POSTGRES_IMAGE, '-c', script], this.#world.folder);
    return listNumbers(output, /id = "(\d+)"/g);
  }
}

const listDumpedOrders = (dump: string): number[] =>
  listNumbers(/^COPY public\.orders .*?^\\\.$/ms.exec(dump)?.[0] ?? '', /^(\d+)\t/gm);
