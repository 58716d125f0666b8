// Tests which services a backup disturbs and how they come back, on the simulator.

import { afterEach, describe, expect, it } from 'vitest';
import { listStacks } from '../../../src/app/stacks/status.ts';
import { Fault } from '../../../src/core/fault.ts';
import { ArchiveCatalog } from '../../../src/operations/archive/catalog.ts';
import { readArchive } from '../../../src/operations/archive/read-archive.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { isBackupDue } from '../../../src/operations/backup/backup-schedule.ts';
import { listMountCoverage } from '../../../src/operations/backup/capture/plan-capture.ts';
import { hasUnfinishedWork } from '../../../src/operations/guards/unsettled-states.ts';
import { quiesceStack, unquiesceStack } from '../../../src/operations/lifecycle/quiesce.ts';
import { resumeInterruptedWork } from '../../../src/operations/lifecycle/resume-interrupted.ts';
import { listQuiescedStacks } from '../../../src/state/stops.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const IMAGE = 'image: windlass-test/busybox:1';
const WRITER = `${IMAGE}, volumes: ["data:/data"]`;
const ORDERED = `
  db: { ${WRITER}, healthcheck: { test: "true" } }
  app: { ${WRITER}, depends_on: { db: { condition: service_healthy } } }
  mail: { ${WRITER} }`;
const { signal } = new AbortController();

let sim: SimEnvironment;
let archives: SimArchives;
afterEach(() => sim.dispose());

async function deploy(services: string, files: Readonly<Record<string, string>> = {}): Promise<void> {
  sim = new SimEnvironment();
  archives = new SimArchives(sim);
  archives.volumes.set('shop_data', { rows: 'one' });
  sim.world.setBehaviour('shop/migrate', { kind: 'exit', code: 0, afterMs: 100 });
  sim.source.push({ 'stacks/shop/compose.yaml': `services:${services}\nvolumes: { data: {} }\n`, ...files });
  expect([...((await sim.apply())?.failures.values() ?? [])].map(String)).toEqual([]);
  sim.world.clearCalls();
}

const withSettings = (backup: string) => ({
  'stacks/shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\nbackup: ${backup}\n`,
});
const backUp = (isNested = false) => sim.run(backup(sim.ctx, 'shop', { signal, isNested }));
const listCalls = (): readonly string[] =>
  sim.world.mutatingCalls().map(({ method, target }) => {
    const container = sim.world.engine.containers.get(target);
    return container ? `${method} ${container.name.split('-')[1]}` : method;
  });

/** Records the health of the database whenever the app starts. */
function watchAppStarts(): readonly string[] {
  const seen: string[] = [];
  const { engine } = sim.deps;
  const start = engine.start.bind(engine);
  engine.start = (id, signal) => {
    if (sim.world.container(id).name === 'shop-app-1') seen.push(sim.world.container('shop-db-1').health);
    return start(id, signal);
  };
  return seen;
}

describe('the stop for a backup', () => {
  /** Makes each stop take ten seconds, and returns the second in which each one began. */
  async function timeStops(): Promise<Record<string, number>> {
    const { engine, clock } = sim.deps;
    const began = new Map<string, number>();
    const stop = engine.stop.bind(engine);
    engine.stop = async (id, signal) => {
      began.set(sim.world.container(id).name.split('-')[1]!, clock.nowMs());
      await clock.sleep(10_000, signal);
      return stop(id, signal);
    };
    await backUp();
    const firstMs = Math.min(...began.values());
    return Object.fromEntries([...began].map(([name, atMs]) => [name, Math.round((atMs - firstMs) / 1000)]));
  }

  it('ends independent services together, and a dependency after its dependents', async () => {
    await deploy(ORDERED);
    expect(await timeStops()).toEqual({ mail: 0, app: 0, db: 10 });
  });

  it('keeps the order of a dependency through a service that keeps running', async () => {
    await deploy(`
  db: { ${WRITER} }
  api: { ${IMAGE}, depends_on: [db] }
  app: { ${WRITER}, depends_on: [api] }`);
    expect(await timeStops()).toEqual({ app: 0, db: 10 });
  });
});

