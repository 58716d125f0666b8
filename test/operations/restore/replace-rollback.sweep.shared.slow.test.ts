// A signed restore takes the place of a rollback whose previous data is gone.
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { doctorChecks } from '../../../src/app/system/doctor/checks.ts';
import { runControllerOnce } from '../../../src/app/system/run-controller.ts';
import { Controller } from '../../../src/controller/controller.ts';
import { Reporter } from '../../../src/controller/reporter.ts';
import { Fault } from '../../../src/core/fault.ts';
import { formatRequestTrigger } from '../../../src/core/request/run-trigger.ts';
import { findBlocker } from '../../../src/operations/guards/find-blocker.ts';
import { RunRecorder } from '../../../src/operations/guards/run-recorder.ts';
import { findRollbackInTheWay } from '../../../src/operations/guards/stuck-rollback.ts';
import { withEndedRollbacks } from '../../../src/operations/requests/ended-rollbacks.ts';
import { restore, resumeRestore } from '../../../src/operations/restore/restore.ts';
import { RESTORE_GRACE_MS, removeExpiredData } from '../../../src/operations/restore/retained-data.ts';
import { listUnfinishedRestores } from '../../../src/state/unfinished-restores.ts';
import { QUIET_CALL } from '../../app/quiet-call.ts';
import { CrashingProcess, crashPoints, faultOf, never, type RestoreWorld } from '../../sim/restore-world.ts';
import { everyNth, sweep } from '../../sweep.ts';
import {
  deployShop,
  expectEnd,
  failDeploy,
  getRecord,
  listUsers,
  plan,
  RUNNING,
  readDeclared,
  readFile,
  resume,
  run,
} from './switch-fixture.ts';

const GOOD = ['good data', 'good conf', 'media', 'thumbs'];
const listUnfinished = (world: RestoreWorld) => listUnfinishedRestores(world.sim.deps).map(({ id }) => id);

/** Deletes the retained volume while the restored stack runs, and then fails the restore. */
async function loseRetainedVolume(world: RestoreWorld, archive: string, id: string, volume: string): Promise<void> {
  const planned = await plan(world, { archive });
  world.process.onMutation = (name) => {
    if (name !== 'store.putApplied' || world.sim.deps.state.request.restores.get(id)?.phase !== 'switched') return;
    world.process.onMutation = () => {};
    world.data.set('shop_data', `order of ${id}`);
    world.sim.world.engine.removeVolume(volume);
    world.data.delete(volume);
    throw new Fault('HOOK_FAILED', 'no');
  };
  await faultOf(run(world, planned, id));
}

async function getStuck(method: 'rename' | 'copy' = 'rename') {
  const { world, archive } = await deployShop(method);
  const good = await world.archive('shop', {
    volumes: { data: 'good data' },
    folders: { 'stacks/shop/conf': 'good conf' },
  });
  await loseRetainedVolume(world, archive, 'r1', 'shop_data_before_g1');
  return { world, archive, good };
}

function expectStuck(world: RestoreWorld): void {
  expect(listUnfinished(world)).toEqual(['r1']);
  expect(listUsers(world).filter((user) => !/ (exited|created) no$/.test(user))).toEqual([]);
  expect(world.sim.deps.state.request.switchLocks.list()).toMatchObject([
    { restore: 'r1', dependents: ['reader'], locations: expect.arrayContaining(['shop_data']) },
  ]);
  expect(world.data.get('shop_data')).toBe('order of r1');
}

function expectReplaced(world: RestoreWorld): void {
  expect(readDeclared(world)).toEqual(GOOD);
  expect(listUnfinished(world)).toEqual([]);
  expect(getRecord(world)?.phase).toBe('failed');
  expect(listUsers(world)).toEqual(RUNNING);
  expect(world.sim.deps.state.request.switchLocks.list()).toEqual([]);
  expect([...world.data.values()]).toContain('order of r1');
}

describe.each(['rename', 'copy'] as const)('on a host whose method is %s', (method) => {
  it('restores another archive, and keeps the data of the stuck rollback', async () => {
    const { world, good } = await getStuck(method);
    expectStuck(world);
    await run(world, await plan(world, { archive: good }), 'r2');
    expectReplaced(world);
    await world.sim.clock.advance(RESTORE_GRACE_MS - 60_000);
    expect(await removeExpiredData(world.ctx, never)).toEqual([]);
    const retained = `${world.sim.dir}/stacks/shop/retained/generation-2/stacks/shop/conf/content`;
    expect(readFile(retained)).toBe('damaged conf');
  });

  it('starts nothing on the incomplete data if that restore fails too', async () => {
    const { world, good } = await getStuck(method);
    const planned = await plan(world, { archive: good });
    failDeploy(world);
    await faultOf(run(world, planned, 'r2'));
    expectStuck(world);
    await run(world, await plan(world, { archive: good }), 'r3');
    expectReplaced(world);
  });
});

it('names the previous data that the rollback had yet to put back, and never removes it', async () => {
  const { world, archive } = await deployShop('rename', { compose: TWO_VOLUMES, isShared: false });
  const both = await world.archive('shop', { volumes: { cache: 'archived cache', data: 'archived data' } });
  world.data.set('shop_cache', 'previous cache');
  await loseRetainedVolume(world, both, 'r1', 'shop_data_before_g1');
  await run(world, await plan(world, { archive }), 'r2');
  expect(world.sim.deps.state.request.restores.get('r2')?.replaces?.remarks?.join()).toContain('shop_cache_before_g1');
  await world.sim.clock.advance(RESTORE_GRACE_MS + 1);
  await removeExpiredData(world.ctx, never);
  expect(world.data.get('shop_cache_before_g1')).toBe('previous cache');
});

