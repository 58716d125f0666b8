// Which of the images that Windlass built are removed, and which are used again.
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { acceptArchiveStore } from '../../../src/app/backups/accept.ts';
import { applyPlan } from '../../../src/app/deployments/apply-plan.ts';
import { findDeployedRevision } from '../../../src/app/deployments/commit-ids.ts';
import { createPlan } from '../../../src/app/deployments/plan.ts';
import { Fault } from '../../../src/core/fault.ts';
import { isKeepTag, toKeepTag } from '../../../src/core/images/keep-tags.ts';
import { ArchiveCatalog } from '../../../src/operations/archive/catalog.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { removeUnusedImages } from '../../../src/operations/deploy/collect-images.ts';
import { drill } from '../../../src/operations/restore/drill/drill.ts';
import { planRestore } from '../../../src/operations/restore/plan/plan-restore.ts';
import { restore } from '../../../src/operations/restore/restore.ts';
import { readCurrentFleet } from '../../../src/operations/source/current-fleet.ts';
import { recordRollback } from '../../app/record-rollback.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';

let world: RestoreWorld;
beforeEach(() => {
  world = new RestoreWorld();
});
afterEach(() => world.dispose());

const isPresent = (id: string): boolean => world.sim.world.engine.images.has(id);
const readRunningImage = (): string => world.sim.world.containersOf('shop')[0]?.spec.imageId ?? '';

async function apply(): Promise<string> {
  const { sim, ctx } = world;
  const { failures } = await sim.run(applyPlan(ctx, await createPlan(ctx), { trigger: 'test', prune: false }));
  expect([...failures]).toEqual([]);
  return readRunningImage();
}

function build(version: number, more = ''): Promise<string> {
  world.sim.source.push({
    'stacks/shop/compose.yaml': `services:\n  web: { build: ., restart: always${more} }\n`,
    'stacks/shop/Dockerfile': `FROM windlass-test/web:1\nLABEL version=${version}\n`,
  });
  return apply();
}

it('keeps the deployed and the previous build, and images that only inherited the labels', async () => {
  const { engine } = world.sim.world;
  const first = await build(1);
  engine.addImage({ ...engine.images.get(first)!, id: 'sha256:child' }, null);
  const later = [await build(2), await build(3), await build(4)];
  expect([first, ...later, 'sha256:child'].map(isPresent)).toEqual([false, false, true, true, true]);
});

it('removes an old build with its own tag, but not one that was given another', async () => {
  const { engine } = world.sim.world;
  const ids = [await build(1, ', image: "shop:1"'), await build(2, ', image: "shop:2"')];
  engine.addImage(engine.images.get(ids[1]!)!, 'keep:me');
  for (const version of [3, 4]) await build(version, `, image: "shop:${version}"`);
  expect(ids.map(isPresent)).toEqual([false, true]);
});

const collect = (): Promise<void> => world.sim.run(removeUnusedImages(world.ctx, never, () => {}));
const backUp = async (): Promise<string> => (await world.sim.run(backup(world.ctx, 'shop', { signal: never }))).archive;
const listTags = (id: string): string[] =>
  [...world.sim.world.engine.tags].flatMap(([tag, to]) => (to === id ? tag : []));

async function removeArchive(id: string): Promise<void> {
  await world.sim.run(new ArchiveCatalog(world.ctx.deps).removeArchive((await readCurrentFleet(world.ctx))!, id, true));
  await collect();
}

describe.each(['classic', 'containerd'])('in the %s store, an archived build', (store) => {
  let first: string;
  let archive: string;
  beforeEach(async () => {
    world.sim.world.hasContainerdStore = store === 'containerd';
    first = await build(1);
    archive = await backUp();
  });

  it('stays until the archive is removed, also if an earlier release deployed it', async () => {
    for (const tag of listTags(first).filter(isKeepTag)) world.sim.world.untag(tag);
    for (const version of [2, 3]) await build(version);
    expect(listTags(first)).toHaveLength(1);
    await removeArchive(archive);
    expect(isPresent(first)).toBe(false);
  });

  it('is replaced by a new build in a drill once it is gone', async () => {
    await build(2);
    const runDrill = () => world.sim.run(drill(world.ctx, 'shop', { signal: never }));
    expect((await runDrill()).message).not.toContain('new build');
    await world.sim.run(world.ctx.deps.engine.removeImage(first, never));
    const before = [...world.sim.world.engine.images.keys()];
    expect(await runDrill()).toMatchObject({ outcome: 'verified', message: expect.stringContaining('new build') });
    expect([...world.sim.world.engine.images.keys()]).toEqual(before);
  });
});

