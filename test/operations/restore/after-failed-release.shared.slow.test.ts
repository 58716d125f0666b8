// The backup of a stack whose release has migrated the data and then crashed. The old migration refuses that data.
import { describe, expect, it } from 'vitest';
import { encodeManifest } from '../../../src/core/archive/manifest.ts';
import { Fault } from '../../../src/core/fault.ts';
import { readArchive, requireArchiveTools } from '../../../src/operations/archive/read-archive.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { drill } from '../../../src/operations/restore/drill/drill.ts';
import { faultOf, never, RestoreWorld } from '../../sim/restore-world.ts';
import { getImage, planned, run, worlds } from './restore-fixture.ts';

async function release({ sim }: RestoreWorld, version: number, webVersion = version): Promise<string> {
  const migrate = { image: `windlass-test/busybox:${version}`, command: ['sh', '-c', 'exit 0'] };
  const depends_on = { migrate: { condition: 'service_completed_successfully' } };
  const web = { image: `windlass-test/web:${webVersion}`, volumes: ['data:/data'], depends_on };
  sim.source.push({
    'stacks/shop/compose.yaml': JSON.stringify({
      services: { migrate, web },
      volumes: { data: {} },
    }),
  });
  await sim.apply();
  await sim.clock.advance(1_000);
  return sim.source.fetch();
}

const fail = ({ sim }: RestoreWorld, image: string) =>
  sim.world.setBehaviour(`windlass-test/${image}`, { kind: 'exit', code: 1, afterMs: 0 });
const readManifest = async ({ ctx }: RestoreWorld, archive: string) =>
  (await readArchive(requireArchiveTools(ctx.deps).archives, archive)).manifest;
const runDrill = ({ sim, ctx }: RestoreWorld) => sim.run(drill(ctx, 'shop', { signal: never }));

async function backUp({ hasFailed }: { readonly hasFailed: boolean }) {
  const world = new RestoreWorld();
  worlds.push(world);
  let revision = await release(world, 1);
  fail(world, 'web:2');
  if (hasFailed) revision = await release(world, 2);
  world.data.set('shop_data', 'orders');
  fail(world, 'busybox:1');
  const { archive } = await world.sim.run(backup(world.ctx, 'shop', { signal: never }));
  await world.sim.clock.advance(1_000);
  return { world, archive, revision };
}

/** Stores the archive again as an earlier release would have written it, a moment later or before any deploy. */
async function removeMark(world: RestoreWorld, archive: string, madeAtMs?: number): Promise<string> {
  const { unfinishedDeploy: _mark, ...manifest } = await readManifest(world, archive);
  const { bytes } = encodeManifest({ ...manifest, version: 6, madeAtMs: madeAtMs ?? manifest.madeAtMs + 1 });
  await world.archives.remove(archive);
  return world.archives.putManifest(bytes, 'signed\n');
}

it('records the unfinished deploy', async () => {
  const { world, archive, revision } = await backUp({ hasFailed: true });
  const manifest = await readManifest(world, archive);
  expect(manifest.unfinishedDeploy).toEqual({ revision, oneShots: ['migrate'] });
});

describe.each(['marked', 'unmarked'])('the %s archive', (kind) => {
  it('is restored past the one-shot, and the plan and the outcome say so', async () => {
    const { world, revision, archive: marked } = await backUp({ hasFailed: true });
    const archive = kind === 'marked' ? marked : await removeMark(world, marked);
    await release(world, 2, 1);
    expect(world.sim.deps.store.attempt('shop')).toBeNull();
    world.data.set('shop_data', 'lost');
    const plan = await planned(world, { archive });
    expect(plan.lines).toContainEqual(expect.stringContaining(`deploy of ${revision.slice(0, 7)}`));
    await run(world, plan);
    expect(getImage(world, 'shop-web-1')).toBe('windlass-test/web:1');
    expect(world.readMount('shop-web-1', '/data')).toBe('orders');
    expect(world.sim.deps.state.request.restores.get('r1')?.items).toHaveProperty(['one-shot migrate']);
  });

  it('passes a drill that names the one-shot', async () => {
    const { world, archive } = await backUp({ hasFailed: true });
    if (kind === 'unmarked') await removeMark(world, archive);
    expect(await runDrill(world)).toMatchObject({
      outcome: 'verified',
      message: expect.stringContaining('one-shot migrate failed'),
    });
  });
});

it('restores an archive that the history says nothing about, but does not call it verified', async () => {
  const { world, archive: marked } = await backUp({ hasFailed: true });
  const archive = await removeMark(world, marked, 1);
  expect((await runDrill(world)).outcome).toBe('partial');
  expect(world.sim.deps.state.archive.drilledAtMs.get(archive)).toBeNull();
  await run(world, await planned(world, { archive, target: 'copy' }));
  expect(world.readMount('copy-web-1', '/data')).toBe('orders');
});

it('does not get past a one-shot if no other version has touched the data', async () => {
  const { world, archive } = await backUp({ hasFailed: false });
  const manifest = await readManifest(world, archive);
  expect(manifest.unfinishedDeploy).toBeUndefined();
  expect(await runDrill(world)).toMatchObject({ outcome: 'inconclusive', code: 'ONE_SHOT_FAILED' });
  expect((await faultOf(run(world, await planned(world, { archive, target: 'copy' })))).code).toBe('ONE_SHOT_FAILED');
});

it('does not take a deploy that has changed nothing for a failed release', async () => {
  const world = new RestoreWorld();
  worlds.push(world);
  await release(world, 1);
  await release(world, 1, 404);
  expect(world.sim.deps.store.attempt('shop')?.lastFault?.code).toMatch(/^IMAGE_/);
  await release(world, 1);
  world.data.set('shop_data', 'orders');
  fail(world, 'busybox:1');
  await world.sim.run(backup(world.ctx, 'shop', { signal: never }));
  expect(await runDrill(world)).toMatchObject({ outcome: 'inconclusive', code: 'ONE_SHOT_FAILED' });
});

it('rolls a failed restore back past the one-shot too', async () => {
  const { world, archive } = await backUp({ hasFailed: true });
  const plan = await planned(world, { archive });
  world.sim.world.failNext('up', new Fault('COMPOSE_FAILED', 'no'), 1);
  expect((await faultOf(run(world, plan))).code).toBe('COMPOSE_FAILED');
  expect(world.sim.deps.state.request.restores.get('r1')?.phase).toBe('failed');
  expect(world.sim.deps.store.applied('shop')?.failedOneShots).toEqual(['migrate']);
  expect(world.sim.world.container('shop-web-1').state).toBe('running');
});
