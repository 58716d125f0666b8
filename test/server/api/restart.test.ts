// Restarts of one service through the API and with `--server`.
import { expect, it, vi } from 'vitest';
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
