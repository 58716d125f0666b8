// Tests when a backup reuses the last one's payload, and that its archive holds the current data in every case.
import { chmodSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { readArchive, readArchiveBlob } from '../../../src/operations/archive/read-archive.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import type { BackupOptions } from '../../../src/operations/backup/backup-options.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const COMPOSE = `services:
  db: { image: "windlass-test/busybox:1", volumes: ["data:/data", "logs:/logs"] }
volumes: { data: {}, logs: {} }
`;
const BOTH = ['shop_data', 'shop_logs'];
const DAY_MS = 86_400_000;

async function setUp(settings = '{}') {
  const sim = new SimEnvironment();
  onTestFinished(() => sim.dispose());
  const archives = new SimArchives(sim);
  const write = (name: string, text: string): void => void archives.volumes.set(name, { file: text });
  for (const name of BOTH) write(name, name);
  sim.source.push({
    'stacks/shop/compose.yaml': COMPOSE,
    'stacks/shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\nbackup: ${settings}\n`,
  });
  await sim.apply();
  const control = { hasBarrier: true, onStop: () => {} };
  const payloads = archives.payloads();
  payloads.fingerprint = async (source) =>
    source.kind === 'volume'
      ? {
          digest: JSON.stringify([source.name, archives.volumes.get(source.name)]),
          sizeBytes: 1,
          entryCount: 1,
          newestChangeMs: 0,
          changedPaths: [],
          dataFiles: { digest: '', hasContent: true, changed: [], logged: [] },
          absentNames: [],
          isReusable: true,
          awaitBarrier: async () => control.hasBarrier,
        }
      : null;
  const { engine } = sim.deps;
  let stops = 0;
  const stop: typeof engine.stop = (...args) => {
    stops++;
    control.onStop();
    return engine.stop(...args);
  };
  archives.open({ payloads, engine: { ...engine, stop } });

  async function backUp(options: Partial<BackupOptions> = {}) {
    archives.read.length = 0;
    stops = 0;
    const { archive } = await sim.run(backup(sim.ctx, 'shop', { signal: new AbortController().signal, ...options }));
    const { payloads: records } = (await readArchive(sim.deps.archives!, archive)).manifest;
    for (const { name, blob } of records) {
      const bytes = await readArchiveBlob(sim.deps.archives!.store, blob.digest, blob.sizeBytes);
      expect(JSON.parse(`${bytes}`)).toEqual(archives.volumes.get(`shop_${name}`));
    }
    expect(sim.world.container('shop-db-1').state).toBe('running');
    return { archive, records, stops, read: [...archives.read] };
  }
  const getBlobPath = (digest: string): string => join(archives.directory, 'blobs/sha256', digest.slice(0, 2), digest);
  return { sim, archives, control, write, backUp, getBlobPath };
}

it('stores no archive if it is cancelled while the services come back', async () => {
  const { sim, archives, backUp } = await setUp();
  const cancel = new AbortController();
  const { clock } = sim.deps;
  const sleep = clock.sleep.bind(clock);
  clock.sleep = async (ms, signal) => {
    await sleep(ms, signal);
    if (archives.read.length > 0) cancel.abort();
  };
  await expect(backUp({ signal: cancel.signal })).rejects.toMatchObject({ code: 'CANCELLED' });
  expect(await sim.deps.archives!.store.list()).toEqual([]);
});

describe('a second backup', () => {
  it('stops the services, reads nothing and has the same payloads', async () => {
    const { backUp } = await setUp();
    const { records } = await backUp();
    expect(await backUp()).toMatchObject({ records, stops: 1, read: [] });
  });

  it('reads only the volume that changed', async () => {
    const { backUp, write } = await setUp();
    await backUp();
    write('shop_logs', 'new');
    expect(await backUp()).toMatchObject({ stops: 1, read: ['shop_logs'] });
    expect((await backUp()).read).toEqual([]);
  });

  it('starts over once if a service begins to write when it stops', async () => {
    const { backUp, write, control } = await setUp();
    await backUp();
    let count = 0;
    control.onStop = () => write('shop_data', `flush ${count++}`);
    expect(await backUp()).toMatchObject({ stops: 2, read: BOTH });
    expect(await backUp()).toMatchObject({ stops: 1, read: ['shop_data'] });
  });

  it('still records the writers that kept running', async () => {
    const { backUp } = await setUp('{ quiesce: { db: none } }');
    await backUp();
    const live = { services: ['db'], changedFiles: 0 };
    expect(await backUp()).toMatchObject({ stops: 0, read: [], records: [{ live }, { live }] });
  });

  it('does not reuse the read of a disk that was away for a while, even if no service stopped', async () => {
    const { archives, backUp, write } = await setUp('{ quiesce: { db: none } }');
    archives.during = async () => write('shop_logs', 'the empty mount point');
    await backUp();
    archives.during = async () => {};
    write('shop_logs', 'shop_logs');
    expect((await backUp()).read).toEqual(['shop_logs']);
  });

  it('repairs a damaged blob', async () => {
    const { backUp, getBlobPath } = await setUp();
    const { digest, sizeBytes } = (await backUp()).records[0]!.blob;
    chmodSync(getBlobPath(digest), 0o600);
    writeFileSync(getBlobPath(digest), 'x'.repeat(sizeBytes));
    expect((await backUp()).read).toEqual(BOTH);
  });

  it('stores a missing blob again, with one stop', async () => {
    const { backUp, getBlobPath } = await setUp();
    rmSync(getBlobPath((await backUp()).records[0]!.blob.digest));
    expect(await backUp()).toMatchObject({ stops: 1, read: ['shop_data'] });
  });

  it('keeps its blobs if the last archive is pruned meanwhile', async () => {
    const { sim, archives, backUp, write } = await setUp();
    const { archive } = await backUp();
    const { store } = sim.deps.archives!;
    write('shop_logs', 'new');
    archives.during = async () => {
      await store.remove(archive);
      await store.collect();
    };
    expect((await backUp()).read).toEqual(['shop_logs']);
  });

  it('leaves no blob protected that it did not use', async () => {
    const { sim, archives, backUp, write, control } = await setUp();
    const first = await backUp();
    control.onStop = () => write('shop_data', 'flushed');
    const second = await backUp();
    const { store } = sim.deps.archives!;
    for (const { archive } of [first, second]) await store.remove(archive);
    await store.collect();
    expect([...archives.files().keys()].filter((path) => path.startsWith('blobs/'))).toEqual([]);
  });

  it('reads the data a week after its last read, although it was reused in between', async () => {
    const { sim, backUp } = await setUp();
    await backUp();
    const reads: (readonly string[])[] = [];
    for (const days of [6, 1, 1]) {
      sim.clock.jump(sim.clock.nowMs() + days * DAY_MS);
      reads.push((await backUp()).read);
    }
    expect(reads).toEqual([[], BOTH, []]);
  });

  it('reads everything if the first had no write barrier', async () => {
    const { backUp, control } = await setUp();
    control.hasBarrier = false;
    await backUp();
    expect((await backUp()).read).toEqual(BOTH);
  });

  it('reads everything after an upgrade', async () => {
    const { sim, archives, backUp } = await setUp();
    await backUp();
    archives.open({ payloads: sim.deps.payloads!, settings: { ...sim.deps.settings, version: '99.0.0' } });
    expect((await backUp()).read).toEqual(BOTH);
  });

  it('reads everything for a safety archive', async () => {
    const { backUp } = await setUp();
    await backUp();
    expect((await backUp({ purpose: 'safety' })).read).toEqual(BOTH);
  });

  it('reads everything with --full', async () => {
    const { sim, archives, backUp } = await setUp();
    await backUp();
    archives.read.length = 0;
    await sim.run(windlass(sim, ['backup', 'shop', '--full']));
    expect(archives.read).toEqual(BOTH);
    expect((await backUp()).read).toEqual([]);
  });

  it.each([
    ['{ reuse: false }', false, BOTH],
    ['{}', true, BOTH],
    ['{ reuse: true }', true, []],
  ])('with the settings %s and isRemote %s reads %j', async (settings, isRemote, read) => {
    const { sim, archives, backUp } = await setUp(settings);
    archives.open({ payloads: sim.deps.payloads!, archives: { ...sim.deps.archives!, isRemote } });
    await backUp();
    expect((await backUp()).read).toEqual(read);
  });
});
