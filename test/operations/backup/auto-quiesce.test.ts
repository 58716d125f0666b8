// Tests which services `quiesce: auto` stops, in which order a backup copies and uploads, and that its archive shows
// one moment. The volumes are simulated, and a write gives one a new fingerprint.
import { basename, matchesGlob } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { readArchive, readArchiveBlob } from '../../../src/operations/archive/read-archive.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import type { BackupOptions } from '../../../src/operations/backup/backup-options.ts';
import { listStoppedByBackup } from '../../../src/operations/rehearse/preview-stops.ts';
import type { PayloadSource } from '../../../src/ports/payloads.ts';
import { listQuiescedStacks } from '../../../src/state/stops.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const declareServices = (command: string): string => `services:
  db: { image: "windlass-test/busybox:1", command: ${command}, volumes: ["data:/data"] }
  web: { image: "windlass-test/busybox:1", volumes: ["photos:/photos"] }
volumes: { data: {}, photos: {} }
`;
const DAY_MS = 86_400_000;
const getKey = (source: PayloadSource): string => (source.kind === 'volume' ? source.name.replace('shop_', '') : '');

/** With `isProven`, an earlier backup has shown that no service saves anything on exit. */
async function setUp(quiesce = 'auto', { isRemote = false, command = '[serve]', isProven = true } = {}) {
  const sim = new SimEnvironment();
  onTestFinished(() => sim.dispose());
  const archives = new SimArchives(sim);
  let writes = 0;
  const write = (key: string): void => void archives.volumes.set(`shop_${key}`, { file: `${writes++}` });
  for (const key of ['data', 'photos']) write(key);
  sim.source.push({
    'stacks/shop/compose.yaml': declareServices(command),
    'stacks/shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\nbackup: { quiesce: ${quiesce} }\n`,
  });
  await sim.apply();
  if (isProven)
    for (const [service, target] of Object.entries({ db: '/data', web: '/photos' }))
      sim.deps.state.stack.stopEvidence.put(`shop/${service}`, { saved: {}, unchanged: [target] });
  const isRunning = (service: string): boolean => sim.world.container(`shop-${service}-1`).state === 'running';
  /** The steps of the backup, without its scans. `onStep` is also told of those. */
  const steps: string[] = [];
  const control = {
    unscannable: '',
    hasNoPs: false,
    exitCode: 0,
    oldestChangeMs: 0,
    onStep: (_step: string): void => {},
  };
  const take = (step: string): void => {
    if (!step.startsWith('scan')) steps.push(step);
    control.onStep(step);
  };
  const plain = archives.payloads();
  let lastRead = '';
  const payloads: typeof plain = {
    ...plain,
    findFile: vi.fn(plain.findFile),
    findNames: vi.fn(plain.findNames),
    async fingerprint(source, { since, soughtNames = [] }) {
      const key = getKey(source);
      if (key === control.unscannable) return null;
      take(`scan ${key}`);
      const digest = JSON.stringify(archives.volumes.get(`shop_${key}`));
      const changedPaths = since && since.digest !== digest ? ['file'] : [];
      const facts = { sizeBytes: 1, entryCount: 1, newestChangeMs: 0, isReusable: false };
      const names = Object.keys(archives.volumes.get(`shop_${key}`) ?? {}).map((path) => basename(path));
      const absentNames = soughtNames.filter((glob) => !names.some((name) => matchesGlob(name, glob)));
      const { oldestChangeMs } = control;
      const dataFiles = { digest, hasContent: names.length > 0, changed: changedPaths, logged: [], oldestChangeMs };
      return { ...facts, digest, changedPaths, dataFiles, absentNames, awaitBarrier: async () => true };
    },
    read(source, options) {
      lastRead = getKey(source);
      if (!isRemote) take(`upload ${lastRead}`);
      return plain.read(source, options);
    },
    async hold({ stream, done }) {
      const key = lastRead;
      take(`hold ${key}`);
      const chunks = await Array.fromAsync(stream);
      async function* replay(): AsyncGenerator<Uint8Array> {
        take(`upload ${key}`);
        yield* chunks;
      }
      return { reading: { stream: replay(), done }, isComplete: true, discard: async () => {} };
    },
  };
  const { engine } = sim.deps;
  const watch =
    (verb: 'stop' | 'start'): typeof engine.start =>
    (id, signal) => {
      take(`${verb} ${sim.world.container(id).name.split('-')[1]}`);
      return engine[verb](id, signal);
    };
  const listProcesses: typeof engine.listProcesses = (id, signal) =>
    control.hasNoPs ? Promise.reject(new Fault('ENGINE_REFUSED', 'no ps')) : engine.listProcesses(id, signal);
  const observeProject: typeof engine.observeProject = async (project, signal) =>
    (await engine.observeProject(project, signal)).map((container) =>
      container.state === 'exited' && container.service === 'db'
        ? { ...container, exitCode: control.exitCode }
        : container,
    );
  const watched = { ...engine, listProcesses, observeProject, stop: watch('stop'), start: watch('start') };
  archives.open({ payloads, engine: watched });
  archives.open({ payloads, engine: watched, archives: { ...sim.deps.archives!, isRemote } });

  /** Also checks that the archive holds the data as it is afterwards, and that the services are back. */
  async function backUp(options: Partial<BackupOptions> = {}) {
    const notes: string[] = [];
    const { signal } = new AbortController();
    const { archive } = await sim.run(
      backup(sim.ctx, 'shop', { signal, note: (line) => notes.push(line), ...options }),
    );
    const { manifest } = await readArchive(sim.deps.archives!, archive);
    for (const { name, blob } of manifest.payloads) {
      const bytes = await readArchiveBlob(sim.deps.archives!.store, blob.digest, blob.sizeBytes);
      expect(JSON.parse(`${bytes}`)).toEqual(archives.volumes.get(`shop_${name}`));
    }
    expect(['db', 'web'].filter(isRunning)).toEqual(['db', 'web']);
    expect(listQuiescedStacks(sim.ctx.deps)).toEqual([]);
    const [data, photos] = manifest.payloads;
    return { manifest, data, photos, notes };
  }
  /** Makes the database write before each scan of its volume, until it is stopped. */
  const keepBusy = (step: string): void => {
    if (step === 'scan data' && !steps.includes('stop db')) write('data');
  };
  const addFile = (path: string): void => void archives.volumes.set('shop_data', { [path]: '' });
  return { sim, archives, payloads, control, steps, write, addFile, keepBusy, backUp };
}

