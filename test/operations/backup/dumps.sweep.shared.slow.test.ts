// Tests which dump settings are refused, and how a backup treats a server that fails. Real servers are in integration/.
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { stringify } from 'yaml';
import { archivedFiles } from '../../../src/adapters/payload/archived-files.ts';
import { App } from '../../../src/app/app.ts';
import { listVolumesToCreate } from '../../../src/core/archive/archived-volumes.ts';
import { findLastBeforeLoss } from '../../../src/core/archive/lost-data.ts';
import { encodeManifest } from '../../../src/core/archive/manifest.ts';
import { describeLiveData } from '../../../src/core/archive/partial.ts';
import { POSTGRES } from '../../../src/core/databases/postgres.ts';
import { DUMP_END } from '../../../src/core/databases/recipe.ts';
import { Fault } from '../../../src/core/fault.ts';
import type { EventReason } from '../../../src/core/status/event.ts';
import { ArchiveCatalog } from '../../../src/operations/archive/catalog.ts';
import { readArchive } from '../../../src/operations/archive/read-archive.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import type { BackupOptions } from '../../../src/operations/backup/backup-options.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { listContainerJobs } from '../../../src/operations/mounted-files/stack-mounts.ts';
import { listRequestProgress } from '../../../src/operations/requests/request-progress.ts';
import { planRestore } from '../../../src/operations/restore/plan/plan-restore.ts';
import { createReplayReport } from '../../../src/operations/restore/replay-report.ts';
import { RestoreJournal } from '../../../src/operations/restore/restore-journal.ts';
import { createRestoreRecord } from '../../../src/operations/restore/restore-record.ts';
import type { ContainerEngine } from '../../../src/ports/container-engine.ts';
import { listDumpProblems } from '../../../src/state/dump-proofs.ts';
import { QUIET_CALL } from '../../app/quiet-call.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { everyNth, sweep } from '../../sweep.ts';

const image = 'windlass-test/busybox:1';
const DIRECTORY = '/var/lib/postgresql/data';
const JOBS = { dump: ['save'], restore: ['load'], quiesce: { db: 'none' }, volumes: { exclude: ['data', 'media'] } };
const DATABASES = { databases: { db: 'postgres' } };
const ROWS = 'CREATE DATABASE "shop";\nCOPY "public"."orders" ("id") FROM stdin;\n1\n2\n\\.\n';
const ORDERS = Buffer.from('shop.public.orders').toString('hex');
const toHex = (...words: string[]): string => words.map((word) => Buffer.from(word).toString('hex')).join(' ');
const listQueue = (rows: number): string =>
  `setup ${toHex('shop', 'CREATE EXTENSION pgmq')}\ntable ${toHex('shop', 'pgmq.orders', 'pgmq', '1')} 0 ${rows} ${rows} 0 ${rows}\n`;
const SAFETY = { purpose: 'safety', isNested: true } as const;

const declare = (kind: string, fields: object): string => stringify({ apiVersion: 'windlass/v1', kind, ...fields });

const waitForAbort = (signal: AbortSignal): Promise<number> =>
  new Promise((resolve) => signal.addEventListener('abort', () => resolve(137)));

