// Checks what the status, the history and the list of archives say about the version that a restore has brought back.
import { expect, it, onTestFinished } from 'vitest';
import { listArchivesWithCommits } from '../../../src/app/backups/list.ts';
import { listRuns } from '../../../src/app/stacks/history.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { createRestoredHold } from '../../../src/operations/reconcile/request-holds.ts';
import { readBriefSummary, readSummary } from '../../../src/operations/status/read-summary.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';
import { planned, run } from './restore-fixture.ts';

const declareShop = (script: string): Record<string, string> => ({
  'stacks/shop/compose.yaml': JSON.stringify({
    services: { web: { image: 'windlass-test/busybox:1', command: ['sh', '-c', script], volumes: ['data:/data'] } },
    volumes: { data: {} },
  }),
});

/** The version is deployed and archived at a later commit that is about something else. */
async function deployShop(): Promise<{ world: RestoreWorld; made: string; archive: string }> {
  const world = new RestoreWorld();
  onTestFinished(() => world.dispose());
  const made = world.sim.source.push(declareShop('sleep 99999'));
  world.sim.source.push({ 'README.md': 'The fleet' });
  await world.sim.apply();
  world.data.set('shop_data', 'old data');
  const { archive } = await world.sim.run(backup(world.ctx, 'shop', { signal: never }));
  return { world, made, archive };
}

it('names one commit for an archived version, before and after another is deployed', async () => {
  const { world, made, archive } = await deployShop();
  const { sim } = world;
  expect(await sim.run(listArchivesWithCommits(world.ctx, {}))).toMatchObject([{ commitId: made }]);
  sim.source.push(declareShop('sleep 88888'));
  await sim.apply();
  expect(await sim.run(listArchivesWithCommits(world.ctx, {}))).toMatchObject([{ commitId: made }]);
  expect((await planned(world, { archive })).effects?.version.commitId).toBe(made);
  expect((await windlass(sim, ['history', 'shop'])).out).toMatch(new RegExp(`deploy +${made.slice(0, 7)} +succeeded`));
});

it('calls a restored stack in sync only if git was compared with it', async () => {
  const { world, archive } = await deployShop();
  await run(world, await planned(world, { archive }));
  expect(readBriefSummary(world.sim.deps, 'shop').sync).toBe('unknown');
  expect((await world.sim.run(readSummary(world.ctx, 'shop'))).sync).toBe('synced');
  expect(world.sim.deps.state.request.restores.get('r1')?.items['volume shop_data_g1']).toContain('removed');
});

it('says that the change which waits behind a restore has failed', async () => {
  const { world, archive } = await deployShop();
  const { sim } = world;
  const broken = sim.source.push(declareShop('sleep 1; exit 1'));
  await sim.apply();
  await run(world, await planned(world, { archive }));
  sim.deps.store.putHold('shop', createRestoredHold(archive, sim.clock.nowMs()));
  const { waiting, nextStep, sync } = await sim.run(readSummary(world.ctx, 'shop'));
  expect(sync).toBe('pending');
  expect(waiting).toMatchObject({ commit: { id: broken }, hasFailed: true });
  expect(nextStep?.help).toContain(`commit ${broken.slice(0, 7)}, which has failed before`);
  sim.source.push(declareShop('sleep 88888'));
  await sim.source.fetch();
  expect((await sim.run(readSummary(world.ctx, 'shop'))).waiting?.hasFailed).toBeUndefined();
});

it('names a commit of git, and its time, for a version that git has taken over from a restore', async () => {
  const { world, made, archive } = await deployShop();
  const { sim } = world;
  await run(world, await planned(world, { archive }));
  await sim.run(sim.clock.sleep(600_000));
  await windlass(sim, ['resume', 'shop']);
  // A new `prune` must be recorded, although it changes no container.
  sim.deps.store.putApplied({ ...sim.deps.store.applied('shop')!, prune: false });
  await sim.apply();
  expect(readBriefSummary(sim.deps, 'shop').running?.commitId).toBe(made);
  expect((await sim.run(readSummary(world.ctx, 'shop'))).running?.commit?.id).toBe(made);
  expect((await sim.run(listRuns(world.ctx, { stack: 'shop', limit: 1 })))[0]?.commit?.id).toBe(made);
  expect((await windlass(sim, ['get', 'shop'])).out).toMatch(/^deployed .*, \d+s ago/m);

  sim.source.push(declareShop('sleep 88888'));
  await sim.apply();
  await windlass(sim, ['rollback', 'shop', '--yes']);
  expect((await sim.run(readSummary(world.ctx, 'shop'))).holds[0]?.rollback?.commitId).toBe(made);
});

it('names the archive, and no commit that git lacks, in a rollback to a restored version', async () => {
  const { world, archive } = await deployShop();
  const { sim } = world;
  await run(world, await planned(world, { archive }));
  const { revision } = sim.deps.store.applied('shop')!;
  await windlass(sim, ['resume', 'shop']);
  sim.source.push(declareShop('sleep 88888'));
  await sim.apply();
  for (const command of ['rollback shop --yes', 'plan shop', 'get shop', 'get', 'history shop', 'events shop']) {
    const { out, err } = await windlass(sim, command.split(' '));
    expect(out + err, command).toContain(archive.slice(0, 12));
    expect(out + err, command).not.toContain(revision.slice(0, 7));
  }
  const { holds } = await sim.run(readSummary(world.ctx, 'shop'));
  expect(holds[0]?.rollback).toMatchObject({ to: revision, restored: { archive } });
});