describe('an archive in trouble', () => {
  const hide = () => vi.spyOn(world.ctx.deps.archives!.store, 'list').mockResolvedValue([]);
  const failReads = (code: Fault['code']) => () =>
    vi.spyOn(world.ctx.deps.archives!.store, 'manifest').mockRejectedValue(new Fault(code, 'trouble'));

  it.each([
    ['is not listed', hide],
    ['reads wrong', failReads('ARCHIVE_DAMAGED')],
    ['is listed but missing', failReads('ARCHIVE_MISSING')],
    ['cannot be reached', failReads('ARCHIVE_FAILED')],
  ])('holds back all images while it %s and was never read', async (_what, begin) => {
    const first = await build(1);
    await backUp();
    const trouble = begin();
    const second = await build(2);
    for (const version of [3, 4]) await build(version);
    expect(isPresent(second)).toBe(true);
    trouble.mockRestore();
    await collect();
    expect(isPresent(first)).toBe(true);
    expect(isPresent(second)).toBe(false);
  });

  it.each([[[]], [[2, 3]]])(
    'keeps its image until it is given up, if it vanished after builds %j',
    async (versions) => {
      const first = await build(1);
      const archive = await backUp();
      for (const version of versions) await build(version);
      hide();
      for (const version of [4, 5]) await build(version);
      await world.sim.clock.advance(30 * 24 * 3600_000);
      await build(6);
      await collect();
      expect(isPresent(first)).toBe(true);
      expect((await acceptArchiveStore(world.ctx, {})).givenUp).toEqual([archive]);
      await collect();
      expect(isPresent(first)).toBe(false);
    },
  );
});

it.each([
  ['keeps', { last: 5 }],
  ['releases', undefined],
])('%s the build of an archive that only a replica with the retention %j has', async (verb, keep) => {
  const { archives, state } = world.ctx.deps;
  const first = await build(1);
  const archive = await backUp();
  for (const version of [2, 3]) await build(version);
  Object.assign(archives!, { replicas: [{ name: 'far', keep, store: archives!.store }] });
  state.archive.replicaEntries.put(`far/${archive}`, (await archives!.store.list())[0]!);
  await removeArchive(archive);
  await build(4);
  expect(isPresent(first)).toBe(verb === 'keeps');
});

it("keeps a rollback's target that is older than the previous deploy, whatever the run history holds", async () => {
  const first = await build(1);
  const { revision } = world.ctx.deps.store.applied('shop')!;
  const archive = await backUp();
  for (const version of [2, 3]) await build(version);
  await recordRollback(world.ctx, 'shop', undefined);
  await apply();
  vi.spyOn(world.ctx.deps.store, 'runs').mockReturnValue([]);
  await removeArchive(archive);
  expect(isPresent(first)).toBe(true);
  expect(await findDeployedRevision(world.ctx, 'shop', revision.slice(0, 12))).toBe(revision);
});

it('releases a restored archive and its build once no rollback or consumer needs them', async () => {
  const { sim, ctx } = world;
  const first = await build(1);
  const archive = await backUp();
  await build(2);
  const planned = await sim.run(planRestore(ctx, { stack: 'shop', archive, safety: 'none' }, never));
  if (planned.kind === 'wait') throw new Error(planned.why);
  await sim.run(restore(ctx, planned.plan, { signal: never, backup: world.backup }));
  expect(await build(3)).not.toBe(first);
  await expect(removeArchive(archive)).rejects.toMatchObject({ code: 'ARCHIVE_IN_USE' });
  // The commit of a restored consumer names its provider's files in this way.
  const { syntheticCommits } = ctx.deps.state.archive;
  const files = planned.plan.made.files.map(({ path, mode, oid }) => ({ path, mode, oid }));
  syntheticCommits.put('c', { ...planned.plan.made, stack: 'consumer', archive: 'another', files });
  await build(4);
  await expect(removeArchive(archive)).rejects.toMatchObject({ code: 'ARCHIVE_IN_USE' });
  syntheticCommits.delete('c');
  await collect();
  await removeArchive(archive);
  expect(isPresent(first)).toBe(false);
});

it('leaves a build that another controller keeps', async () => {
  const { engine } = world.sim.world;
  const first = await build(1);
  const foreign = toKeepTag('another salt', first);
  engine.addImage(engine.images.get(first)!, foreign);
  for (const version of [2, 3]) await build(version);
  expect(listTags(first)).toEqual([foreign]);
});

it('rolls back to the previous build without moving the tag back', async () => {
  const [first, second] = [await build(1), await build(2)];
  await recordRollback(world.ctx, 'shop', undefined);
  expect([await apply(), world.sim.world.engine.imageId('shop-web')]).toEqual([first, second]);
  expect((await createPlan(world.ctx)).work).toEqual([]);
});

it('builds again only when a new container needs an image that the engine deleted under a running one', async () => {
  const { engine } = world.sim.world;
  const first = await build(1, ', scale: 2');
  world.sim.world.moveTag('shop-web', 'another revision');
  engine.images.delete(first);
  expect((await createPlan(world.ctx)).work).toEqual([]);
  world.sim.world.remove('shop-web-2');
  await apply();
  expect(world.sim.world.containersOf('shop').map(({ spec }) => spec.imageId)).toEqual([first, first]);
});

it('builds a pruned image again to heal its service', async () => {
  const { engine } = world.sim.world;
  const first = await build(1);
  for (const container of world.sim.world.containersOf('shop')) engine.remove(container);
  engine.untag('shop-web');
  engine.images.delete(first);
  await world.sim.apply();
  expect(isPresent(readRunningImage())).toBe(true);
});
