// Tests on the simulator that an opened backup has the chosen data, disturbs nothing and leaves nothing behind.
import { describe, expect, it } from 'vitest';
import { findArchivesInUse } from '../../../src/operations/archive/archives-in-use.ts';
import { abandonInterruptedDrills, cleanUpInterruptedDrills } from '../../../src/operations/restore/drill/clean-up.ts';
import { type OpenedBackup, type OpenInput, openBackup } from '../../../src/operations/restore/open/open-backup.ts';
import { compose, SlowWorkFleet, stack } from '../../controller/slow-work-fleet.ts';
import { CrashingProcess, faultOf, never, type RestoreWorld } from '../../sim/restore-world.ts';
import { sweep } from '../../sweep.ts';
import { captureState, deployShop, FILES, run } from './drill-fixture.ts';

const HOUR_MS = 3_600_000;
const SETTLE_MS = 10_000;

function start(world: RestoreWorld, input: Partial<OpenInput> = {}) {
  const closing = new AbortController();
  const ready = Promise.withResolvers<OpenedBackup>();
  const ended = openBackup(
    world.ctx,
    { stack: 'api', ports: [], durationMs: HOUR_MS, ...input },
    { signal: closing.signal, trigger: 'cli:anna', note() {}, onOpened: ready.resolve },
  );
  ended.catch(ready.reject);
  const close = () => {
    closing.abort();
    return world.sim.run(ended);
  };
  return { ready: world.sim.run(ready.promise), ended, close };
}

const archiveAgain = async (world: RestoreWorld, name: string, data: string): Promise<string> => {
  await world.sim.clock.advance(1_000);
  return world.archive(name, { volumes: { data }, secrets: { secret: 'another secret' } });
};

