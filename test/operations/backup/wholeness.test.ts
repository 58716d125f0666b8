// Tests through the CLI that only a whole archive is called good, and that each printed cure works.

import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { hasPendingFrames } from '../../../src/core/databases/file-formats.ts';
import { findRecoveryArchive } from '../../../src/operations/restore/drill/drill.ts';
import type { PayloadFingerprint } from '../../../src/ports/payloads.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { declare } from '../../controller/node-fleet.ts';
import { RestoreWorld } from '../../sim/restore-world.ts';
import type { SimEnvironment } from '../../sim/sim-environment.ts';

let world: RestoreWorld;
let sim: SimEnvironment;
beforeEach(() => {
  world = new RestoreWorld();
  sim = world.sim;
});
afterEach(() => world.dispose());

const APP = { image: 'windlass-test/busybox:1' };
const run = (line: string) => windlass(sim, line.split(' '));
const readJson = async (line: string) => JSON.parse((await run(`${line} -o json`)).out);
const readProtection = async () => (await readJson('get shop')).protection;
const push = (app: object, settings = '') =>
  sim.source.push(
    declare('shop', settings, JSON.stringify({ services: { app: { ...APP, ...app } }, volumes: { data: {} } })),
  );

async function deploy(app: object, settings = ''): Promise<void> {
  push(app, settings);
  expect((await run('apply --yes')).code).toBe(0);
}

function writeToContainer(files: Record<string, string>): void {
  const entries = Object.entries(files).map(([path, text]) => [
    path,
    { content: Buffer.from(text, 'latin1'), modifiedAtMs: sim.clock.nowMs() },
  ]);
  sim.world.engine.layers.set(sim.world.container('shop-app-1').id, Object.fromEntries(entries));
}

async function expectWhole(): Promise<void> {
  expect((await run('backup shop')).code).toBe(0);
  expect((await readProtection()).state).toBe('ok');
}

it('calls an archive whole without the sockets, logs, caches and system folders of the host', async () => {
  const ofHost = ['/var/run/docker.sock:/var/run/docker.sock', '/lib/modules:/lib/modules', '/srv/wlt-films:/films:ro'];
  await deploy({ volumes: ['data:/data', ...ofHost, '/srv/wlt-logs:/var/log/nginx', '/srv/wlt-cache:/cache'] });
  writeToContainer({ '/tmp/scratch.db': 'SQLite format 3\0 with rows' });
  await expectWhole();
});

it('exits with 1 for one partial archive among all stacks, and keeps that archive', async () => {
  await deploy({ volumes: ['data:/data', '/srv/wlt-orders:/orders'] });
  const { code, out } = await run('backup --all -o json');
  expect(code).toBe(1);
  const { archives, failures } = JSON.parse(out);
  expect(failures).toEqual([]);
  expect(archives).toMatchObject([{ partial: true, gaps: [{ kind: 'uncovered' }] }]);
  expect((await readJson('backups show latest')).id).toBe(archives[0].archive);
});

describe('a writer in another stack', () => {
  /** Lets each scan find that these files with data have changed. */
  async function deployWriter(changed: readonly string[]): Promise<void> {
    await deploy({ volumes: ['data:/data'] });
    const worker = { ...APP, volumes: ['data:/data'] };
    const volumes = { data: { name: 'shop_data', external: true } };
    sim.source.push(declare('mail', '', JSON.stringify({ services: { worker }, volumes })));
    await run('apply --yes');
    let scans = 0;
    vi.spyOn(sim.deps.payloads!, 'fingerprint').mockImplementation(async (_source, { isBestEffort }) =>
      isBestEffort ? ({ dataFiles: { digest: `${changed.length && scans++}`, changed } } as PayloadFingerprint) : null,
    );
  }

  it('makes the archive partial, until the printed line accepts it', async () => {
    await deployWriter(['orders']);
    expect((await run('backup shop')).code).toBe(1);
    expect((await run('backups drill shop')).code).toBe(1);
    const { warnings } = await readProtection();
    const [line] = /acceptWriters: \[.*?\]/.exec(warnings[0].help)!;
    await deploy({ volumes: ['data:/data'] }, `backup: { ${line} }`);
    await expectWhole();
    expect((await run('backups drill shop')).code).toBe(0);
  });

  it('leaves it whole if it changes no data', async () => {
    await deployWriter([]);
    await expectWhole();
  });
});

describe('a database in a container', () => {
  it.each([[['data:/data']], [[]]])(
    'is missed until it is called disposable, beside the mounts %j',
    async (volumes) => {
      await deploy({ volumes });
      writeToContainer({ '/app/shop.db': 'SQLite format 3\0 with orders' });
      expect((await run('backup shop')).code).toBe(1);
      expect((await run('backups coverage shop')).code).toBe(1);
      const { state, warnings } = await readProtection();
      expect(state).toBe('partial');
      expect(warnings[0].help).toContain('x-windlass: { disposable: [/app/shop.db] }');
      await deploy({ volumes, 'x-windlass': { disposable: ['/app/shop.db'] } });
      expect((await run('backup shop')).code).toBe(0);
      expect((await readProtection()).warnings).toEqual([]);
    },
  );
});

