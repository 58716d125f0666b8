// Checks on a real engine that every backup with `quiesce: auto` shows a state that existed. A writer moves amounts
// from one SQLite database to another in a second volume, and SQLite itself judges what the archives hold.
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { beforeAll, expect, it, type TestOptions } from 'vitest';
import type { Manifest } from '../../src/core/archive/manifest.ts';
import { docker, Fleet, inspect } from '../e2e/fleet.ts';
import type { Settings } from '../protect.ts';
import { ensureImage, type ImageRecipe } from './app-images/debian-image.ts';

/**
 * The writer always reads, which changes the `-shm` files. What it writes depends on the order that it finds in
 * /tmp/order. After `ambush` it makes one burst as soon as the backup has read the first volume, so that only the
 * second scan can tell that the two copies do not belong together.
 */
const WRITER = `#!/usr/bin/python3
import ctypes, os, random, select, signal, sqlite3, sys, time

def connect(volume):
    database = sqlite3.connect(f'/{volume}/ledger.db', isolation_level=None)
    database.executescript('''
        PRAGMA journal_mode = WAL; PRAGMA mmap_size = 100000000; PRAGMA synchronous = OFF; PRAGMA wal_autocheckpoint = 50;
        CREATE TABLE IF NOT EXISTS moves (id INTEGER PRIMARY KEY, amount, padding);''')
    return database

def count(database):
    return database.execute('SELECT coalesce(max(id), 0) FROM moves').fetchone()[0]

def move(times):
    for _ in range(times):
        number = count(payee) + 1
        payer.execute('INSERT OR IGNORE INTO moves VALUES (?, ?, randomblob(100))', (number, -number))
        payee.execute('INSERT INTO moves VALUES (?, ?, randomblob(100))', (number, number))

def watch_for_read(path):
    open(path, 'w').write(str(time.time()))
    libc, close_without_write = ctypes.CDLL(None), 0x10
    events = libc.inotify_init()
    assert libc.inotify_add_watch(events, path.encode(), close_without_write) >= 0
    return [events]

signal.signal(signal.SIGTERM, lambda *_: sys.exit())
payer, payee = connect('first'), connect('second')
move(1)
order, watched, next_burst = 'rest', [], 0
while True:
    if os.path.exists('/tmp/order'):
        order = open('/tmp/order').read().strip()
        for events in watched: os.close(events)
        watched = watch_for_read('/first/read-last') if order == 'ambush' else []
        os.remove('/tmp/order')
    count(payer), count(payee)
    if select.select(watched, [], [], 0.05)[0]:
        os.close(watched.pop())
        move(100)
    if order == 'busy': move(1)
    if order == 'bursts' and time.time() > next_burst:
        move(random.randint(1, 300))
        next_burst = time.time() + random.uniform(0, 5)
`;

export const WRITER_IMAGE: ImageRecipe = {
  tag: 'windlass-test-apps/sqlite-writer:1',
  packages: ['python3'],
  user: { name: 'app', id: 1000, home: '/first', folders: ['/first', '/second'] },
  files: { '/usr/local/bin/writer': WRITER },
  instructions: ['USER app', 'CMD ["writer"]'],
};

export const FIXED_ORDERS = ['rest', 'ambush', 'busy'];
export const ALL_ORDERS = [...FIXED_ORDERS, ...Array<string>(24).fill('bursts')];

function readLedger(path: string): { integrity: unknown; moves: number; balance: number } {
  using database = new DatabaseSync(path);
  const { moves, balance } = database.prepare('SELECT count(*) AS moves, total(amount) AS balance FROM moves').get()!;
  const integrity = database.prepare('PRAGMA integrity_check').get()?.['integrity_check'];
  return { integrity, moves: Number(moves), balance: Number(balance) };
}

/** Declares the test, which takes one backup for each of the writer's `orders`. */
export function testLedgerBackups(settings: Settings, orders: readonly string[], options: TestOptions = {}): void {
  beforeAll(() => ensureImage(WRITER_IMAGE));

  const title = `archives one moment of two SQLite databases with the settings of ${settings.name}`;
  it(title, { ...options, timeout: 3_600_000 }, async (context) => {
    const format = settings.hasRestic ? 'restic' : 'tar';
    const name = `wlt-auto-${format}`;
    const container = `${name}-writer-1`;
    const fleet = new Fleet({ settle: '0s', settings });
    context.onTestFinished(() => fleet.dispose());
    fleet.owns(name);
    fleet.removeLeftovers();
    const run = async (...args: string[]) => {
      const { code, out, err } = await (args[0] === 'backups' ? fleet.query(...args) : fleet.windlass(...args));
      expect(code, out + err).toBe(0);
      return { out: out.trim(), err };
    };
    fleet.push({
      [`stacks/${name}/compose.yaml`]: `services:
  writer: { image: "${WRITER_IMAGE.tag}", network_mode: none, volumes: ["first:/first", "second:/second"] }
volumes: { first: {}, second: {} }`,
    });
    await run('apply', '--yes');
    const give = 'echo "$0" >/tmp/next; mv /tmp/next /tmp/order; while [ -e /tmp/order ]; do usleep 20000; done';

    // The first backup stops the writer in any case, to see what it saves on exit.
    docker('exec', container, 'timeout', '480', 'sh', '-c', give, 'rest');
    await run('backup', name);

    for (const order of orders) {
      docker('exec', container, 'timeout', '480', 'sh', '-c', give, order);
      const { StartedAt } = inspect(container).State;
      const { out: id, err } = await run('backup', name);
      const wasStopped = inspect(container).State.StartedAt !== StartedAt;
      const folder = join(fleet.dir, 'extracted');
      for (const volume of ['first', 'second']) await run('backups', 'extract', id, volume, '--to', folder);
      const payer = readLedger(join(folder, 'first/ledger.db'));
      const payee = readLedger(join(folder, 'second/ledger.db'));
      rmSync(folder, { recursive: true });

      expect([payer.integrity, payee.integrity], err).toEqual(['ok', 'ok']);
      expect(payee.moves, err).toBeGreaterThan(0);
      // One amount may be on its way. Each amount is the number of its move.
      expect(payer.moves - payee.moves, err).toBeOneOf([0, 1]);
      expect(payer.balance + payee.balance, err).toBe(payer.moves === payee.moves ? 0 : -payer.moves);

      const { manifest } = JSON.parse((await run('backups', 'show', id, '-o', 'json')).out) as { manifest: Manifest };
      expect(manifest.quiesced).toEqual([{ service: 'writer', how: wasStopped ? 'stop' : 'none' }]);
      expect(manifest.payloads.map(({ heldStill }) => !heldStill)).toEqual([wasStopped, wasStopped]);
      expect(manifest.payloads[0]?.format).toBe(format === 'tar' ? 'tar+zstd' : 'restic');
      if (order === 'rest' || order === 'busy') expect(wasStopped, err).toBe(order === 'busy');
      if (order === 'busy') expect(err).toContain('ledger.db-wal');
    }
  });
}