async function deployShop(settings: object, dataSource = 'data', mediaSource = 'media') {
  const sim = new SimEnvironment();
  onTestFinished(() => sim.dispose());
  const archives = new SimArchives(sim);
  for (const key of ['data', 'dump', 'media']) archives.volumes.set(`shop_${key}`, { file: key });
  archives.volumes.set(`${sim.deps.settings.stateDir}/stacks/shop/tree/shop/data`, {});
  const job = declare('Job', { service: 'db', script: 'true' });
  sim.source.push({
    'shop/compose.yaml': stringify({
      services: {
        db: { image, volumes: [`${dataSource}:${DIRECTORY}`, 'dump:/dump'] },
        web: { image, volumes: [`${mediaSource}:/media`] },
      },
      volumes: { data: {}, dump: {}, media: {} },
    }),
    'shop/stack.yaml': declare('Stack', settings),
    'shop/save.job.yaml': job,
    'shop/load.job.yaml': job,
  });
  await sim.apply();
  const server = {
    inspect: `version 15\ndirectory ${DIRECTORY}\n`,
    dump: `${ROWS}${DUMP_END}\n`,
    /** Returns the exit code of each dump. */
    endDump: vi.fn((): number => 0),
    /** Returns the exit code of each replay. */
    endReplay: vi.fn(async (_signal: AbortSignal): Promise<number> => 0),
    dumpErrors: [] as string[],
    replayedRows: 2,
    extensionTables: '',
    /** Returns the tables of each fresh installation of the extensions. */
    installExtensions: vi.fn((): string => listQueue(0)),
    freeBytes: 2 ** 40,
    /** What the isolated server sees of its disk. */
    freeBlocks: 2 ** 30,
  };
  const exec: ContainerEngine['exec'] = async (_, { command, stdin = [], stdout, signal, onLine }) => {
    const runs = (name: keyof typeof POSTGRES.scripts) => command[2]?.includes(POSTGRES.scripts[name]!);
    await Array.fromAsync(stdin);
    if (command[0] === 'stat') onLine({ stream: 'stdout', text: `${server.freeBlocks} 4096` });
    const tables = `${ORDERS} ${ORDERS} ${command.includes('count') ? server.replayedRows : 0}\n`;
    let answer = runs('inspect') ? server.inspect : runs('tables') ? tables : '';
    if (runs('listExtensionTables')) answer = server.extensionTables;
    if (runs('installExtensions')) answer = server.installExtensions();
    stdout?.write(Buffer.from(runs('dump') ? server.dump : `${answer}.`));
    if (runs('dump')) for (const text of server.dumpErrors) onLine({ stream: 'stderr', text });
    const exitCode = runs('dump') ? server.endDump() : runs('replay') ? await server.endReplay(signal) : 0;
    return { exitCode, timedOut: false };
  };
  const keepPlain = (stream: AsyncIterable<Uint8Array>) => stream;
  const backend = { ...sim.deps.archives!, files: { ...archivedFiles, compress: keepPlain, decode: keepPlain } };
  const ctx = new OperationContext({
    ...sim.deps,
    engine: { ...sim.deps.engine, exec },
    archives: backend,
    payloads: {
      ...sim.deps.payloads!,
      findDisk: async () => ({ id: 'disk', path: '/', freeBytes: server.freeBytes }),
      // The volume `dump` is empty once the hooks have ended.
      findContents: async ({ name }) => (name === 'shop_dump' ? 'empty' : 'filled'),
    },
  });
  const note = vi.fn();
  return {
    sim,
    server,
    note,
    volumes: archives.volumes,
    countEvents: (wanted: EventReason) =>
      sim.deps.store.events({ limit: 100 }).filter(({ reason }) => reason === wanted).length,
    listProblems: () => listDumpProblems(sim.deps.state, 'shop').map(({ kind }) => kind),
    listProofContainers: () => [...sim.world.engine.containers.values()].filter(({ name }) => name.includes('-proof-')),
    stopServer: () => sim.run(sim.deps.engine.stop(sim.world.container('shop-db-1').id, QUIET_CALL.signal)),
    validate: async () =>
      (await sim.run(new App(sim.deps).stacks.validate({ worktree: false }, QUIET_CALL))).result.diagnostics,
    async planRestore(archive: string, replay?: 'skip-failed') {
      const request = { stack: 'shop', archive, ...(replay && { replay }) };
      const planned = await sim.run(planRestore(ctx, request, QUIET_CALL.signal));
      if (planned.kind === 'wait') throw new Error(planned.why);
      return planned.plan;
    },
    async backUp(options: Partial<BackupOptions> = {}) {
      const result = await sim.run(backup(ctx, 'shop', { signal: QUIET_CALL.signal, note, ...options }));
      return { ...result, manifest: (await readArchive(backend, result.archive)).manifest };
    },
  };
}

it('names a subscription in the archive, the warnings, the event and the plan of a restore', async () => {
  const shop = await deployShop(DATABASES);
  expect((await shop.backUp()).manifest.caveats).toBeUndefined();
  shop.server.inspect += `subscription ${toHex('shop', 'feed')} t\n`;
  const { archive, manifest } = await shop.backUp();
  const cure = expect.stringContaining('ALTER SUBSCRIPTION');
  expect(manifest).toMatchObject({ caveats: [{ service: 'db', kind: 'subscription', cure }] });
  expect(shop.note).toHaveBeenCalledWith(cure);
  expect(shop.sim.deps.store.events({ limit: 100 })).toContainEqual(
    expect.objectContaining({ reason: 'BackedUp', level: 'warning', message: cure }),
  );
  const plan = await shop.planRestore(archive);
  expect(plan.caveats).toEqual(manifest.caveats);
  expect(plan.lines).toContainEqual(cure);
});