describe('`quiesce: auto`', () => {
  it('stops nothing if all data holds still, and needs no search beside its scans', async () => {
    const { steps, payloads, backUp } = await setUp();
    const { manifest, data, photos } = await backUp();
    expect(steps).toEqual(['upload data', 'upload photos']);
    expect([data?.heldStill, photos?.heldStill]).toEqual([true, true]);
    expect(manifest.quiesced.map(({ how }) => how)).toEqual(['none', 'none']);
    expect(payloads.findFile).not.toHaveBeenCalled();
    expect(payloads.findNames).not.toHaveBeenCalled();
  });

  it('copies a place again that changed while another one was copied', async () => {
    const { control, steps, write, backUp } = await setUp();
    control.onStep = (step) => void (step === 'upload photos' && write('data'));
    await backUp();
    expect(steps).toEqual(['upload data', 'upload photos', 'upload data']);
  });

  it('scans the other places again after such a copy', async () => {
    const { control, steps, write, backUp } = await setUp();
    control.onStep = (step) => {
      if (step === 'upload photos' && steps.length === 2) write('data');
      if (step === 'upload data' && steps.length === 3) write('photos');
    };
    await backUp();
    expect(steps).toEqual(['upload data', 'upload photos', 'upload data', 'upload photos']);
  });

  it('stops only the writers of the place that keeps changing, and names its files', async () => {
    const { control, steps, keepBusy, backUp } = await setUp();
    control.onStep = keepBusy;
    const { manifest, data, photos, notes } = await backUp();
    expect(steps).toEqual(['upload photos', 'stop db', 'upload data', 'start db']);
    expect(data?.keptChanging).toEqual(['file']);
    expect(data?.heldStill).toBeUndefined();
    expect(photos?.heldStill).toBe(true);
    expect(manifest.quiesced).toEqual([
      { service: 'db', how: 'stop' },
      { service: 'web', how: 'none' },
    ]);
    expect(notes.filter((line) => line.endsWith(': file'))).toHaveLength(1);
  });

  it('also stops the writers of a place that changes just before the stop', async () => {
    const { control, steps, write, keepBusy, backUp } = await setUp();
    control.onStep = (step) => (step === 'stop db' ? write('photos') : keepBusy(step));
    await backUp();
    expect(steps.slice(1, 5)).toEqual(['stop db', 'upload data', 'stop web', 'upload photos']);
  });

  it('stops the writers of a place whose changes a scan would miss', async () => {
    const { control, steps, backUp } = await setUp();
    control.unscannable = 'data';
    expect((await backUp()).data?.keptChanging).toEqual([]);
    expect(steps).toEqual(['upload photos', 'stop db', 'upload data', 'start db']);
  });

  it('still stops a service that is set to `stop`, and gets what it writes as it ends', async () => {
    const { control, steps, write, backUp } = await setUp('{ "*": auto, db: stop }');
    control.onStep = (step) => void (step === 'stop db' && write('data'));
    expect((await backUp()).data?.keptChanging).toBeUndefined();
    expect(steps.slice(2)).toEqual(['stop db', 'upload data', 'start db']);
  });

  it('reads the data of a service with `none` outside the stop', async () => {
    const { control, steps, keepBusy, backUp } = await setUp('{ "*": auto, web: none }');
    control.onStep = keepBusy;
    expect((await backUp()).photos?.live?.services).toEqual(['web']);
    expect(steps).toEqual(['stop db', 'upload data', 'start db', 'upload photos']);
  });

  it('stops the writers for a safety archive, whose data is about to be replaced', async () => {
    const { steps, backUp } = await setUp();
    await backUp({ purpose: 'safety' });
    expect(steps.slice(0, 2)).toEqual(['stop web', 'stop db']);
  });
});

