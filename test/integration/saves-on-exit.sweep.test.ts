// Tests on a real engine that the settings of `protect` lose no write that a stop would have saved, and that they stop
// a service which saves nothing only once.
import { globSync, readFileSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { beforeAll, expect, it, type TestContext } from 'vitest';
import { docker, Fleet, inspect } from '../e2e/fleet.ts';
import { PROTECTED } from '../protect.ts';
import { ensureImage } from './app-images/debian-image.ts';
import { WRITER_IMAGE } from './sqlite-ledgers.ts';

/** It takes orders from /tmp/order. It keeps them in a SQLite database, or in memory until it exits. */
const SERVER = `
import os, signal, sqlite3, sys, time
kind, pending = sys.argv[1], []
if kind == 'memory': open('/data/store', 'a').write('started ')
else:
    database = sqlite3.connect('/data/app.db', isolation_level=None)
    database.executescript('PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS orders (id)')
def end(*_):
    open('/data/app.log', 'a').write('ended')
    if kind == 'late': database.executemany('INSERT INTO orders VALUES (?)', [(order,) for order in pending])
    elif pending: open('/data/store', 'a').write(' '.join(pending))
    if kind != 'memory': database.close()
    sys.exit()
signal.signal(signal.SIGTERM, end)
while True:
    if os.path.exists('/tmp/order'):
        order = open('/tmp/order').read().strip()
        if kind in ('memory', 'late'): pending.append(order)
        else: database.executemany('INSERT INTO orders VALUES (?)', [(n,) for n in range(int(order))])
        os.remove('/tmp/order')
    time.sleep(0.05)
`;
const GIVE = 'echo "$0" >/tmp/next; mv /tmp/next /tmp/order; while [ -e /tmp/order ]; do usleep 20000; done';

beforeAll(() => ensureImage(WRITER_IMAGE));

async function deploy(context: TestContext, kind: 'memory' | 'late' | 'folder' | 'file') {
  const name = `wlt-exit-${kind}`;
  const container = `${name}-app-1`;
  const fleet = new Fleet({ settle: '0s', settings: PROTECTED });
  context.onTestFinished(() => fleet.dispose());
  fleet.owns(name);
  fleet.removeLeftovers();
  const run = async (...args: string[]): Promise<string> => {
    const { code, out, err } = await (args[0] === 'backups' ? fleet.query(...args) : fleet.windlass(...args));
    expect(code, out + err).toBe(0);
    return out.trim();
  };
  const mount = kind === 'file' ? './app.db:/data/app.db' : 'data:/data';
  const app = { image: WRITER_IMAGE.tag, user: '0', network_mode: 'none', volumes: [mount] };
  fleet.push({
    [`stacks/${name}/compose.yaml`]: JSON.stringify({
      services: { app: { ...app, command: ['python3', '-c', SERVER, kind] } },
      ...(kind !== 'file' && { volumes: { data: {} } }),
    }),
    ...(kind === 'file' && { [`stacks/${name}/app.db`]: '' }),
  });
  await run('apply', '--yes');
  const folder = join(fleet.dir, 'extracted');

  /** Gives the server an order, takes a backup and extracts it. Returns whether the server was stopped. */
  async function orderAndBackUp(order: string): Promise<boolean> {
    docker('exec', container, 'timeout', '120', 'sh', '-c', GIVE, order);
    const { StartedAt } = inspect(container).State;
    const id = await run('backup', name);
    rmSync(folder, { recursive: true, force: true });
    await run('backups', 'extract', id, '.', '--to', folder);
    return inspect(container).State.StartedAt !== StartedAt;
  }
  const findFile = (file: string): string => globSync(`${folder}/**/${file}`).find((path) => statSync(path).isFile())!;
  function countRows(): unknown {
    using database = new DatabaseSync(findFile('app.db'));
    return database.prepare('SELECT count(*) AS count FROM orders').get()?.['count'];
  }
  return { orderAndBackUp, findFile, countRows };
}

it('has the rows of a SQLite file that is mounted without its log, also after an idle stop', async (context) => {
  const { orderAndBackUp, countRows } = await deploy(context, 'file');
  await orderAndBackUp('0');
  await orderAndBackUp('50');
  expect(countRows()).toBe(50);
});

it('stops a SQLite server only once if the archive holds its log', { tags: 'release-only' }, async (context) => {
  const { orderAndBackUp, countRows } = await deploy(context, 'folder');
  expect(await orderAndBackUp('20')).toBe(true);
  expect(await orderAndBackUp('30')).toBe(false);
  expect(countRows()).toBe(50);
});

it('has the rows that a server adds to its SQLite database on exit', { tags: 'release-only' }, async (context) => {
  const { orderAndBackUp, countRows } = await deploy(context, 'late');
  await orderAndBackUp('first');
  await orderAndBackUp('second');
  expect(countRows()).toBe(2);
});

it('has what an unknown server saves on exit', async (context) => {
  const { orderAndBackUp, findFile } = await deploy(context, 'memory');
  await orderAndBackUp('first');
  await orderAndBackUp('second');
  expect(readFileSync(findFile('store'), 'utf8')).toContain('second');
});