const TWO_VOLUMES = `services:
  web:
    image: windlass-test/busybox:1
    volumes: [cache:/cache, data:/data, ./conf:/conf]
volumes: { cache: {}, data: {} }
`;

it('replaces a rollback that had itself replaced one', async () => {
  const { world, archive, good } = await getStuck();
  await loseRetainedVolume(world, archive, 'r2', 'shop_data_before_g2');
  expect(listUnfinished(world)).toEqual(['r2']);
  await run(world, await plan(world, { archive: good }), 'r3');
  expect(readDeclared(world)).toEqual(GOOD);
  expect(listUnfinished(world)).toEqual([]);
  expect(listUsers(world)).toEqual(RUNNING);
});

it('ends by itself once the volume is back', async () => {
  const { world } = await getStuck();
  world.sim.world.engine.addVolume('shop_data_before_g1', {});
  world.data.set('shop_data_before_g1', 'damaged data');
  await faultOf(resume(world));
  expectEnd(world, 'failed', 'order of r1');
});

it.each(['completed', 'replaced by restore r2'])('no longer calls a rollback incomplete once it is %s', async (end) => {
  const { world, good } = await getStuck();
  const { store, clock } = world.sim.deps;
  const request = { id: 'r1', state: 'failed', detail: 'stuck', sinceMs: clock.nowMs() };
  const recorder = new RunRecorder(world.sim.deps, 'shop');
  recorder.start({ operation: 'restore', trigger: formatRequestTrigger('r1'), revision: '', digest: '', changes: [] });
  recorder.finish('failed', request.detail);
  expect(withEndedRollbacks(world.sim.deps, request).detail).toBe('stuck');
  if (end === 'completed') {
    world.sim.world.engine.addVolume('shop_data_before_g1', {});
    world.data.set('shop_data_before_g1', 'damaged data');
    await faultOf(resume(world));
  } else await run(world, await plan(world, { archive: good }), 'r2');
  const { detail } = withEndedRollbacks(world.sim.deps, request);
  expect(detail).toContain(`its rollback has since been ${end}`);
  expect(store.runs({ stack: 'shop', outcome: 'failed' }).map(({ message }) => message)).toContain(detail);
});

it('names the way out, and lets only that request be claimed', async () => {
  const { world, good } = await getStuck();
  const { deps } = world.sim;
  expect(findBlocker(deps, 'deploy', { stack: 'shop' })?.data['cure']).toContain('--safety none');
  expect(() => doctorChecks.locks(world.ctx)).toThrow('shop_data_before_g1');
  const restore = { kind: 'Restore', stack: 'shop', archive: good };
  for (const request of [
    restore,
    { ...restore, safety: 'none', only: ['data'] },
    { kind: 'Clone', stack: 'shop', target: 'copy' },
  ])
    expect(findRollbackInTheWay(deps, request)).toContain('--safety none');
  for (const request of [
    { ...restore, safety: 'none' },
    { ...restore, target: 'copy' },
  ])
    expect(findRollbackInTheWay(deps, request)).toBeNull();
  const withSafety = { ...(await plan(world, { archive: good })), safety: true };
  expect((await faultOf(run(world, withSafety, 'r2'))).code).toBe('PLAN_STALE');
});

it.each([
  ['succeeds', false],
  ['fails', true],
])(
  'survives a crash while a restore that replaces it %s',
  { tags: 'release-too', timeout: 600_000 },
  async (_outcome, isFailing) => {
    async function crashAt(point: number) {
      const { world, good } = await getStuck();
      const planned = await plan(world, { archive: good });
      world.restart(new CrashingProcess(point));
      if (isFailing) failDeploy(world);
      await run(world, planned, 'r2').catch(() => {});
      const { callLog } = world.process;
      world.restart();
      // The controller resumes whatever is unfinished, and the request resumes its own restore.
      for (const id of ['r1', 'r2'].filter((id) => world.sim.deps.state.request.restores.get(id)))
        await world.sim.run(resumeRestore(world.ctx, id, { signal: never, backup: world.backup })).catch(() => {});
      if (world.sim.deps.state.request.restores.get('r2')?.phase === 'done') expectReplaced(world);
      else expectStuck(world);
      return callLog;
    }
    const points = crashPoints(await crashAt(Number.POSITIVE_INFINITY));
    for (const point of sweep(points, everyNth(13))) await crashAt(point);
  },
);

it.each(
  sweep(
    [
      { isReplaced: false, errors: [], expected: [expect.stringContaining('its rollback is incomplete')] },
      { isReplaced: true, errors: [], expected: [] },
      { isReplaced: true, errors: ['cannot remove archives'], expected: ['cannot remove archives'] },
    ],
    everyNth(3),
  ),
)('drops only the error of a replaced rollback from a single pass: %j', async ({ isReplaced, errors, expected }) => {
  const { world, good } = await getStuck();
  const planned = await plan(world, { archive: good });
  const log = vi.spyOn(Reporter.prototype, 'log');
  const { runOnce } = Controller.prototype;
  // The pass ends with the restore and the errors, and reports nothing but the failures that it has recorded.
  vi.spyOn(Controller.prototype, 'runOnce').mockImplementation(async function () {
    await runOnce.call(this);
    if (isReplaced) await restore(world.ctx, planned, { signal: never, backup: world.backup, id: 'r2' });
    for (const message of errors) log.mock.contexts[0].logError('shop', message);
    return [];
  });
  onTestFinished(() => void vi.restoreAllMocks());
  const problems = await world.sim.run(runControllerOnce(world.ctx, { ...QUIET_CALL, stop: never, onItem: () => {} }));
  expect(problems.filter(({ stack }) => stack === 'shop').map(({ message }) => message)).toEqual(expected);
});
