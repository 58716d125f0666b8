// Tests partial restores on the simulator: what goes back, what keeps running, and what is refused.
import { expect, it, vi } from 'vitest';
import { readArchive } from '../../../src/operations/archive/read-archive.ts';
import { listRequestDiscards } from '../../../src/operations/requests/request-discards.ts';
import { reviewParts } from '../../../src/operations/restore/partial/review-parts.ts';
import { findLastRestore } from '../../../src/state/last-restore.ts';
import { behaviours } from '../../sim/docker/behaviour.ts';
import { faultOf, never, RestoreWorld } from '../../sim/restore-world.ts';
import { sweep } from '../../sweep.ts';
import {
  COMPOSE,
  deploy,
  deployPrograms,
  deployWithHooks,
  execute,
  HOOK_PHASES,
  observe,
  plan,
  planWork,
  readData,
  restoreOnly,
  STACK,
  TODAY,
  toRequest,
} from './partial-fixture.ts';

const JOB = 'apiVersion: windlass/v1\nkind: Job\nservice: db\nscript: echo hi\n';
const readManifest = async (world: RestoreWorld, id: string) =>
  (await readArchive(world.sim.deps.archives!, id)).manifest;
const review = async (world: RestoreWorld, archive: string, ...only: string[]) =>
  (await world.sim.run(reviewParts(world.ctx, { stack: 'shop', archive }, only, never))).facts;

it('replaces and reads only the chosen data, under the deployed version and its secrets', async () => {
  const stack = `${STACK}backup: { quiesce: { radio: stop } }\nhooks: { post_restore: [{ job: load }] }\n`;
  const { world, archive } = await deployPrograms({ 'stack.yaml': stack, 'load.job.yaml': JOB });
  world.secrets.set('stack/shop PASSWORD', 'rotated');
  await deploy(world, { 'compose.yaml': COMPOSE.replace('one', 'two') });
  const { store, state } = world.sim.deps;
  const { revision, desired } = store.applied('shop')!;
  const [radio, web] = [await observe(world, 'radio'), await observe(world, 'web')];
  const others = (await readManifest(world, archive)).payloads.filter(({ name }) => name !== 'rows');
  const [readBlob, verify] = [vi.spyOn(world.archives, 'readBlob'), vi.spyOn(world.archives, 'verify')];
  expect(await review(world, archive, 'db')).toMatchObject({
    restored: ['rows'],
    staying: ['radio', 'songs', 'uploads'],
    stopped: ['db', 'web'],
    isSameVersion: false,
    skippedHooks: ['post_restore'],
  });
  expect(
    await world.sim.run(listRequestDiscards(world.ctx, toRequest({ archive, only: ['db'] }), never)),
  ).toMatchObject([{ name: 'shop_rows' }]);

  const safety = await restoreOnly(world, archive, ['db']);
  expect(readData(world)).toEqual({ ...TODAY, rows: 'old rows' });
  expect(await observe(world, 'radio')).toEqual(radio);
  expect(await observe(world, 'web')).toMatchObject({ id: web.id, state: 'running', restart: 'always' });
  expect((await observe(world, 'web')).startedAtMs).not.toBe(web.startedAtMs);
  expect(store.applied('shop')).toMatchObject({ revision, desired: { digest: desired.digest } });
  expect(store.holds('shop')).toEqual([]);
  expect(world.secrets.get('stack/shop PASSWORD')).toBe('rotated');
  expect(world.process.callLog).not.toContain('oneShots.start');
  expect(verify.mock.calls.map(([id]) => id)).toEqual([safety]);
  for (const { blob } of others) expect(readBlob.mock.calls.map(([digest]) => digest)).not.toContain(blob.digest);
  expect(state.volume.retained.list()).toMatchObject([{ name: 'shop_rows_before_g1' }]);

  // Neither archive may pass for the stack's last state.
  expect(findLastRestore(state, 'shop')).toBeUndefined();
  expect(state.stack.lastBackups.get('shop')?.archive).toBe(archive);
  expect(await readManifest(world, safety)).toMatchObject({
    only: ['rows'],
    payloads: [{ name: 'rows' }],
  });
  for (const whole of [{}, { kind: 'Clone', target: 'copy' }])
    expect(await plan(world, { archive: safety, ...whole })).toMatchObject({ kind: 'wait', code: 'USAGE' });
  expect(await plan(world, { archive: safety, only: ['uploads'] })).toMatchObject({ kind: 'wait', code: 'NOT_FOUND' });
});

