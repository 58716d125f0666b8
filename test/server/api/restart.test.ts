// Restarts of one service through the API and with `--server`.
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { PartialHealer } from '../../../src/controller/partial-healer.ts';
import { QUIET_CALL } from '../../app/quiet-call.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { OPERATOR_TOKEN } from '../test-server.ts';
import { serveFleet } from './served-fleet.ts';

const IMAGE = 'image: "windlass-test/busybox:1"';
const SERVICES = `services:
  db: { ${IMAGE} }
  sidecar: { ${IMAGE}, network_mode: "service:db" }
  web: { ${IMAGE}, depends_on: { db: { condition: service_started, restart: true } } }
  worker: { ${IMAGE}, depends_on: [db] }
`;

async function serveServices() {
  const fleet = await serveFleet((sim) => sim.source.push({ 'stacks/shop/compose.yaml': SERVICES }));
  const { sim, post } = fleet;
  const worker = [...sim.world.engine.containers.values()].find(({ name }) => name.endsWith('shop-worker-1'))!;
  return {
    ...fleet,
    worker,
    restart: async (service: string) => (await post('/stacks/shop/restart', { service })).body,
    stopWorker: () => sim.run(sim.deps.engine.stop(worker.id, QUIET_CALL.signal)),
  };
}

it('restarts a service with those that must follow it, and records who asked', async () => {
  const { sim, server, restart, listActions } = await serveServices();
  const spy = vi.spyOn(sim.deps.engine, 'restart');
  expect((await restart('db')).containers).toEqual(['shop-db-1', 'shop-sidecar-1', 'shop-web-1']);
  expect(spy).toHaveBeenCalledTimes(3);
  expect(listActions()).toMatchObject([{ message: expect.stringMatching(/^restart of service db .* operator$/) }]);
  expect((await restart('absent')).error.code).toBe('NOT_FOUND');
  const env = { WINDLASS_SERVER: server.url, WINDLASS_API_TOKEN: OPERATOR_TOKEN };
  const remote = await sim.run(windlass(null, ['stack', 'restart', 'shop', 'web'], { env }));
  expect(remote).toMatchObject({ code: 0, out: 'shop-web-1\n' });
});

it('starts a service that died in a suspended stack', async () => {
  const { post, restart, worker, stopWorker } = await serveServices();
  await post('/stacks/shop/suspend');
  await stopWorker();
  expect((await restart('worker')).containers).toEqual(['shop-worker-1']);
  expect(worker.state).toBe('running');
});

it.each(['stopped', 'held', 'deploy', 'one-shot'] as const)('starts no exited service: %s', async (reason) => {
  const { sim, restart, worker, stopWorker } = await serveServices();
  const { store } = sim.deps;
  const applied = store.applied('shop')!;
  await stopWorker();
  if (reason === 'one-shot') vi.spyOn(store, 'applied').mockReturnValue({ ...applied, roles: { worker: 'completed' } });
  else if (reason === 'deploy') {
    const attempt = { digest: '', revision: '', count: 1, startedAtMs: 0, completedPhases: [], converged: false };
    store.putAttempt({ ...attempt, stack: 'shop', operation: 'update', touched: true, lastFault: null });
  } else store.putHold('shop', { kind: reason, reason: '', sinceMs: 0, untilMs: 0, service: '' });
  expect((await restart('worker')).error.code).toBe('NOT_FOUND');
  expect(worker.state).toBe('exited');
});

