// Tests what becomes of a backup or a rehearsal that other work has overtaken or cancelled.
import { describe, expect, it, vi } from 'vitest';
import { readArchive } from '../../src/operations/archive/read-archive.ts';
import { backup } from '../../src/operations/backup/backup.ts';
import { OperationContext } from '../../src/operations/context.ts';
import { faultOf } from '../sim/restore-world.ts';
import { everyNth, sweep } from '../sweep.ts';
import { compose, type SlowStep, SlowWorkFleet, stack } from './slow-work-fleet.ts';

const ALWAYS = 'hooks: { post_backup: [{ job: tidy, always: true }] }';
const SCHEDULE = 'backup: { schedule: "*/2 * * * *" }';
const GATE = 'hooks: { pre_update: [{ rehearse: true }] }';

/** Starts a backup in another process than the controller, and returns when it hangs. */
async function startBackup(step: SlowStep, settings = '', { hasController = true } = {}) {
  const fleet = await SlowWorkFleet.deploy(settings);
  if (hasController) await fleet.startController();
  fleet.slowStep = step;
  const result = fleet.start(fleet.commands.backups.create({ stack }, fleet.call));
  await fleet.until(() => fleet.isHanging);
  const [{ id }] = fleet.listRuns('backup');
  const getRun = () => fleet.listRuns('backup').find((run) => run.id === id);
  const finish = async () => {
    fleet.slowStep = null;
    const { archive } = await fleet.sim.run(result);
    return (await readArchive(fleet.sim.deps.archives, archive)).manifest;
  };
  return { fleet, result, getRun, finish };
}

const cancel = (fleet: SlowWorkFleet) =>
  fleet.sim.run(fleet.commands.stacks.cancel({ stack }, { ...fleet.call, user: 'anna' }));

describe('a backup that a rollback cancels', () => {
  it.each(sweep([true, false], everyNth(2)))(
    'runs its `always` actions and is repeated (controller: %s)',
    async (hasController) => {
      const { fleet, getRun, finish } = await startBackup('read', ALWAYS, { hasController });
      const other = fleet.openApp('rollback');
      await fleet.sim.run(other.deployments.rollback({ stack }, fleet.call));
      await fleet.until(() => fleet.runs(1));
      expect(getRun()).toMatchObject({ outcome: 'cancelled', hooks: [{ phase: 'post_backup', outcome: 'succeeded' }] });
      expect((await finish()).revision.commit).toBe(fleet.sim.deps.store.applied(stack).revision);
      expect(fleet.getContainer('db').state).toBe('running');
    },
  );

  it.each(sweep(['manifest', 'putBlob', 'putManifest', 'release'] as const, ['putBlob']))(
    'does not hold up the rollback if the store never answers `%s`',
    async (method) => {
      const fleet = await SlowWorkFleet.deploy(ALWAYS);
      await fleet.startController();
      const store = fleet.world.archives;
      const answer = store[method].bind(store);
      const outage = Promise.withResolvers<void>();
      // Like a network file system whose server is down, the call does not notice the cancellation.
      store[method] = async (...args) => {
        fleet.isHanging = true;
        await outage.promise;
        return answer(...args);
      };
      try {
        const result = fleet.start(fleet.commands.backups.create({ stack }, fleet.call));
        await fleet.until(() => fleet.isHanging);
        fleet.start(fleet.openApp('rollback').deployments.rollback({ stack }, fleet.call));
        expect(await fleet.within(30_000, () => fleet.runs(1))).toBe(true);
        expect(fleet.listRuns('backup').map(({ outcome }) => outcome)).toContain('cancelled');

        outage.resolve();
        const { archive } = await fleet.sim.run(result);
        expect((await store.verify(archive)).wrong).toEqual([]);
        expect(fleet.getContainer('db').state).toBe('running');
      } finally {
        outage.resolve();
      }
    },
  );

  it('is repeated by the controller if it was scheduled', async () => {
    const fleet = await SlowWorkFleet.deploy(SCHEDULE);
    fleet.slowStep = 'copy';
    await fleet.startController();
    await fleet.until(() => fleet.isHanging);
    fleet.sim.world.setHealth('shop-web-1', 'unhealthy');
    await fleet.until(() => fleet.status.reason === 'Unhealthy');
    fleet.release(3);
    await fleet.until(() => fleet.runs(3));
    fleet.slowStep = null;
    expect(await fleet.within(40_000, () => fleet.listRuns('backup')[0].outcome === 'succeeded')).toBe(true);
    expect(fleet.listRuns('backup')[1].outcome).toBe('cancelled');
  });
});