const listStops = (steps: readonly string[]): readonly string[] => steps.filter((step) => step.startsWith('stop'));

describe('the evidence of a stop', () => {
  async function setUpUnproven(command = '[serve]') {
    const scene = await setUp('auto', { command, isProven: false });
    const listNextStops = async (): Promise<readonly string[]> => {
      scene.steps.length = 0;
      await scene.backUp();
      return listStops(scene.steps).toSorted();
    };
    const update = async (compose: string): Promise<void> => {
      scene.sim.source.push({ 'stacks/shop/compose.yaml': compose });
      await scene.sim.apply();
    };
    return { ...scene, listNextStops, update };
  }

  it('is gathered by one stop, which costs one scan of each volume, and survives an update', async () => {
    const { control, steps, listNextStops, update } = await setUpUnproven();
    const scansDuringStop: string[] = [];
    control.onStep = (step) => {
      if (step.startsWith('scan') && steps.includes('stop db') && !steps.includes('start db'))
        scansDuringStop.push(step);
    };
    expect(await listNextStops()).toEqual(['stop db', 'stop web']);
    expect(scansDuringStop.toSorted()).toEqual(['scan data', 'scan photos']);
    await update(declareServices('[serve, --faster]'));
    expect(await listNextStops()).toEqual([]);
  });

  it('keeps stopping a service that saved on exit, also after a stop that saved nothing and an update', async () => {
    const { control, write, listNextStops, update } = await setUpUnproven();
    control.onStep = (step) => void (step === 'stop db' && write('data'));
    await listNextStops();
    control.onStep = () => {};
    expect(await listNextStops()).toEqual(['stop db']);
    await update(declareServices('[serve, --faster]'));
    expect(await listNextStops()).toEqual(['stop db']);
  });

  it('lasts only until an update if the service had to be killed', async () => {
    const { control, listNextStops, update } = await setUpUnproven();
    control.exitCode = 137;
    expect(await listNextStops()).toEqual(['stop db', 'stop web']);
    expect(await listNextStops()).toEqual([]);
    await update(declareServices('[serve, --handle-signals]'));
    control.exitCode = 0;
    expect(await listNextStops()).toEqual(['stop db']);
    await update(declareServices('[serve, --faster]'));
    expect(await listNextStops()).toEqual([]);
  });

  it.each(['an error', 'no data', 'no scan', 'busy files'] as const)(
    'is not given by a stop with %s',
    async (trouble) => {
      const { sim, archives, control, write, keepBusy, steps, listNextStops } = await setUpUnproven();
      if (trouble === 'an error') control.exitCode = 1;
      if (trouble === 'no data') archives.volumes.set('shop_data', {});
      if (trouble === 'no scan') control.unscannable = 'data';
      if (trouble === 'busy files') control.onStep = (step) => (step === 'stop db' ? write('data') : keepBusy(step));
      await listNextStops();
      expect(steps).toContain('stop db');
      expect(sim.deps.state.stack.stopEvidence.get('shop/db')).toEqual({
        saved: {},
        unchanged: [],
        doubt: expect.any(String),
      });
      Object.assign(control, { exitCode: 0, unscannable: '', onStep() {} });
      write('data');
      expect(await listNextStops()).toEqual(['stop db']);
      expect(await listNextStops()).toEqual([]);
    },
  );

  it.each([
    { data: 'new', ageMs: 60_000, rechecked: ['stop db', 'stop web'], later: ['stop db'] },
    { data: 'old', ageMs: 4 * DAY_MS, rechecked: [], later: [] },
  ])('is checked once more after three days only if the data was new: $data', async ({ ageMs, rechecked, later }) => {
    const { sim, control, write, listNextStops } = await setUpUnproven();
    const listStopsAfter = async (days: number): Promise<readonly string[]> => {
      await sim.clock.advance(days * DAY_MS);
      control.oldestChangeMs = sim.clock.nowMs() - ageMs;
      return listNextStops();
    };
    await listStopsAfter(0);
    control.onStep = (step) => void (step === 'stop db' && write('data'));
    expect(await listStopsAfter(2)).toEqual([]);
    expect(await listStopsAfter(1)).toEqual(rechecked);
    expect(await listStopsAfter(26)).toEqual(later);
  });

  it('is gathered again after 30 days, which finds a service that was idle at its first stop', async () => {
    const { sim, control, write, listNextStops } = await setUpUnproven();
    await listNextStops();
    control.onStep = (step) => void (step === 'stop db' && write('data'));
    await sim.clock.advance(29 * DAY_MS);
    expect(await listNextStops()).toEqual([]);
    await sim.clock.advance(DAY_MS);
    // Files that have all changed lately do not make the service a new installation again.
    control.oldestChangeMs = sim.clock.nowMs();
    expect(await listNextStops()).toEqual(['stop db', 'stop web']);
    await sim.clock.advance(29 * DAY_MS);
    expect(await listNextStops()).toEqual(['stop db']);
  });

  it('is gathered again for an updated service, but at most once a week', async () => {
    const { sim, listNextStops, update } = await setUpUnproven();
    await listNextStops();
    const stops: string[] = [];
    for (let day = 1; day <= 14; day++) {
      await update(declareServices(`[serve, --release-${day}]`));
      await sim.clock.advance(DAY_MS);
      stops.push(...(await listNextStops()).map((stop) => `day ${day}: ${stop}`));
    }
    expect(stops).toEqual(['day 7: stop db', 'day 14: stop db']);
  });

  it('does not age if the service had to be killed', async () => {
    const { sim, control, listNextStops } = await setUpUnproven();
    control.exitCode = 137;
    await listNextStops();
    await sim.clock.advance(60 * DAY_MS);
    expect(await listNextStops()).not.toContain('stop db');
  });

  it('is gathered again for a new mount', async () => {
    const { listNextStops, update } = await setUpUnproven();
    await listNextStops();
    await update(declareServices('[serve]').replace('["data:/data"]', '["data:/data", "photos:/more"]'));
    expect(await listNextStops()).toEqual(['stop db']);
  });

  it.each(['[traefik]', '[redis-server, --save, ""]'])('is not needed for %s', async (command) => {
    const { listNextStops } = await setUpUnproven(command);
    expect(await listNextStops()).toEqual(['stop web']);
  });

  it('shows in a plan', async () => {
    const { sim, control, write, listNextStops } = await setUpUnproven();
    const preview = () => sim.run(listStoppedByBackup(sim.ctx, 'shop', new AbortController().signal));
    expect((await preview()).mayKeepRunning).toEqual([]);
    control.onStep = (step) => void (step === 'stop db' && write('data'));
    await listNextStops();
    const { mayKeepRunning, stopReasons } = await preview();
    expect(mayKeepRunning).toEqual(['web']);
    expect(Object.keys(stopReasons)).toEqual(['db']);
  });
});