it('neither locks a server that must keep serving, nor stops it as a fallback', async () => {
  const shop = await deployShop({ ...DATABASES, backup: { quiesce: { web: 'none' } } });
  const options = { isNested: true, mustKeepServing: true, onDowntime: vi.fn() };
  const refusal = { data: { needsDowntime: true } };
  expect((await shop.backUp(options)).manifest.databases).toHaveLength(1);
  shop.server.endDump.mockReturnValue(1);
  await expect(shop.backUp(options)).rejects.toMatchObject(refusal);
  shop.server.endDump.mockClear();
  shop.server.inspect += 'locks tables\n';
  await expect(shop.backUp(options)).rejects.toMatchObject(refusal);
  expect(shop.server.endDump).not.toHaveBeenCalled();
  expect(options.onDowntime).not.toHaveBeenCalled();
});

const toLockError = (reason: string): string[] => [
  `pg_dump: error: query failed: ERROR:  ${reason}`,
  'pg_dump: detail: Query was: LOCK TABLE "public"."orders" IN ACCESS SHARE MODE',
];

it('backs up the files of a server that has more tables than a dump can lock', async () => {
  const shop = await deployShop(DATABASES);
  shop.server.dumpErrors = toLockError('out of shared memory');
  shop.server.endDump.mockReturnValue(1);
  const { manifest } = await shop.backUp();
  expect(manifest.databases ?? []).toEqual([]);
  expect(manifest.payloads.map(({ name }) => name)).toContain('data');
});

it.each<Partial<BackupOptions>>([
  {},
  { isForClient: true },
  { isForClient: true, isNested: true },
  { isNeighbour: true, isNested: true },
])('does not stop a server whose dump has timed out on a lock, with %j', async (options) => {
  const shop = await deployShop(DATABASES);
  shop.server.dumpErrors = toLockError('canceling statement due to statement timeout');
  shop.server.endDump.mockReturnValue(1);
  const onDowntime = vi.fn();
  await expect(shop.backUp({ ...options, onDowntime })).rejects.toMatchObject({ code: 'DUMP_FAILED' });
  expect(shop.server.endDump).toHaveBeenCalledTimes(2);
  expect(onDowntime).not.toHaveBeenCalled();
  expect(shop.listProblems()).toEqual([]);
});

it.each<Partial<BackupOptions>>([{ isNested: true }, SAFETY])(
  "lets no lock block the update or restore of the server's own stack, with %j",
  async (options) => {
    const shop = await deployShop(DATABASES);
    shop.server.dumpErrors = toLockError('canceling statement due to statement timeout');
    shop.server.endDump.mockReturnValue(1);
    const { manifest } = await shop.backUp(options);
    expect(manifest.payloads.map(({ name }) => name)).toContain('data');
  },
);

it('does not take a dump that a hook has deleted for an emptied volume, but still notices a loss', async () => {
  const shop = await deployShop({ hooks: { pre_backup: [{ job: 'save' }], post_backup: [{ job: 'load' }] } });
  const full = { '': '', file: 'rows' };
  shop.volumes.set('shop_dump', full).set('shop_media', full);
  await shop.backUp();
  shop.volumes.set('shop_dump', {});
  await shop.backUp({ isNested: true });
  expect(shop.countEvents('DataEmptied')).toBe(0);
  shop.volumes.set('shop_dump', full).set('shop_media', {});
  await shop.backUp();
  expect(shop.countEvents('DataEmptied')).toBe(1);
});

it.each(['post_backup', 'post_update', 'post_restore'])(
  'notices a loss before an update in spite of a %s hook',
  async (phase) => {
    const shop = await deployShop({ hooks: { pre_backup: [{ job: 'save' }], [phase]: [{ job: 'load' }] } });
    shop.volumes.set('shop_media', { '': '', file: 'rows' });
    await shop.backUp();
    shop.volumes.set('shop_media', {});
    await shop.backUp({ isNested: true });
    expect(shop.countEvents('DataEmptied')).toBe(1);
  },
);