it('resolves volumes and services, and refuses a name that could be either', async () => {
  const { world, archive } = await deployPrograms();
  expect((await review(world, archive, 'shop_rows', 'uploads')).restored).toEqual(['rows', 'uploads']);
  expect((await review(world, archive, 'service:radio')).restored).toEqual(['radio', 'songs']);
  expect(await review(world, archive, 'volume:radio')).toMatchObject({ restored: ['radio'], isSameVersion: true });
  expect((await faultOf(review(world, archive, 'radio'))).code).toBe('USAGE');
  expect((await faultOf(review(world, archive, 'rows', 'uplods'))).code).toBe('NOT_FOUND');
});

it('refuses a part that the switch would leave to the stack that writes it', async () => {
  const { world, archive } = await deployPrograms({
    'compose.yaml': COMPOSE.replace('songs:/songs', 'songs:/songs:ro'),
  });
  world.sim.source.push({
    'stacks/studio/compose.yaml': `services: { mixer: { image: windlass-test/busybox:1, volumes: [songs:/songs] } }
volumes: { songs: { external: true, name: shop_songs } }`,
  });
  await world.sim.apply();
  expect(await plan(world, { archive, only: ['songs'] })).toMatchObject({ kind: 'wait', code: 'USAGE' });
  expect(await plan(world, { archive, only: ['service:radio'] })).toMatchObject({ kind: 'plan' });
});

it('runs a migration again only on the data of another version', async () => {
  const compose = COMPOSE.replace(
    'depends_on: [db]',
    'depends_on: { migrate: { condition: service_completed_successfully } }',
  ).replace(
    '  radio:',
    '  migrate: { image: windlass-test/busybox:1, depends_on: [db], volumes: [uploads:/uploads] }\n  radio:',
  );
  const world = new RestoreWorld();
  world.sim.world.setBehaviour('shop/migrate', behaviours.exit0);
  const { archive } = await deployPrograms({ 'compose.yaml': compose }, world);
  const first = await observe(world, 'migrate');
  await restoreOnly(world, archive, ['db']);
  expect(await observe(world, 'migrate')).toEqual(first);
  await deploy(world, { 'compose.yaml': compose.replace('one', 'two') });
  expect(await review(world, archive, 'db')).toMatchObject({ oneShots: ['migrate'], unarchived: ['uploads'] });
  await restoreOnly(world, archive, ['db'], 'r2');
  const second = await observe(world, 'migrate');
  expect(second.state).toBe('exited');
  expect(second.startedAtMs).toBeGreaterThanOrEqual((await observe(world, 'db')).startedAtMs);
  expect((await observe(world, 'web')).startedAtMs).toBeGreaterThan(second.startedAtMs);
});

it('migrates older data with the hooks, and archives what they can write', async () => {
  const { world, archive, jobs } = await deployWithHooks();
  const request = { stack: 'shop', archive, only: ['db'], hooks: 'run' } as const;
  expect((await world.sim.run(reviewParts(world.ctx, request, request.only, never))).facts).toMatchObject({
    hooks: HOOK_PHASES.map((phase) => ({ phase, actions: ['job work'] })),
    exposed: ['uploads'],
    unarchived: [],
    skippedHooks: [],
  });
  const radio = await observe(world, 'radio');
  await execute(world, await planWork(world, request));
  expect(jobs.map(({ phase }) => phase)).toEqual(HOOK_PHASES);
  expect(jobs[1]?.running).toEqual(['db', 'radio']);
  expect(await observe(world, 'radio')).toEqual(radio);
  expect(readData(world)).toEqual({ ...TODAY, rows: 'old rows', uploads: 'migrated' });

  const safety = world.sim.deps.state.request.restores.get('r1')!.safetyArchive!;
  expect((await readManifest(world, safety)).only).toEqual(['rows', 'uploads']);
  jobs.length = 0;
  await execute(world, await planWork(world, { archive: safety, only: ['rows', 'uploads'], hooks: 'run' }), 'undo');
  expect(jobs.map(({ phase }) => phase)).toEqual(['pre_restore', 'post_restore']);
  expect(readData(world)).toEqual(TODAY);
});

