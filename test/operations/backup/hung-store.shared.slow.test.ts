// Tests that a store which hangs or crawls keeps no service down, on the simulator.

import { afterEach, describe, expect, it } from 'vitest';
import { readArchive } from '../../../src/operations/archive/read-archive.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import type { Payloads } from '../../../src/ports/payloads.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const MIB = 1024 * 1024;
const CHUNKS = 40;
const { signal } = new AbortController();

let sim: SimEnvironment;
afterEach(() => sim.dispose());

/** The volume is read as `CHUNKS` chunks of 1 MiB. The store spends `msPerChunk` on each, and hangs after `hangsAfter`. */
async function setUp({
  hasRoom = true,
  msPerChunk = 0,
  hangsAfter = Infinity,
  msPerRead = 0,
  settings = '',
  volumes = ['data'],
}) {
  sim = new SimEnvironment();
  const archives = new SimArchives(sim);
  for (const key of volumes) archives.volumes.set(`shop_${key}`, { rows: 'one' });
  sim.source.push({
    'stacks/shop/compose.yaml': JSON.stringify({
      services: { db: { image: 'windlass-test/busybox:1', volumes: volumes.map((key) => `${key}:/${key}`) } },
      volumes: Object.fromEntries(volumes.map((key) => [key, {}])),
    }),
    'stacks/shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\n${settings}\n`,
  });
  await sim.apply();
  const plain = archives.payloads();
  const seen = { holds: 0, stored: [] as number[] };
  const payloads: Payloads = {
    ...plain,
    read(source, options) {
      const { stream, done } = plain.read(source, options);
      async function* chunks(): AsyncGenerator<Uint8Array> {
        for (let index = 0; index < CHUNKS; index++) {
          if (msPerRead > 0) await sim.clock.sleep(msPerRead);
          yield Buffer.alloc(MIB, index);
        }
        await Array.fromAsync(stream);
      }
      return { stream: chunks(), done };
    },
    async hold(reading, signal) {
      seen.holds++;
      return hasRoom ? plain.hold(reading, signal) : { reading, isComplete: false, discard: async () => {} };
    },
  };
  archives.open({ payloads });
  const { store } = sim.deps.archives!;
  const putBlob = store.putBlob.bind(store);
  const outage = Promise.withResolvers<void>();
  // Only the first byte of each chunk reaches the disk. Like a network file system, the store ignores the signal.
  async function* slowDown(source: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    if (hangsAfter === 0) await outage.promise;
    for await (const chunk of source) {
      yield chunk.length === MIB ? chunk.subarray(0, 1) : chunk;
      if (chunk.length !== MIB) continue;
      if (seen.stored.push(chunk[0]) === hangsAfter) await outage.promise;
      if (msPerChunk > 0) await sim.clock.sleep(msPerChunk);
    }
  }
  store.putBlob = (source, signal) => putBlob(slowDown(source), signal);

  const downtime = { fromMs: Number.NaN, ms: Number.NaN };
  const { engine } = sim.deps;
  const [stop, start] = [engine.stop.bind(engine), engine.start.bind(engine)];
  engine.stop = async (...args) => {
    await stop(...args);
    downtime.fromMs = sim.clock.nowMs();
  };
  engine.start = (...args) => {
    downtime.ms = sim.clock.nowMs() - downtime.fromMs;
    return start(...args);
  };
  const isRunning = () => sim.world.container('shop-db-1').state === 'running';
  const listArchives = () => [...archives.files().keys()].filter((path) => path.startsWith('manifests/'));
  return { seen, outage, downtime, isRunning, listArchives };
}

const ALL_CHUNKS = Array.from({ length: CHUNKS }, (_, index) => index);
const backUp = (backupSignal = signal) => backup(sim.ctx, 'shop', { signal: backupSignal });

