// Tests on the simulator that drills never affect live stacks and leave nothing behind.
import { describe, expect, it, vi } from 'vitest';
import { scheduleDrills } from '../../../src/controller/schedules/drills.ts';
import { Fault } from '../../../src/core/fault.ts';
import { formatLogEntry } from '../../../src/core/status/log-entry.ts';
import { ArchiveCatalog } from '../../../src/operations/archive/catalog.ts';
import { abandonInterruptedDrills, cleanUpInterruptedDrills } from '../../../src/operations/restore/drill/clean-up.ts';
import { drill } from '../../../src/operations/restore/drill/drill.ts';
import { getDrillStatus } from '../../../src/operations/restore/drill/drill-schedule.ts';
import { resumeRestore } from '../../../src/operations/restore/restore.ts';
import { createScheduleScope, runDueWork } from '../../controller/due-work.ts';
import { faultOf, never } from '../../sim/restore-world.ts';
import { captureState, deployShop, FILES, JOB, run } from './drill-fixture.ts';

describe('a drill', () => {
  it('restores a stack and its provider in isolation, runs the test hooks and cleans up', async () => {
    const { world, archiveIds } = await deployShop();
    const before = captureState(world);
    const during: string[] = [];
    const done = await run(world, (line) => {
      if (line !== 'running the test hooks') return;
      for (const { id, spec } of world.sim.world.engine.containers.values()) {
        if (!/-drill/.test(spec.name)) continue;
        during.push(spec.name, world.readMount(spec.name, '/data'));
        expect([id, spec.ports ?? []]).toEqual([id, []]);
      }
      expect(world.sim.deps.state.archive.activeDrills.list()[0]?.archives).toEqual([
        archiveIds['pg'],
        archiveIds['api'],
      ]);
    });
    expect(during.sort()).toEqual(['api-drill-api-1', 'old api', 'old pg', 'pg-drill-pg-1'].sort());
    expect(done).toMatchObject({ archive: archiveIds['api'], outcome: 'verified' });
    expect(captureState(world)).toEqual(before);
    const [last] = world.sim.deps.store.runs({ stack: 'api', limit: 1 });
    expect(last).toMatchObject({ operation: 'drill', outcome: 'succeeded', hooks: [{ phase: 'test' }] });
    // Only the tested stack's archive counts as verified.
    expect(world.sim.deps.state.archive.drilledAtMs.get(archiveIds['api']!)).toBe(done.atMs);
    expect(world.sim.deps.state.archive.drilledAtMs.get(archiveIds['pg']!)).toBeNull();
    expect(getDrillStatus(world.ctx, 'api')?.verified).toEqual({ archive: archiveIds['api'], atMs: done.atMs });
  });

  it('says first that the archive holds no data', async () => {
    const { world } = await deployShop({
      ...FILES,
      'proxy/compose.yaml': 'services: { web: { image: "windlass-test/busybox:1" } }',
    });
    await world.archive('proxy', { volumes: {} });
    expect(await world.sim.run(drill(world.ctx, 'proxy', { signal: never }))).toMatchObject({
      outcome: 'verified',
      message: expect.stringMatching(/^the archive holds no data/),
    });
  });

  it('removes no live data if the engine lists no containers during the cleanup', async () => {
    const { world } = await deployShop();
    const before = captureState(world);
    const { engine, state } = world.sim.deps;
    const left = { id: '0', stack: 'api', startedAtMs: 0, archives: [], names: ['api-drill'], pinsBefore: {} };
    state.archive.activeDrills.put(left.id, left);
    const observe = engine.observe.bind(engine);
    const spy = vi
      .spyOn(engine, 'observe')
      .mockImplementation(async (...args) => ({ ...(await observe(...args)), containers: [] }));
    expect(await world.sim.run(cleanUpInterruptedDrills(world.ctx, never))).toEqual(['api']);
    expect(spy).toHaveBeenCalled();
    expect(captureState(world)).toEqual(before);
  });

  it('is not blocked by the copy of another stack that cannot be removed', async () => {
    const { world } = await deployShop();
    const { files, state } = world.sim.deps;
    const stuck = { id: '0', stack: 'blog', startedAtMs: 0, archives: [], names: ['blog-drill'], pinsBefore: {} };
    state.archive.activeDrills.put(stuck.id, stuck);
    const removeFolder = files.removeFolder.bind(files);
    vi.spyOn(files, 'removeFolder').mockImplementation((path) =>
      path.endsWith('/blog-drill') ? Promise.reject(new Fault('FILES_FAILED', 'busy')) : removeFolder(path),
    );
    expect((await run(world)).outcome).toBe('verified');
    expect(state.archive.activeDrills.list()).toEqual([stuck]);
  });

  it('records the failure and cleans up if the test hooks fail', async () => {
    const { world, archiveIds } = await deployShop({
      ...FILES,
      'apps/api/look.job.yaml': JOB.replace('echo hi', '"echo no; exit 3"'),
    });
    const before = captureState(world);
    const fault = await faultOf(run(world));
    expect(fault.code).toBe('HOOK_FAILED');
    expect(captureState(world)).toEqual(before);
    expect(world.sim.deps.state.stack.lastDrills.get('api')).toMatchObject({
      archive: archiveIds['api'],
      outcome: 'failed',
      code: 'HOOK_FAILED',
    });
    expect(world.sim.deps.state.archive.drilledAtMs.get(archiveIds['api']!)).toBeNull();
    const { events } = { events: world.sim.deps.store.events({ stack: 'api' }) };
    expect(events.at(-1)).toMatchObject({ level: 'error', reason: 'DrillFailed' });
  });

  it('fails if a provider has no archive, instead of using the live provider', async () => {
    const { world } = await deployShop(FILES, ['api']);
    const before = captureState(world);
    const fault = await faultOf(run(world));
    expect([fault.code, fault.message]).toEqual(['ARCHIVE_MISSING', expect.stringMatching(/`db`.*stack pg/)]);
    expect(captureState(world)).toEqual(before);
  });

  it('fails if the archive lacks a secret, even if the live vault has it', async () => {
    const { world } = await deployShop(FILES, ['pg']);
    await world.archive('api', { volumes: { data: 'old api' } });
    const before = captureState(world);
    const fault = await faultOf(run(world));
    expect([fault.code, fault.message]).toEqual(['VAULT_SECRET_MISSING', expect.stringMatching(/stack api-drill/)]);
    expect(captureState(world)).toEqual(before);
  });

  it('fails if a temporary name is already in use', async () => {
    const { world } = await deployShop();
    world.sim.world.engine.addVolume('x', { 'com.docker.compose.project': 'pg-drill' });
    world.data.set('x', 'precious');
    const before = captureState(world);
    const fault = await faultOf(run(world));
    expect([fault.code, fault.message]).toEqual(['USAGE', expect.stringMatching(/pg-drill.*volume x/)]);
    expect(captureState(world)).toEqual(before);
  });

  it('protects its archives and the last verified archive from pruning', async () => {
    const { world, archiveIds } = await deployShop();
    const kept = async () => {
      const snapshot = await world.ctx.reader.read(await world.sim.source.fetch());
      const verdicts = await new ArchiveCatalog(world.ctx.deps).prune(snapshot, 'api', false);
      return Object.fromEntries(verdicts.map(({ id, isKept, why }) => [id, isKept ? why : null]));
    };
    await run(world);
    await world.sim.clock.advance(1_000);
    const newer = await world.archive('api', { volumes: { data: 'newer api' }, secrets: { secret: 'x' } });
    await world.sim.clock.advance(1_000);
    const newest = await world.archive('api', { volumes: { data: 'newest api' }, secrets: { secret: 'x' } });
    expect(await kept()).toEqual({
      [newest]: expect.arrayContaining(['the newest']),
      [newer]: null,
      [archiveIds['api']!]: [expect.stringContaining('passed a drill')],
    });
    world.sim.deps.store.putValue('drilling/1', {
      id: '1',
      stack: 'api',
      archives: [newer],
      names: [],
      pinsBefore: {},
    });
    expect((await kept())[newer]).toEqual([expect.stringContaining('drill of api')]);
  });
});