describe('the restart after a backup', () => {
  it('does not keep a service down while another one waits for its own dependency', async () => {
    await deploy(`
  slow: { ${WRITER}, healthcheck: { test: "true" } }
  report: { ${WRITER}, depends_on: { slow: { condition: service_healthy } } }
  db: { ${WRITER}, healthcheck: { test: "true" } }
  app: { ${WRITER}, depends_on: { db: { condition: service_healthy } } }`);
    sim.world.setBehaviour('shop/slow', { kind: 'serve', readyMs: 30_000 });
    await backUp();
    expect(listCalls().slice(-2)).toEqual(['start app', 'start report']);
  });

  it('waits for a healthy dependency, but not with services that do not need it', async () => {
    await deploy(ORDERED);
    const seen = watchAppStarts();
    await backUp();
    expect(listCalls().slice(3)).toEqual(['start db', 'start mail', 'start app']);
    expect(seen).toEqual(['healthy']);
  });

  it('keeps that order after a crash', async () => {
    await deploy(ORDERED);
    const modes = new Map(['db', 'app'].map((service) => [service, 'stop' as const]));
    await sim.run(quiesceStack(sim.ctx, 'shop', modes, { signal }));
    sim.crash();
    const seen = watchAppStarts();
    await sim.run(unquiesceStack(sim.ctx, 'shop', { signal }));
    expect([seen, listQuiescedStacks(sim.ctx.deps)]).toEqual([['healthy'], []]);
  });

  it('restarts the services that joined a stopped one, also in other stacks', async () => {
    await deploy(
      `
  vpn: { ${WRITER} }
  client: { ${IMAGE}, network_mode: "service:vpn" }
  probe: { ${IMAGE}, pid: "service:client" }`,
    );
    sim.source.push({
      'stacks/blog/compose.yaml': `services: { guest: { ${IMAGE}, network_mode: "container:shop-vpn-1" } }`,
    });
    await sim.apply();
    sim.world.clearCalls();
    await backUp();
    expect(listCalls()).toEqual(
      ['vpn', 'client', 'probe', 'guest'].flatMap((name) => [`stop ${name}`, `start ${name}`]),
    );
    expect([await sim.apply(), listQuiescedStacks(sim.ctx.deps)]).toEqual([null, []]);
  });

  it('runs lifecycle hooks through Compose, and no one-shot', async () => {
    await deploy(`
  migrate: { ${WRITER} }
  app:
    { ${WRITER}, post_start: [{ command: ["true"] }], pre_stop: [{ command: ["true"] }],
      depends_on: { migrate: { condition: service_completed_successfully } } }`);
    const { startOrder } = sim.world.container('shop-migrate-1');
    await backUp();
    expect(listCalls()).toEqual(['exec app', 'stop app', 'up']);
    expect(sim.world.container('shop-migrate-1').startOrder).toBe(startOrder);
    expect(sim.world.container('shop-app-1').state).toBe('running');
  });

  it('does not repeat a one-shot that was running', async () => {
    await deploy(`\n  migrate: { ${WRITER}, x-windlass: { oneShot: true } }\n  web: { ${IMAGE} }`);
    sim.world.setBehaviour('shop/migrate', null);
    sim.world.start('shop-migrate-1');
    await backUp();
    expect(listCalls()).toEqual(['pause migrate', 'unpause migrate']);
  });

  it.each([
    [{ kind: 'exit', code: 3, afterMs: 300 }, 'SERVICE_CRASHED'],
    [{ kind: 'unhealthy' }, 'SERVICE_UNHEALTHY'],
    [{ kind: 'refuse', message: 'no such device' }, 'ENGINE_REFUSED'],
  ] as const)('fails the backup but keeps its archive if a service does not come back: %o', async (behaviour, code) => {
    await deploy(ORDERED);
    sim.world.setBehaviour('shop/db', behaviour);
    const fault = await backUp().catch((error: unknown) => error);
    const [entry] = await new ArchiveCatalog(sim.deps).list();
    expect(fault).toMatchObject({ code, data: { service: 'db', archive: entry?.listed.id } });
    expect(sim.deps.store.runs({ stack: 'shop', limit: 1 })).toMatchObject([
      { operation: 'backup', outcome: 'failed' },
    ]);
    expect(sim.world.container('shop-app-1').state).toBe('running');
    expect(listQuiescedStacks(sim.ctx.deps)).toEqual([]);
  });

  it.each(['heal', 'warn'])('lets a fix through after a refused start, with `drift: %s`', async (drift) => {
    await deploy(`\n  db: { ${WRITER} }`, withSettings(`{}\ndrift: ${drift}`));
    sim.world.setBehaviour('shop/db', { kind: 'refuse', message: 'no such device' });
    await expect(backUp()).rejects.toMatchObject({ code: 'ENGINE_REFUSED' });
    expect(hasUnfinishedWork(sim.deps, 'shop')).toBe(false);
    sim.source.push({ 'stacks/shop/compose.yaml': `services: { fixed: { ${WRITER} } }\nvolumes: { data: {} }\n` });
    expect((await sim.apply())?.failures.size).toBe(0);
    expect(sim.world.container('shop-fixed-1').state).toBe('running');
    expect(listQuiescedStacks(sim.ctx.deps)).toEqual([]);
  });

  it('tries a refused start again in a stack that nothing heals', async () => {
    await deploy(`\n  db: { ${WRITER} }`, withSettings('{}\ndrift: warn'));
    const recover = () => sim.run(resumeInterruptedWork(sim.ctx, 'shop', { signal, onResumed() {} }));
    sim.world.setBehaviour('shop/db', { kind: 'refuse', message: 'no such device' });
    await expect(backUp()).rejects.toMatchObject({ code: 'ENGINE_REFUSED' });
    await recover();
    sim.world.setBehaviour('shop/db', null);
    await recover();
    expect(sim.world.container('shop-db-1').state).toBe('running');
    expect(listQuiescedStacks(sim.ctx.deps)).toEqual([]);
  });

  it('lets a fix through after a hook has stopped a service that cannot start again', async () => {
    await deploy(`\n  db: { ${WRITER} }`, withSettings('{}\nhooks: { pre_backup: [{ scale: { db: 0 } }] }'));
    sim.world.setBehaviour('shop/db', { kind: 'refuse', message: 'no such device' });
    await expect(backUp()).rejects.toMatchObject({ code: 'RESTORE_FAILED', data: { services: ['db=1'] } });
    expect(sim.deps.state.hookJournal.all()).toEqual([]);
    sim.source.push({
      'stacks/shop/compose.yaml': `services: { fixed: { ${WRITER} } }\nvolumes: { data: {} }\n`,
      ...withSettings('{}'),
    });
    expect((await sim.apply())?.failures.size).toBe(0);
    expect(sim.world.container('shop-fixed-1').state).toBe('running');
  });

  it('starts the services of a cancelled backup without waiting for their health', async () => {
    await deploy(`\n  db: { ${WRITER}, healthcheck: { test: "true" } }`);
    sim.world.setBehaviour('shop/db', { kind: 'serve', readyMs: 20_000 });
    const cancel = new AbortController();
    archives.during = () => cancel.abort(new Fault('CANCELLED', 'interrupted'));
    await expect(sim.run(backup(sim.ctx, 'shop', { signal: cancel.signal }))).rejects.toMatchObject({
      code: 'CANCELLED',
    });
    expect(sim.world.container('shop-db-1')).toMatchObject({ state: 'running', health: 'starting' });
  });

  it('does not blame the backup for a service that was already unhealthy', async () => {
    await deploy(ORDERED);
    sim.world.setBehaviour('shop/db', { kind: 'unhealthy' });
    sim.world.setHealth('shop-db-1', 'unhealthy');
    expect((await backUp()).payloads).toBe(1);
  });

  it('does not block the restore or deploy that encloses the backup', async () => {
    await deploy(ORDERED);
    sim.world.setBehaviour('shop/db', { kind: 'unhealthy' });
    expect((await backUp(true)).payloads).toBe(1);
    expect(sim.deps.store.events({ stack: 'shop' })).toContainEqual(expect.objectContaining({ reason: 'Unhealthy' }));
  });
});