it('is recorded as a restart, and not healed by a reconcile that saw the container stopped', async () => {
  const { sim, server, restart, worker } = await serveServices();
  const { engine, store } = sim.deps;
  await server.startController();
  await sim.run(sim.clock.sleep(5_000));
  const applied = store.applied('shop');
  vi.spyOn(engine, 'restart').mockImplementation(async (id, signal) => {
    sim.world.crash(worker.name, 143);
    await sim.clock.sleep(2_000);
    await engine.start(id, signal);
  });
  // Each decision to heal is held up until the restart is over.
  const { trackStops } = PartialHealer.prototype;
  const spy = vi.spyOn(PartialHealer.prototype, 'trackStops').mockImplementation(async function (
    this: PartialHealer,
    evaluated,
  ) {
    await sim.clock.sleep(4_000);
    return trackStops.call(this, evaluated);
  });
  onTestFinished(() => spy.mockRestore());
  await restart('worker');
  await sim.run(sim.clock.sleep(60_000));
  expect(store.runs({ stack: 'shop' })).toMatchObject([
    { operation: 'restart', outcome: 'succeeded', trigger: 'api:operator', changes: ['restart worker'] },
    { operation: 'deploy' },
  ]);
  expect(store.applied('shop')).toEqual(applied);
  expect(store.conditions('shop').find(({ type }) => type === 'Ready')?.status).toBe('True');
});

describe('a restart that recreates', () => {
  type Sim = Awaited<ReturnType<typeof serveFleet>>['sim'];
  const listIds = (sim: Sim) => Object.fromEntries(sim.world.containersOf('shop').map(({ name, id }) => [name, id]));
  const run = (sim: Sim, line: string) => windlass(sim, line.split(' '));

  it('replaces the service and those that join it, and leaves other drift alone', async () => {
    const { sim, server, post, stopWorker, worker } = await serveServices();
    await post('/stacks/shop/suspend');
    await stopWorker();
    const before = listIds(sim);
    const env = { WINDLASS_SERVER: server.url, WINDLASS_API_TOKEN: OPERATOR_TOKEN };
    const { out } = await sim.run(windlass(null, ['stack', 'restart', 'shop', 'db', '--recreate'], { env }));
    expect(out).toBe('shop-db-1\nshop-sidecar-1\nshop-web-1\n');
    const replaced = Object.entries(listIds(sim)).filter(([name, id]) => before[name] !== id);
    expect(replaced.map(([name]) => name).sort()).toEqual(['shop-db-1', 'shop-sidecar-1']);
    expect(worker.state).toBe('exited');
    expect(sim.deps.store.runs({ stack: 'shop' })[0]).toMatchObject({ operation: 'restart', outcome: 'succeeded' });
  });

  it('keeps the version, the image, the anonymous volumes and the replicas', async () => {
    const declare = (version: number) => ({
      'stacks/shop/compose.yaml': `services: { web: { ${IMAGE}, volumes: [/data], labels: { v: "${version}" } } }`,
    });
    const { sim, post } = await serveFleet((sim) => sim.source.push(declare(1)));
    await post('/stacks/shop/suspend');
    expect((await run(sim, 'stack scale shop web=2')).code).toBe(0);
    const describeAll = () =>
      sim.world.containersOf('shop').map(({ name, spec }) => [name, spec.imageId, spec.mounts, spec.labels['v']]);
    const [before, ids] = [describeAll(), Object.values(listIds(sim))];
    expect(JSON.stringify(before)).toMatch(/[0-9a-f]{64}.*\/data.*"1"/);
    sim.source.push(declare(2));
    await sim.deps.source.fetch();
    sim.world.moveTag('windlass-test/busybox:1', 'other');
    expect(await run(sim, 'stack restart shop --recreate')).toMatchObject({ code: 0 });
    expect(Object.values(listIds(sim)).filter((id) => ids.includes(id))).toEqual([]);
    expect(describeAll()).toEqual(before);
  });

  it('does not bring the deployed version back in an unfinished deploy', async () => {
    const { sim, post } = await serveServices();
    const attempt = { digest: '', revision: '', count: 1, startedAtMs: 0, completedPhases: [], converged: false };
    sim.deps.store.putAttempt({ ...attempt, stack: 'shop', operation: 'update', touched: true, lastFault: null });
    const before = listIds(sim);
    expect((await post('/stacks/shop/restart', { service: 'db', recreate: true })).status).toBe(409);
    expect(listIds(sim)).toEqual(before);
  });
});