it('notices the loss of data that only a backup without hooks has seen', async () => {
  const shop = await deployShop({ hooks: { pre_backup: [{ job: 'save' }], post_backup: [{ job: 'load' }] } });
  shop.volumes.set('shop_media', {});
  await shop.backUp();
  shop.volumes.set('shop_media', { '': '', file: 'rows' });
  await shop.backUp({ isNested: true });
  shop.volumes.set('shop_media', {});
  await shop.backUp();
  expect(shop.countEvents('DataEmptied')).toBe(1);
});

describe("a stack's dump jobs", () => {
  it("rebuild the server's excluded volume, and no other", async () => {
    const shop = await deployShop({ backup: JOBS });
    expect(await shop.validate()).toEqual([]);
    const { manifest } = await shop.backUp();
    expect(manifest).toMatchObject({ bootServices: ['db'], restoreJobs: ['load'] });
    expect(listVolumesToCreate(manifest).map(({ key }) => key)).toEqual(['data', 'dump']);
    expect(manifest.payloads[0]?.rebuilt?.paths).toEqual(['']);
    expect(describeLiveData(manifest)).toEqual([]);
  });

  it('are among the jobs whose access to the host is checked', async () => {
    const { sim } = await deployShop({ backup: JOBS });
    const snapshot = await sim.run(sim.ctx.reader.read(sim.deps.store.applied('shop')!.revision));
    const jobs = listContainerJobs({ stack: snapshot.fleet.stacks.get('shop')!, snapshot });
    expect(jobs.map(({ name }) => name)).toEqual(['save', 'load']);
  });

  it.each([
    ['without `quiesce`', { ...JOBS, quiesce: undefined }],
    ['beside the stopped files', { dump: ['save'], volumes: { exclude: ['media'] } }],
  ])('are accepted %s', async (_, settings) => {
    const shop = await deployShop({ backup: settings });
    expect(await shop.validate()).toEqual([]);
    expect((await shop.backUp()).payloads).toBe(2);
  });

  it("are refused if the server's folder holds another service's", async () => {
    const shop = await deployShop({ backup: { ...JOBS, volumes: { exclude: ['./data'] } } }, './data', './data/media');
    expect(await shop.validate()).toMatchObject([{ code: 'SPEC_INVALID' }]);
    await expect(shop.backUp()).rejects.toMatchObject({ code: 'DUMP_FAILED' });
  });

  it("do not hide that a running server's files are read", async () => {
    const { manifest } = await (await deployShop({ backup: { ...JOBS, volumes: undefined } })).backUp();
    expect(manifest.payloads[0]?.live?.services).toEqual(['db']);
  });
});

it.each(
  sweep(
    [
      ['a dump without a replay', { backup: { ...JOBS, restore: undefined } }],
      ['a replay without a dump', { backup: { ...JOBS, dump: undefined } }],
      ['a dump into an excluded volume', { backup: { ...JOBS, volumes: { exclude: ['data', 'dump'] } } }],
      ['excluded paths in place of the volume', { backup: { ...JOBS, volumes: undefined, exclude: { data: ['*'] } } }],
      ['a database on an excluded volume', { ...DATABASES, backup: { volumes: { exclude: ['data'] } } }],
    ],
    everyNth(3),
  ),
)('refuses %s, but still takes a safety archive', async (_, settings) => {
  const shop = await deployShop(settings);
  expect(await shop.validate()).toMatchObject([
    { severity: 'error', code: 'SPEC_INVALID', place: { file: 'shop/stack.yaml' } },
  ]);
  await expect(shop.backUp()).rejects.toMatchObject({ code: 'DUMP_FAILED' });
  expect((await shop.backUp(SAFETY)).manifest.boot.kind).toBe('single');
});