it('reports a stack as not ready only while its services are stopped', async () => {
  await deploy(ORDERED);
  const ready = { type: 'Ready', status: 'True', reason: 'Succeeded', message: '', revision: '', sinceMs: 0 } as const;
  sim.deps.store.putConditions('shop', [ready]);
  const getReady = () => listStacks(sim.ctx)[0]?.conditions.find(({ type }) => type === 'Ready');
  const during: unknown[] = [];
  archives.during = () => void during.push(getReady());
  await backUp();
  expect([...during, getReady()]).toMatchObject([{ status: 'Unknown', reason: 'BackingUp' }, ready]);
});

it('records the writers that kept running', async () => {
  await deploy(ORDERED, withSettings('{ quiesce: { mail: none } }'));
  const { read } = await new ArchiveCatalog(sim.deps).show((await backUp()).archive);
  expect(read.manifest).toMatchObject({ payloads: [{ live: { services: ['mail'], changedFiles: 0 } }] });
});

describe('data that can be copied in advance', () => {
  /** Returns the state of the database at each step. */
  async function backUpStaged(failing: 'stage' | 'update' | null): Promise<readonly string[]> {
    await deploy(ORDERED);
    const steps: string[] = [];
    const step = async (name: string): Promise<void> => {
      steps.push(`${name} ${sim.world.container('shop-db-1').state}`);
      if (name === failing) throw new Fault('PAYLOAD_NO_SPACE', 'injected');
    };
    const payloads = archives.payloads();
    let isDiscarded = false;
    payloads.stage = async (source) => {
      await step('stage');
      return {
        sizeBytes: 1,
        update: () => step('update'),
        read: (options) => payloads.read(source, options),
        discard: async () => {
          isDiscarded = true;
        },
      };
    };
    archives.open({ payloads });
    archives.during = () => step('read');
    await backUp();
    expect(isDiscarded).toBe(failing !== 'stage');
    return steps;
  }

  it.each([
    [null, ['stage running', 'update exited', 'read running']],
    ['stage', ['stage running', 'read exited']],
    ['update', ['stage running', 'update exited', 'read exited']],
  ] as const)('is stored after the restart, or read directly after a failure of %s', async (failing, steps) => {
    expect(await backUpStaged(failing)).toEqual(steps);
  });
});