describe('with room in the state directory', () => {
  it.each([0, 1, 20, CHUNKS])('restarts the service while the store hangs after %i chunks', async (hangsAfter) => {
    const { seen, outage, downtime, isRunning, listArchives } = await setUp({ hangsAfter });
    const running = backUp();
    await sim.clock.advance(60_000);
    expect(isRunning()).toBe(true);
    expect(downtime.ms).toBeLessThanOrEqual(3_000);
    outage.resolve();
    const { archive } = await sim.run(running);
    expect(seen.stored).toEqual(ALL_CHUNKS);
    expect(listArchives()).toContainEqual(expect.stringContaining(archive));
    expect((await readArchive(sim.deps.archives!, archive)).manifest.payloads[0].blob.sizeBytes).toBe(CHUNKS);
  });

  it('waits for a hung store once, and not once for each volume', async () => {
    const { outage, downtime } = await setUp({ hangsAfter: 0, volumes: ['a', 'b', 'c'] });
    const running = backUp();
    await sim.clock.advance(60_000);
    expect(downtime.ms).toBeLessThanOrEqual(3_000);
    outage.resolve();
    expect(await sim.run(running)).toMatchObject({ payloads: 3 });
  });

  it('restarts the service long before a slow store has everything', async () => {
    const { seen, downtime } = await setUp({ msPerChunk: 10_000 });
    await sim.run(backUp());
    expect(downtime.ms).toBeLessThanOrEqual(3_000);
    expect(seen.stored).toEqual(ALL_CHUNKS);
  });

  it.each([
    ['the store is quick', { msPerChunk: 10 }],
    ['only the data is slow to read', { msPerRead: 60_000 }],
  ])('writes nothing twice if %s', async (_, timing) => {
    const { seen } = await setUp(timing);
    await sim.run(backUp());
    expect(seen.holds).toBe(0);
    expect(seen.stored).toEqual(ALL_CHUNKS);
  });

  it('fails in the end if the store never answers, and leaves no archive once it does', async () => {
    const { outage, isRunning, listArchives } = await setUp({ hangsAfter: 20 });
    const failure = expect(backUp()).rejects.toMatchObject({
      code: 'ARCHIVE_FAILED',
      message: 'the archive store has not answered for 5 minutes',
    });
    await sim.clock.advance(6 * 60_000);
    await failure;
    outage.resolve();
    await sim.clock.advance(1_000);
    expect(isRunning()).toBe(true);
    expect(listArchives()).toEqual([]);
  });
});

describe('without room in the state directory', () => {
  it.each([
    ['hangs', { hangsAfter: 20 }],
    ['crawls', { msPerChunk: 8_000 }],
  ])('restarts the service and fails if the store %s', async (_, store) => {
    const { downtime, isRunning, listArchives } = await setUp({ hasRoom: false, ...store });
    await expect(sim.run(backUp())).rejects.toMatchObject({
      code: 'ARCHIVE_FAILED',
      message: expect.stringContaining('gave up reading volume data'),
    });
    expect(isRunning()).toBe(true);
    expect(downtime.ms).toBeLessThanOrEqual(45_000);
    expect(listArchives()).toEqual([]);
  });

  it('uploads during the downtime to a store that is only slow', async () => {
    const { seen } = await setUp({ hasRoom: false, msPerChunk: 900 });
    await sim.run(backUp());
    expect(seen.holds).toBe(1);
    expect(seen.stored).toEqual(ALL_CHUNKS);
  });

  it('restarts the service at once after a cancellation', async () => {
    const { downtime } = await setUp({ hasRoom: false, hangsAfter: 20 });
    const cancel = new AbortController();
    const failure = expect(backUp(cancel.signal)).rejects.toMatchObject({ code: 'CANCELLED' });
    await sim.clock.advance(10_000);
    cancel.abort();
    await sim.clock.advance(60_000);
    await failure;
    expect(downtime.ms).toBeLessThanOrEqual(10_000);
  });
});

it('restarts the service and fails if restic waits for a store that hangs during the stop', async () => {
  const { downtime, isRunning } = await setUp({ settings: "backup: { restic: ['**'] }" });
  const { archives, payloads } = sim.deps;
  const files = { url: 'store/', read: () => new Promise(() => {}) };
  const nodeWriter = { repository: { files }, tags: [], origin: { node: 'local' }, noteDamage: async () => {} };
  const closed: string[] = [];
  Object.assign(archives!, {
    nodeRepositories: {
      open: async () => ({ openNode: async () => nodeWriter, close: () => closed.push('repository') }),
    },
  });
  payloads!.openCapture = async (_, { repository }) => ({
    copy: async ({ isDowntime }) => void (isDowntime && (await repository.files.read('index/1', 0, 1))),
    confirmUnchanged() {},
    finish: () => Promise.reject(new Error('the pass has not succeeded')),
    close: async () => void closed.push('capture'),
  });
  await expect(sim.run(backUp())).rejects.toMatchObject({ message: expect.stringContaining('gave up reading') });
  expect(isRunning()).toBe(true);
  expect(downtime.ms).toBeLessThanOrEqual(31_000);
  expect(closed.slice(-2)).toEqual(['capture', 'repository']);
});