describe('a server that is known to need a stop', () => {
  it('is the only service that stops, and what it saves as it ends is archived', async () => {
    const { sim, control, steps, write, backUp } = await setUp('auto', { command: '[redis-server]' });
    control.onStep = (step) => void (step === 'stop db' && write('data'));
    const { photos, notes } = await backUp();
    expect(listStops(steps)).toEqual(['stop db']);
    expect(photos?.heldStill).toBe(true);
    const reasons = notes.filter((line) => line.includes('Redis'));
    expect(reasons).toHaveLength(1);
    expect(sim.deps.store.events({ stack: 'shop' }).find(({ reason }) => reason === 'BackedUp')?.message).toContain(
      reasons[0],
    );
  });

  it('keeps running with `none`', async () => {
    const { steps, backUp } = await setUp('{ "*": auto, db: none }', { command: '[redis-server]' });
    await backUp();
    expect(listStops(steps)).toEqual([]);
  });

  it.each([
    { command: '[redis-server]', file: 'appendonlydir/appendonly.aof.manifest', stops: ['stop db'] },
    { command: '[redis-server, --appendonly, "yes"]', file: 'dump.rdb', stops: [] },
    { command: '[postgres]', file: 'base/5/16384', stops: [] },
    { command: '[postgres]', file: 'base/5/16384_init', stops: ['stop db'] },
    { command: '[mysqld]', file: 'shop/log.ARZ', stops: ['stop db'] },
    { command: '[mariadbd]', file: 'shop/log.MYI', stops: [] },
    { command: '[node-red]', file: 'context/global/global.json', stops: ['stop db'] },
    { command: '[smbd]', file: 'context/global/global.json', stops: [] },
  ])('is told from the command $command and the file $file', async ({ command, file, stops }) => {
    const { steps, addFile, backUp } = await setUp('auto', { command });
    addFile(file);
    await backUp();
    expect(listStops(steps)).toEqual(stops);
  });

  it('is assumed in a service whose processes cannot be listed', async () => {
    const { control, steps, backUp } = await setUp();
    control.hasNoPs = true;
    const { notes } = await backUp();
    expect(listStops(steps).toSorted()).toEqual(['stop db', 'stop web']);
    expect(notes.filter((line) => line.endsWith('no ps'))).toHaveLength(2);
  });
});

it('uploads to a remote store only after the restart', async () => {
  const { steps, backUp } = await setUp('{ web: none }', { isRemote: true });
  await backUp();
  expect(steps).toEqual(['stop db', 'hold data', 'hold photos', 'start db', 'upload data', 'upload photos']);
});