describe('an interrupted drill', () => {
  it('is not confused with a running drill when a controller starts', async () => {
    const { world } = await deployShop();
    const swept: unknown[] = [];
    const done = await run(world, (line) => {
      if (line !== 'running the test hooks') return;
      abandonInterruptedDrills(world.sim.deps);
      swept.push(cleanUpInterruptedDrills(world.ctx, never));
    });
    expect([done.outcome, await Promise.all(swept)]).toEqual(['verified', [[]]]);
  });

  it('that was cancelled cleans up and records no failure', async () => {
    const { world } = await deployShop();
    const before = captureState(world);
    const stop = new AbortController();
    const work = drill(world.ctx, 'api', {
      signal: stop.signal,
      note: (line) => {
        if (/written and verified/.test(line)) stop.abort(new Fault('CANCELLED', 'the controller stops'));
      },
    });
    expect((await faultOf(world.sim.run(work))).code).toBe('CANCELLED');
    expect(captureState(world)).toEqual(before);
    expect(world.sim.deps.state.stack.lastDrills.get('api')).toBeNull();
  });
});

describe('a schedule of drills', () => {
  it('runs when due, retries failures and waits for the first backup', async () => {
    const { world } = await deployShop();
    const log: string[] = [];
    const snapshot = await world.ctx.reader.read(await world.sim.source.fetch());
    const scope = createScheduleScope(world.ctx, snapshot, { log: (entry) => void log.push(formatLogEntry(entry)) });
    const tick = () => world.sim.run(runDueWork(scope, scheduleDrills(scope)));
    const drills = () =>
      world.sim.deps.store.runs({ stack: 'api', limit: 50 }).filter((record) => record.operation === 'drill').length;
    const day = 86_400_000;
    await tick();
    await world.sim.clock.advance(day);
    await tick();
    expect(drills()).toBe(0);
    world.sim.deps.store.putValue('last-backup/api', {
      archive: '',
      sizeBytes: 0,
      payloads: 1,
      atMs: 1,
      durationMs: 1,
    });
    await tick();
    await tick();
    expect([drills(), log.at(-1)]).toEqual([1, expect.stringMatching(/^api: Drilled: archive/)]);
    world.sim.world.failNext('up', new Fault('COMPOSE_FAILED', 'no'), 1);
    await world.sim.clock.advance(day);
    await tick();
    await tick();
    expect([drills(), log.at(-1)]).toEqual([2, expect.stringMatching(/^error api: DrillFailed/)]);
    await world.sim.clock.advance(2 * 60_000);
    await tick();
    expect([drills(), log.at(-1)]).toEqual([3, expect.stringMatching(/^api: Drilled/)]);
  });

  it('reports an unknown drill restore as not found', async () => {
    const { world } = await deployShop();
    await expect(resumeRestore(world.ctx, 'drill/1-0', { signal: never, backup: world.backup })).rejects.toMatchObject({
      code: 'NOT_FOUND',
    });
  });
});
