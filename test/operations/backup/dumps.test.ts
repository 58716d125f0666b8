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
import { readArchive } from '../../../src/operations/archive/read-archive.ts';
import { type BackupOptions, backup } from '../../../src/operations/backup/backup.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { listContainerJobs } from '../../../src/operations/mounted-files/stack-mounts.ts';
import type { ContainerEngine } from '../../../src/ports/container-engine.ts';
import { QUIET_CALL } from '../../app/quiet-call.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const image = 'windlass-test/busybox:1';
const DIRECTORY = '/var/lib/postgresql/data';
const JOBS = { dump: ['save'], restore: ['load'], quiesce: { db: 'none' }, volumes: { exclude: ['data', 'media'] } };
const DATABASES = { databases: { db: 'postgres' } };
const ROWS = 'CREATE DATABASE "shop";\nCOPY "public"."orders" ("id") FROM stdin;\n1\n2\n\\.\n';
const ORDERS = Buffer.from('shop.public.orders').toString('hex');
const SAFETY = { purpose: 'safety', isNested: true } as const;

const declare = (kind: string, fields: object): string => stringify({ apiVersion: 'windlass/v1', kind, ...fields });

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
  const server = { inspect: `version 15\ndirectory ${DIRECTORY}\n`, dump: `${ROWS}${DUMP_END}\n`, exitCode: 0 };
  const exec: ContainerEngine['exec'] = async (_, { command: [, , script = ''], stdout }) => {
    const runs = (name: keyof typeof POSTGRES.scripts): boolean => script.includes(POSTGRES.scripts[name]);
    if (runs('dump')) stdout?.write(Buffer.from(server.dump));
    else
      stdout?.write(
        Buffer.from(`${runs('inspect') ? server.inspect : runs('tables') ? `${ORDERS} ${ORDERS} 0\n` : ''}.`),
      );
    return { exitCode: runs('dump') ? server.exitCode : 0, timedOut: false };
  };
  const backend = {
    ...sim.deps.archives!,
    files: { ...archivedFiles, compress: (plain: AsyncIterable<Uint8Array>) => plain },
  };
  const ctx = new OperationContext({ ...sim.deps, engine: { ...sim.deps.engine, exec }, archives: backend });
  const note = vi.fn();
  return {
    sim,
    server,
    note,
    stopServer: () => sim.run(sim.deps.engine.stop(sim.world.container('shop-db-1').id, QUIET_CALL.signal)),
    validate: async () =>
      (await sim.run(new App(sim.deps).stacks.validate({ worktree: false }, QUIET_CALL))).result.diagnostics,
    async backUp(options: Partial<BackupOptions> = {}) {
      const result = await sim.run(backup(ctx, 'shop', { signal: QUIET_CALL.signal, note, ...options }));
      return { ...result, manifest: (await readArchive(backend, result.archive)).manifest };
    },
  };
}

describe("a stack's dump jobs", () => {
  it("rebuild the server's excluded volume, and no other", async () => {
    const shop = await deployShop({ backup: JOBS });
    expect(await shop.validate()).toEqual([]);
    const { manifest } = await shop.backUp();
    expect(manifest).toMatchObject({ version: 7, bootServices: ['db'], restoreJobs: ['load'] });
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

it.each([
  ['a dump without a replay', { backup: { ...JOBS, restore: undefined } }],
  ['a replay without a dump', { backup: { ...JOBS, dump: undefined } }],
  ['a dump into an excluded volume', { backup: { ...JOBS, volumes: { exclude: ['data', 'dump'] } } }],
  ['excluded paths in place of the volume', { backup: { ...JOBS, volumes: undefined, exclude: { data: ['*'] } } }],
  ['a database on an excluded volume', { ...DATABASES, backup: { volumes: { exclude: ['data'] } } }],
])('refuses %s, but still takes a safety archive', async (_, settings) => {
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
    expect(() => encodeManifest({ ...manifest, version: 6 })).toThrow();
    expect(() => encodeManifest({ ...manifest, databases: [] })).toThrow();
  });

  it.each([
    ['fails', { exitCode: 1 }],
    ['is cut off', { dump: ROWS }],
    ['lacks a table', { dump: `${DUMP_END}\n` }],
  ])('fails the backup if its dump %s, while a safety archive takes its stopped files', async (_, failure) => {
    const shop = await deployShop(DATABASES);
    Object.assign(shop.server, failure);
    await expect(shop.backUp()).rejects.toMatchObject({
      code: 'DUMP_FAILED',
      message: expect.not.stringContaining('orders'),
    });
    const { manifest } = await shop.backUp(SAFETY);
    expect(manifest.databases).toBeUndefined();
    expect(manifest.quiesced).toContainEqual({ service: 'db', how: 'stop' });
  });

  it('is stopped despite `quiesce: none` if it cannot be dumped, in an archive that older releases read', async () => {
    const shop = await deployShop({ ...DATABASES, backup: { quiesce: { db: 'none' } } });
    shop.server.inspect = 'obstacle it is a standby\n';
    const { manifest } = await shop.backUp();
    expect(manifest.version).toBe(6);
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