describe('a container of another stack', () => {
  it.each([
    ['rw', ['other-app-1']],
    ['ro', undefined],
  ])('that mounts the data as %s keeps running, and marks the archive if it can write', async (mode, services) => {
    await deploy(`\n  db: { ${WRITER} }`);
    sim.source.push({
      'stacks/other/compose.yaml': `services: { app: { ${IMAGE}, volumes: ["data:/data:${mode}"] } }
volumes: { data: { external: true, name: shop_data } }`,
    });
    await sim.apply();
    sim.world.clearCalls();
    const { manifest } = await readArchive(sim.deps.archives!, (await backUp()).archive);
    expect(manifest.payloads.map(({ live }) => live?.services)).toEqual([services]);
    expect(listCalls()).toEqual(['stop db', 'start db']);
    expect(sim.deps.store.events({ stack: 'shop', limit: 50 })).toContainEqual(
      expect.objectContaining({ reason: 'BackedUp', level: 'info' }),
    );
  });
});

it('records a writer that was killed instead of stopping', async () => {
  await deploy(ORDERED);
  const readKilled = async () =>
    (await readArchive(sim.deps.archives!, (await backUp()).archive)).manifest.payloads[0]?.killed;
  expect(await readKilled()).toBeUndefined();
  const { engine } = sim.deps;
  const stop = engine.stop.bind(engine);
  engine.stop = (id, signal) =>
    sim.world.container(id).name === 'shop-db-1' ? engine.kill(id, 'SIGKILL', signal) : stop(id, signal);
  expect(await readKilled()).toEqual(['db']);
});

it('backs up a stack whose first deploy has failed, and restarts only what ran', async () => {
  sim = new SimEnvironment();
  archives = new SimArchives(sim);
  archives.volumes.set('shop_data', { rows: 'one' });
  sim.world.setBehaviour('shop/exporter', { kind: 'exit', code: 1, afterMs: 100 });
  const tip = sim.source.push({
    'stacks/shop/compose.yaml': `services:${ORDERED}\n  exporter: { ${IMAGE} }\nvolumes: { data: {} }\n`,
    ...withSettings('{ schedule: "0 * * * *" }'),
  });
  await sim.apply();
  expect(sim.deps.store.applied('shop')).toBeNull();
  const isDue = async () => isBackupDue(sim.ctx, await sim.ctx.reader.read(tip), 'shop');
  await isDue();
  await sim.clock.advance(3_600_000);
  expect(await isDue()).toBe(true);
  sim.world.clearCalls();
  expect(await backUp()).toMatchObject({ payloads: 1 });
  expect(listCalls().slice(3)).toEqual(['start db', 'start mail', 'start app']);
  expect(await listMountCoverage(sim.ctx, 'shop', signal)).toHaveLength(3);
});