describe('a declared database', () => {
  it('keeps running, and its dump takes the place of its files', async () => {
    const { manifest } = await (await deployShop(DATABASES)).backUp();
    expect(manifest.databases).toMatchObject([{ service: 'db', tables: [{ name: 'shop.public.orders', rows: 2 }] }]);
    expect(manifest.quiesced).toContainEqual({ service: 'db', how: 'none' });
    expect(describeLiveData(manifest)).toEqual([]);
    expect(() => encodeManifest({ ...manifest, databases: [] })).toThrow();
  });

  it.each(
    sweep(
      [
        ['its dump fails twice', { endDump: () => 1 }],
        ['its dump is cut off', { dump: ROWS }],
        ['its dump lacks a table', { dump: `${DUMP_END}\n` }],
        ['its replay fails', { endReplay: async () => 3 }],
        ['its replay loses a row', { replayedRows: 1 }],
        ["a dump would lack the rows of an extension's table", { extensionTables: listQueue(500) }],
        ['there is no room to check its extensions', { extensionTables: listQueue(0), freeBytes: 1024 }],
      ],
      everyNth(3),
    ),
  )('is archived as stopped files while %s, with one notice', async (_, failure) => {
    const shop = await deployShop(DATABASES);
    const healthy = { ...shop.server };
    Object.assign(shop.server, failure);
    for (const options of [{}, SAFETY, {}]) {
      const { manifest } = await shop.backUp(options);
      expect(manifest.databases).toBeUndefined();
      expect(manifest.quiesced).toContainEqual({ service: 'db', how: 'stop' });
    }
    expect(await shop.sim.run(shop.sim.deps.archives!.store.list())).toHaveLength(3);
    expect(shop.countEvents('DumpReplaced')).toBe(1);
    expect(JSON.stringify(shop.sim.deps.store.events({ limit: 100 }))).not.toContain('orders');
    expect(shop.listProblems()).toEqual(['files']);

    Object.assign(shop.server, healthy);
    expect((await shop.backUp()).manifest.databases).toHaveLength(1);
    expect(shop.listProblems()).toEqual([]);
    expect(shop.listProofContainers()).toEqual([]);
  });

  it('keeps running if only one dump fails', async () => {
    const shop = await deployShop(DATABASES);
    shop.server.endDump.mockReturnValueOnce(1);
    expect((await shop.backUp()).manifest.databases).toHaveLength(1);
    expect(shop.listProblems()).toEqual([]);
  });

  it("is archived as files if an extension's table gets rows after the proof, even during the dump", async () => {
    const shop = await deployShop(DATABASES);
    shop.server.extensionTables = listQueue(0);
    expect((await shop.backUp()).manifest.databases).toHaveLength(1);
    shop.server.endDump.mockImplementationOnce(() => {
      shop.server.extensionTables = listQueue(1);
      return 0;
    });
    expect((await shop.backUp()).manifest.databases).toBeUndefined();
    expect(shop.note).toHaveBeenCalledWith(expect.stringContaining('shop.pgmq.orders'));
    expect(shop.server.installExtensions).toHaveBeenCalledTimes(1);
  });

  it('is replayed once for each schema', async () => {
    const shop = await deployShop(DATABASES);
    await shop.backUp();
    shop.server.dump = shop.server.dump.replace('\n2\n', '\n3\n');
    await shop.backUp();
    expect(shop.server.endReplay).toHaveBeenCalledTimes(1);
    shop.server.dump = `CREATE VIEW "public"."one" AS SELECT 1;\n${shop.server.dump}`;
    await shop.backUp(SAFETY);
    expect(shop.server.endReplay).toHaveBeenCalledTimes(2);
  });

  it.each([
    ['before', { freeBytes: 1024 }],
    ['during', { freeBlocks: 1, endReplay: waitForAbort }],
  ])('has an unproven dump for as long as room is lacking %s the replay', async (_, lack) => {
    const shop = await deployShop(DATABASES);
    const roomy = { ...shop.server };
    Object.assign(shop.server, lack);
    await shop.backUp();
    expect((await shop.backUp()).manifest.databases).toHaveLength(1);
    expect(shop.countEvents('DumpUnproven')).toBe(1);
    expect(shop.listProblems()).toEqual(['unproven']);
    expect(shop.listProofContainers()).toEqual([]);

    Object.assign(shop.server, roomy);
    await shop.backUp();
    expect(shop.listProblems()).toEqual([]);
  });

  it('has an unproven dump if its replay would outlast the timeout of a hook action', async () => {
    const shop = await deployShop(DATABASES);
    shop.server.endReplay.mockImplementation(waitForAbort);
    const untilMs = shop.sim.deps.clock.nowMs() + 60_000;
    await shop.backUp({ isNested: true, untilMs });
    expect(shop.sim.deps.clock.nowMs()).toBeLessThan(untilMs);
    expect(shop.listProblems()).toEqual(['unproven']);
  });

  it('keeps the archive of its last replayed dump beyond `keep`', async () => {
    const shop = await deployShop({ ...DATABASES, backup: { keep: { last: 1 } } });
    const archives: string[] = [];
    for (const id of [2, 3, 4]) {
      shop.server.dump = `${ROWS.replace('\n2\n', `\n${id}\n`)}${DUMP_END}\n`;
      archives.push((await shop.backUp()).archive);
    }
    const { sim } = shop;
    const snapshot = await sim.run(sim.ctx.reader.read(sim.deps.store.applied('shop')!.revision));
    const decisions = await sim.run(new ArchiveCatalog(sim.deps).prune(snapshot, 'shop', false));
    expect(decisions.filter(({ isKept }) => !isKept).map(({ id }) => id)).toEqual([archives[1]]);
  });

  it('has neither an archive nor a problem if the backup is cancelled during the replay', async () => {
    const shop = await deployShop(DATABASES);
    const cancel = new AbortController();
    shop.server.endReplay.mockImplementation(async () => {
      cancel.abort(new Fault('CANCELLED', 'the operator gave up'));
      return 137;
    });
    await expect(shop.backUp({ signal: cancel.signal })).rejects.toMatchObject({ code: 'CANCELLED' });
    expect(await shop.sim.run(shop.sim.deps.archives!.store.list())).toEqual([]);
    expect(shop.listProblems()).toEqual([]);
    expect(shop.listProofContainers()).toEqual([]);
  });

  it('is stopped despite `quiesce: none` if it cannot be dumped', async () => {
    const shop = await deployShop({ ...DATABASES, backup: { quiesce: { db: 'none' } } });
    shop.server.inspect = 'obstacle it is a standby\n';
    const { manifest } = await shop.backUp();
    expect(manifest.databases).toBeUndefined();
    expect(manifest.quiesced).toContainEqual({ service: 'db', how: 'stop' });
    expect(shop.note).toHaveBeenCalledWith(expect.stringContaining('it is a standby'));
  });

  it('is archived as files while it is down, and retention sees no loss either way', async () => {
    const shop = await deployShop(DATABASES);
    const dumped = await shop.backUp();
    await shop.stopServer();
    const stopped = await shop.backUp();
    expect(stopped.manifest.payloads[0]).not.toHaveProperty('rebuilt');
    const history = [dumped, stopped, dumped].map(({ manifest }, index) => ({
      ...manifest,
      id: `${index}`,
      madeAtMs: index,
    }));
    expect(findLastBeforeLoss(history).size).toBe(0);
  });

  it("is archived as files if its data directory holds another service's folder", async () => {
    const { manifest } = await (await deployShop(DATABASES, './data', './data/media')).backUp();
    expect(manifest.databases).toBeUndefined();
    expect(manifest.quiesced).toContainEqual({ service: 'db', how: 'stop' });
  });

  it('leaves the archive partial if its host folder is not listed', async () => {
    const { partial, manifest } = await (await deployShop(DATABASES, '/srv/postgres')).backUp();
    expect(partial).toBe(true);
    expect(manifest.databases).toBeUndefined();
  });
});