it.each(sweep(['always', 'no'], ['always']))(
  'repairs one program while another with `restart: %s` is broken',
  async (restart) => {
    const { world, archive } = await deployPrograms({
      'compose.yaml': COMPOSE.replace('radio: {', `radio: { restart: "${restart}",`),
    });
    world.sim.world.setBehaviour('shop/radio', behaviours.crashLoop);
    world.sim.world.crash('shop-radio-1');
    await restoreOnly(world, archive, ['db']);
    expect(readData(world)).toEqual({ ...TODAY, rows: 'old rows' });
  },
);

it('waits while a failed deploy has left the stack between two versions', async () => {
  const { world, archive } = await deployPrograms();
  world.sim.world.setBehaviour('shop/web', behaviours.crashLoop);
  world.sim.source.push({ 'stacks/shop/compose.yaml': COMPOSE.replace('one', 'two') });
  await world.sim.apply();
  expect(await plan(world, { archive, only: ['db'] })).toMatchObject({ kind: 'wait' });
});

it('refuses the files of another major version of a database, but not the other data', async () => {
  const { world } = await deployPrograms();
  world.sim.world.addImage('mariadb:11.4');
  await deploy(world, { 'compose.yaml': COMPOSE.replace('windlass-test/busybox:1', '"mariadb:11.4"') });
  const images = [{ service: 'db', reference: 'mariadb:10.11', digest: null, imageId: null }];
  const archive = await world.archive('shop', { volumes: { rows: 'old', uploads: 'old' }, change: { images } });
  expect(await faultOf(review(world, archive, 'db'))).toMatchObject({ code: 'USAGE', data: { from: 10, to: 11 } });
  expect(await plan(world, { archive, only: ['uploads'] })).toMatchObject({ kind: 'plan' });
});

it('rebuilds a volume with the restore jobs, and keeps the live volume that the dump came from', async () => {
  const settings = 'backup: { dump: [job], restore: [job], quiesce: { db: none }, volumes: { exclude: [rows] } }\n';
  const { world, archive } = await deployPrograms({
    'compose.yaml': COMPOSE.replace('rows:/rows', 'rows:/rows, uploads:/dumps'),
    'stack.yaml': STACK + settings,
    'job.job.yaml': JOB,
  });
  world.restart();
  const safety = await restoreOnly(world, archive, ['rows']);
  expect(world.process.callLog).toContain('oneShots.start');
  expect(readData(world)).toMatchObject({ uploads: TODAY.uploads, songs: TODAY.songs });
  expect(readData(world).rows).not.toBe(TODAY.rows);
  await restoreOnly(world, safety, ['rows'], 'undo');
  expect(readData(world)).toEqual(TODAY);

  // Without its job, the archive would leave the volume empty.
  await deploy(world, { 'stack.yaml': STACK });
  world.sim.source.push({ 'stacks/shop/job.job.yaml': null });
  await deploy(world, { 'compose.yaml': COMPOSE });
  expect(await plan(world, { archive, only: ['rows'] })).toMatchObject({ kind: 'wait', code: 'USAGE' });
});

it('brings back a deleted volume of a stack that a whole restore holds, and keeps that hold', async () => {
  const { world, archive } = await deployPrograms();
  await execute(world, await planWork(world, { archive, safety: 'none' }), 'whole');
  const holds = world.sim.deps.store.holds('shop');
  expect(holds).toHaveLength(1);
  world.data.set('shop_rows', 'later rows');
  world.sim.world.remove('shop-web-1');
  await world.payloads().removeVolume('shop_uploads', never);
  await restoreOnly(world, archive, ['web']);
  expect(readData(world)).toMatchObject({ rows: 'later rows', uploads: 'old uploads' });
  expect(world.sim.deps.store.holds('shop')).toEqual(holds);
});