describe('beside a backup', () => {
  it('a heal leaves alone what the backup has stopped', async () => {
    const { fleet, finish } = await startBackup('read');
    fleet.sim.world.crash('shop-web-1');
    await fleet.until(() => fleet.getContainer('web').state === 'running');
    expect(await fleet.within(15_000, () => fleet.getContainer('db').state === 'running')).toBe(false);
    expect((await finish()).payloads[0].live).toBeUndefined();
  });

  it("a heal that is under way ends before a deploy's backup stops the service", async () => {
    const fleet = await SlowWorkFleet.deploy('safeUpdates: when-possible');
    const { sim } = fleet;
    const { engine } = sim.deps;
    const start = engine.start;
    await fleet.startController();
    fleet.slowStep = 'copy';
    fleet.release(3);
    await fleet.until(() => fleet.isHanging);
    let isHealed = false;
    vi.spyOn(engine, 'start').mockImplementationOnce(async (...args) => {
      fleet.slowStep = 'read';
      await sim.clock.sleep(10_000);
      await start(...args);
      isHealed = true;
    });
    sim.world.crash('shop-db-1');
    await fleet.until(() => isHealed);
    expect(await fleet.within(15_000, () => fleet.getContainer('db').state === 'exited')).toBe(true);
  });

  it('a deploy does not change what the archive says about the stack', async () => {
    const { fleet, getRun, finish } = await startBackup('store');
    const before = fleet.sim.deps.store.applied(stack);
    await fleet.until(() => fleet.status.activities[0].isStoring);
    const pushedAtMs = fleet.sim.clock.nowMs();
    fleet.sim.source.push({ 'shop/compose.yaml': compose(3).replace('busybox:1', 'busybox:2') });
    await fleet.until(() => fleet.runs(3));
    const { revision, images, madeAtMs } = await finish();
    expect(revision.commit).toBe(before.revision);
    expect(images.find(({ service }) => service === 'db').imageId).toBe(before.images.db.id);
    expect(madeAtMs).toBeLessThanOrEqual(pushedAtMs);
    expect(getRun().outcome).toBe('succeeded');
  });

  it('a commit goes on as soon as the backup has ended', async () => {
    const { fleet, finish } = await startBackup('read');
    fleet.release(3);
    await fleet.until(() => fleet.status.reason === 'WaitingForBackup');
    await finish();
    expect(await fleet.within(4_000, () => fleet.runs(3))).toBe(true);
  });

  it('a commit is a fix if a service has begun to fail while another is stopped', async () => {
    const { fleet, getRun } = await startBackup('read');
    fleet.sim.world.setHealth('shop-web-1', 'unhealthy');
    fleet.release(3);
    expect(await fleet.within(15_000, () => fleet.runs(3))).toBe(true);
    expect(getRun().outcome).toBe('cancelled');
  });

  it('the retries of a failing deploy wait, so that the stack still gets its backups', async () => {
    const fleet = await SlowWorkFleet.deploy();
    await fleet.startController();
    fleet.sim.source.push({ 'shop/compose.yaml': compose(3).replace('windlass-test/web:1', 'localhost:1/missing') });
    await fleet.until(() => fleet.sim.deps.store.attempt(stack)?.lastFault && !fleet.isLocked);
    const { reason } = fleet.status;
    fleet.slowStep = 'copy';
    fleet.start(fleet.commands.backups.create({ stack }, fleet.call));
    expect(await fleet.within(40_000, () => fleet.listRuns('backup')[0].outcome === 'cancelled')).toBe(false);
    expect(fleet.isHanging).toBe(true);
    expect(fleet.status.reason).toBe(reason);
  });

  it('`apply` says for what it would wait, and since when', async () => {
    const { fleet } = await startBackup('copy', '', { hasController: false });
    fleet.release(3);
    const applying = fleet.openApp('apply').deployments.apply({ stacks: [], prune: false }, fleet.call);
    expect(await fleet.sim.run(faultOf(applying))).toMatchObject({
      code: 'LOCK_HELD',
      message: expect.stringMatching(/a backup .* since 2026-/),
      data: { activity: 'backup' },
    });
  });
});