describe('an opened backup', () => {
  it('runs the archives of a time beside a drill and a second copy, and restores the state', async () => {
    const { world, archiveIds } = await deployShop();
    const { state, clock, store } = world.sim.deps;
    const atMs = clock.nowMs();
    await archiveAgain(world, 'pg', 'newer pg');
    const newer = await archiveAgain(world, 'api', 'newer api');
    state.archive.pins.put(newer, 'safety archive of the restore r1');
    const before = captureState(world);

    const first = start(world, { atMs });
    expect(await first.ready).toMatchObject({ copy: 'api-open', archive: archiveIds['api'] });
    const second = start(world);
    expect(await second.ready).toMatchObject({ copy: 'api-open2', archive: newer, others: [{ copy: 'pg-open2' }] });
    expect((await run(world)).outcome).toBe('verified');
    expect(world.readMount('api-open-api-1', '/data')).toBe('old api');
    expect(world.readMount('pg-open-pg-1', '/data')).toBe('old pg');
    expect(world.readMount('pg-open2-pg-1', '/data')).toBe('newer pg');
    expect(findArchivesInUse(world.ctx.deps).has(archiveIds['pg']!)).toBe(true);
    expect(state.archive.drilledAtMs.get(archiveIds['api']!)).toBeNull();
    expect(store.events({ stack: 'api' }).filter(({ reason }) => reason === 'BackupOpened')).toHaveLength(2);

    await first.close();
    expect(world.readMount('api-open2-api-1', '/data')).toBe('newer api');
    await second.close();
    expect(captureState(world)).toEqual(before);
  });

  it("takes the provider's archive that is closest to a named one, avoids a name in use and ends by itself", async () => {
    const { world, archiveIds } = await deployShop();
    await archiveAgain(world, 'pg', 'newer pg');
    world.sim.world.engine.addVolume('x', { 'com.docker.compose.project': 'pg-open' });
    world.data.set('x', 'precious');
    const before = captureState(world);
    const { ready, ended } = start(world, { archive: archiveIds['api']!.slice(0, 8), durationMs: 1_000 });
    expect((await ready).others).toMatchObject([{ copy: 'pg-open2', archive: archiveIds['pg'] }]);
    await world.sim.run(ended);
    expect(captureState(world)).toEqual(before);

    expect((await faultOf(start(world, { archive: 'pg' }).ready)).code).toBe('USAGE');
    expect((await faultOf(start(world, { atMs: 0 }).ready)).code).toBe('ARCHIVE_MISSING');
  });

  it.each([
    ['answers', '', true, false],
    ['listens on no port', '', false, true],
    ['has a hook to run', 'post_restore: [{ job: look }], ', true, true],
  ])('waits for the settle time only if it must: a copy that %s', async (_case, hooks, listens, waits) => {
    const app = Object.entries(FILES).map(([path, text]) => [path, text.replace('hooks: { ', `hooks: { ${hooks}`)]);
    const { world } = await deployShop(Object.fromEntries(app));
    const { clock, settings } = world.sim.deps;
    settings.settleMs = SETTLE_MS;
    if (listens) world.sim.world.serve = () => ({ 80: () => 'other' });
    const startedAtMs = clock.nowMs();
    const { ready, close } = start(world);
    const { untilMs, warnings } = await ready;
    expect(warnings).toEqual([]);
    expect(untilMs - HOUR_MS - startedAtMs >= SETTLE_MS).toBe(waits);
    await close();
  });

  it.each(sweep([0.1, 0.3, 0.5, 0.7, 0.8, 0.9, 0.95], [0.7]))(
    'is removed after a crash at %s of its calls',
    async (part) => {
      const { world } = await deployShop();
      const before = captureState(world);
      const openBriefly = (process: CrashingProcess) => {
        world.restart(process);
        const { ready, ended } = start(world, { durationMs: 1_000 });
        return world.sim.run(Promise.allSettled([ready, ended]));
      };
      const counting = new CrashingProcess();
      await openBriefly(counting);
      await openBriefly(new CrashingProcess(Math.round(counting.calls * part), 'after'));
      world.restart();
      abandonInterruptedDrills(world.sim.deps);
      await world.sim.run(cleanUpInterruptedDrills(world.ctx, never));
      expect(captureState(world)).toEqual(before);
    },
  );

  it('outlasts the start of a controller, which passes a gate and runs no job in the copy', async () => {
    const fleet = await SlowWorkFleet.deploy('hooks: { pre_update: [{ rehearse: true }] }');
    const { sim } = fleet;
    let isOpen = false;
    const input = { stack, ports: [], durationMs: HOUR_MS };
    fleet.start(fleet.commands.backups.open(input, { ...fleet.call, onItem: () => (isOpen = true) }));
    await fleet.until(() => isOpen);
    const listCopy = () => sim.world.containersOf('shop-open').map(({ name, state }) => `${name} ${state}`);
    const running = listCopy();
    // The heartbeat of a lease follows the real clock, which falls behind the simulated one.
    const renewLeases = () => {
      const { store } = sim.deps;
      for (const { name, owner } of store.leases())
        if (name.endsWith('/@open')) store.renew(name, owner, HOUR_MS, sim.clock.nowMs());
    };
    const until = (isDone: () => unknown) =>
      fleet.until(() => {
        renewLeases();
        return isDone();
      });
    renewLeases();
    await fleet.startController();
    // A change of labels alone would skip the gate.
    sim.source.push({ 'shop/compose.yaml': compose(9).replace('web:1', 'web:2') });
    await until(() => fleet.runs(9));
    renewLeases();
    sim.clock.jump(Date.UTC(2026, 0, 1, 0, 29, 58));
    await until(() => fleet.listRuns('job').some(({ outcome }) => outcome === 'succeeded'));

    expect(fleet.listRuns('rehearsal')[0]?.outcome).toBe('succeeded');
    expect(running).toHaveLength(2);
    expect(listCopy()).toEqual(running);
    const runs = sim.deps.store.runs({ stack: 'shop-open', withJobs: true });
    expect(runs.filter(({ operation }) => operation === 'job')).toEqual([]);
    expect((await fleet.commands.stacks.list()).map(({ name }) => name)).not.toContain('shop-open');
  });
});