describe('the log of a SQLite file', () => {
  it('is missed if the file is mounted alone, and the log outlasts the stop', async () => {
    sim.source.push({ 'stacks/shop/shop.db': 'SQLite format 3\0' });
    await deploy({ volumes: ['./shop.db:/app/shop.db'] });
    const payloads = sim.deps.payloads!;
    const { read } = payloads;
    // The tar of a single file has an entry for the file beside that of its root.
    vi.spyOn(payloads, 'read').mockImplementation((...args) => {
      const { stream, done } = read(...args);
      return { stream, done: done.then((facts) => ({ ...facts, entries: { ...facts.entries, count: 2 } })) };
    });
    writeToContainer({ '/app/shop.db-wal': 'frame'.repeat(1_000) });
    expect((await run('backup shop')).code).toBe(1);
    const { mounts } = (await readJson('backups show shop')).manifest;
    expect(mounts).toContainEqual(expect.objectContaining({ target: '/app/shop.db', reason: 'log-in-container' }));
    writeToContainer({});
    expect((await run('backup shop')).code).toBe(0);
  });

  it('has pending rows only until a checkpoint, although it keeps its size', () => {
    const path = join(sim.dir, 'sample.db');
    const database = new DatabaseSync(path);
    const isPending = () => hasPendingFrames(readFileSync(`${path}-wal`).length, readFileSync(`${path}-shm`));
    try {
      database.exec('pragma journal_mode = wal; pragma synchronous = off; create table t(a); insert into t values (1)');
      expect(isPending()).toBe(true);
      database.exec('pragma wal_checkpoint');
      expect(isPending()).toBe(false);
      database.exec('insert into t values (2)');
      expect(isPending()).toBe(true);
    } finally {
      database.close();
    }
  });
});

describe.each([
  ['that a reconcile has found', true, ''],
  ['that only the backup finds', false, ''],
  ['that `onDataLeft: warn` lets pass', true, 'onDataLeft: warn'],
])('a loss %s', (_name, isReconciled, settings) => {
  it('keeps `latest` and a recovery on the earlier backup, until it is acknowledged', async () => {
    const folder = join(sim.dir, 'stacks/shop/tree/stacks/shop/data');
    await deploy({}, settings);
    mkdirSync(folder, { recursive: true });
    writeFileSync(join(folder, 'orders'), '42');
    await deploy({ volumes: ['./data:/data'] }, settings);
    const good = await readJson('backup shop');
    sim.world.remove('shop-app-1');
    renameSync(folder, join(sim.dir, 'unplugged'));
    mkdirSync(folder);
    if (isReconciled) await run('apply --yes');
    await sim.clock.advance(1_000);
    expect(await readJson('backup shop')).toMatchObject({ partial: true, gaps: [{ kind: 'vanished' }] });
    expect((await readProtection()).state).toBe('partial');
    expect((await readJson('backups show latest')).id).toBe(good.archive);
    expect((await findRecoveryArchive(sim.deps, 'shop'))?.id).toBe(good.archive);
    await run('stack acknowledge shop');
    await sim.clock.advance(1_000);
    await expectWhole();
    expect((await readJson('backups show latest')).id).not.toBe(good.archive);
  });
});

describe.each(['backup: { exclude: { data: ["*", "!orders"] } }', 'backup: { volumes: { exclude: ["*", "!data"] } }'])(
  'the setting %s',
  (settings) => {
    const app = { volumes: ['data:/data'] };

    it('fails `validate`, and refuses the commit that adds it', async () => {
      await deploy(app);
      push({ ...app, user: '1' }, settings);
      const { diagnostics } = await readJson('validate');
      expect(diagnostics).toMatchObject([{ severity: 'error', code: 'EXCLUDE_NEGATED' }]);
      expect(await sim.run(sim.evaluate())).toMatchObject([{ kind: 'invalid' }]);
    });

    it('lets a stack that is deployed with it go on, and backs up all of its data', async () => {
      await deploy(app);
      const revision = push(app, settings);
      sim.deps.store.putApplied({ ...sim.deps.store.applied('shop')!, revision });
      await deploy({ ...app, user: '1' }, settings);
      await expectWhole();
      const { payloads } = (await readJson('backups show shop')).manifest;
      expect(payloads).toMatchObject([{ name: 'data' }]);
      expect(payloads[0].exclude ?? []).toEqual([]);
    });
  },
);

it('calls a backup whole once `--without-data` has accepted the loss', async () => {
  await deploy({ volumes: ['data:/data'] });
  sim.world.remove('shop-app-1');
  sim.world.engine.removeVolume('shop_data');
  expect((await run('apply shop --yes --without-data')).code).toBe(0);
  await run('apply --yes');
  expect(await readJson('get shop')).toMatchObject({ leftBehind: [{ kind: 'vanished' }] });
  await expectWhole();
});