describe('the restore of a dump', () => {
  it('goes past failed statements only if its request says so', async () => {
    const shop = await deployShop(DATABASES);
    const { archive } = await shop.backUp();
    expect(await shop.planRestore(archive)).not.toHaveProperty('skipsFailed');
    expect(await shop.planRestore(archive, 'skip-failed')).toHaveProperty('skipsFailed', true);
  });

  it('keeps the statements that failed or were skipped out of what is published', async () => {
    const { sim, backUp, planRestore } = await deployShop(DATABASES);
    const record = createRestoreRecord(sim.deps, 'back', await planRestore((await backUp()).archive), []);
    const report = createReplayReport(new RestoreJournal(sim.ctx, record));
    report.onSkipped('db', ['CREATE INDEX by_customer']);
    report.onFailed('other', new Fault('REPLAY_FAILED', 'failed', { data: { output: ['COPY customers'] } }));
    expect(JSON.stringify(listRequestProgress(sim.deps, 'back'))).not.toContain('customer');
    const onHost = listRequestProgress(sim.deps, 'back', { namesTables: true });
    expect(onHost).toContainEqual({ item: 'replay of db', state: 'skipped CREATE INDEX by_customer' });
    expect(onHost).toContainEqual({ item: 'replay of other', state: 'COPY customers' });
  });
});