describe('a deploy that has rehearsed', () => {
  it.each(sweep(['backup', 'job'], ['backup']))(
    'waits for a %s that began meanwhile, and does not rehearse again',
    async (kind) => {
      const fleet = await SlowWorkFleet.deploy(GATE);
      await fleet.startController();
      fleet.slowStep = 'write';
      const commit = fleet.release(3);
      await fleet.until(() => fleet.isHanging);
      expect(fleet.isLocked).toBe(false);
      fleet.slowStep = 'read';
      const { commands, call } = fleet;
      const work =
        kind === 'job' ? commands.jobs.run({ stack, job: 'short' }, call) : commands.backups.create({ stack }, call);
      fleet.start(work);
      await fleet.until(() => fleet.listRuns('rehearsal')[0].outcome === 'succeeded');
      expect(await fleet.within(10_000, () => fleet.runs(3))).toBe(false);
      fleet.slowStep = null;
      await fleet.sim.run(work);
      await fleet.until(() => fleet.runs(3));
      expect(fleet.listRuns('rehearsal').filter(({ revision }) => revision === commit)).toHaveLength(1);
      expect(fleet.listRuns('deploy')[0].outcome).toBe('succeeded');
    },
  );
});

it('heals a stack while another process rehearses its update', async () => {
  const fleet = await SlowWorkFleet.deploy(GATE);
  fleet.slowStep = 'write';
  const commit = fleet.release(3);
  fleet.start(fleet.commands.deployments.apply({ stacks: [], prune: false }, fleet.call));
  await fleet.until(() => fleet.isHanging);
  await fleet.startController('Progressing');
  fleet.sim.world.crash('shop-web-1');
  expect(await fleet.within(15_000, () => fleet.getContainer('web').state === 'running')).toBe(true);
  fleet.slowStep = null;
  await fleet.until(() => fleet.runs(3));
  expect(fleet.listRuns('rehearsal').filter(({ revision }) => revision === commit)).toHaveLength(1);
});

describe('stack cancel', () => {
  it('returns when the backup has cleaned up, and its command fails', async () => {
    const { fleet, result, getRun } = await startBackup('read', ALWAYS);
    expect((await cancel(fleet)).cancelled).toMatchObject([{ kind: 'backup' }]);
    expect(fleet.getContainer('db').state).toBe('running');
    expect(getRun()).toMatchObject({ outcome: 'cancelled', hooks: [{ phase: 'post_backup' }] });
    expect(getRun().message).toContain('anna');
    expect((await fleet.sim.run(faultOf(result))).code).toBe('CANCELLED');
  });

  it('makes a scheduled backup wait for its next time', async () => {
    const fleet = await SlowWorkFleet.deploy(SCHEDULE);
    fleet.slowStep = 'copy';
    await fleet.startController();
    await fleet.until(() => fleet.isHanging);
    await cancel(fleet);
    expect(await fleet.within(60_000, () => fleet.status.activities.length > 0)).toBe(false);
  });

  it('stops a job whose process has exited', async () => {
    const fleet = await SlowWorkFleet.deploy();
    const detached = { ...fleet.call, signal: AbortSignal.abort() };
    await fleet.sim.run(faultOf(fleet.commands.jobs.run({ stack, job: 'report', isServed: true }, detached)));
    expect((await cancel(fleet)).cancelled).toMatchObject([{ kind: 'job', job: 'report' }]);
    expect(fleet.listRuns('job')[0].outcome).toBe('cancelled');
  });

  it('leaves a running migration alone', async () => {
    const fleet = await SlowWorkFleet.deploy('hooks: { pre_update: [{ job: short }] }');
    await fleet.startController();
    fleet.release(3);
    await fleet.until(() => fleet.sim.deps.state.hookJournal.all().length > 0);
    expect((await cancel(fleet)).cancelled).toEqual([]);
    await fleet.until(() => fleet.runs(3));
  });

  it('refuses the safety archive of a restore', async () => {
    const fleet = await SlowWorkFleet.deploy();
    fleet.slowStep = 'read';
    const ctx = new OperationContext(fleet.openProcess('restore'));
    fleet.start(backup(ctx, stack, { signal: fleet.call.signal, purpose: 'safety', isNested: true }));
    await fleet.until(() => fleet.isHanging);
    expect((await faultOf(cancel(fleet))).code).toBe('LOCK_HELD');
  });
});
