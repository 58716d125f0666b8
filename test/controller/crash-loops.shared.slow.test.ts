// Between two crashes a container looks well. These tests look at the stack's health throughout a crash loop.
import { afterEach, expect, it } from 'vitest';
import { listStacks } from '../../src/app/stacks/status.ts';
import { windlass } from '../cli/fake-terminal.ts';
import { OutageFleet } from './notifications/outage-fleet.ts';

let fleet: OutageFleet;
afterEach(() => fleet.dispose());

const web = 'restart: unless-stopped, init: true';

/** Lists the moments of two minutes at which the stack counts as healthy. */
async function listHealthyMoments(): Promise<string[]> {
  const moments: string[] = [];
  for (let ms = 0; ms < 120_000; ms += 250) {
    if (fleet.readHealthy()?.status === 'True') moments.push(`${ms} ${fleet.readReady()?.reason}`);
    await fleet.pass(250);
  }
  return moments;
}

it.each([
  ['compose', 'first deploy', 100],
  ['compose', 'first deploy', 700],
  ['compose', 'update', 100],
  ['compose', 'update', 700],
  ['swarm', 'first deploy', 700],
  ['swarm', 'update', 700],
] as const)('is never healthy on %s after a failed %s that crashes every %i ms', async (runtime, kind, afterMs) => {
  fleet = new OutageFleet(runtime);
  fleet.sim.world.setBehaviour('windlass-test/web:2', { kind: 'exit', code: 1, afterMs });
  if (kind === 'update') await fleet.install(fleet.shop({ web }));
  fleet.push(fleet.shop({ version: 2, web }));
  if (kind !== 'update') await fleet.sim.run(fleet.create().start());
  await fleet.until(() => fleet.sim.deps.store.runs({ stack: 'shop', outcome: 'failed', limit: 1 }).length > 0);
  expect(await listHealthyMoments()).toHaveLength(0);

  await fleet.change(fleet.shop({ web }), 'Succeeded');
  expect(fleet.readHealthy()?.status).toBe('True');
});

it.each([
  [1, 'restart: always, ports: ["8080:80"]', 'CrashLoop'],
  [0, web, 'Settled'],
])('judges exits with %i that no controller has watched, with %s', async (code, fields, reason) => {
  fleet = new OutageFleet();
  await fleet.install(fleet.shop({ web: fields }));
  await fleet.stop();
  await fleet.pass(86_400_000);
  const reconcileLater = async (): Promise<void> => {
    await fleet.pass(300_000);
    await windlass(fleet.sim, ['reconcile', 'shop']);
  };
  fleet.relaunch({ kind: 'exit', code, afterMs: 23_000 }, code);
  await reconcileLater();
  await reconcileLater();
  expect(fleet.sim.world.container('shop-web-1').state).toBe('running');
  expect(fleet.readHealthy()?.reason).toBe(reason);

  fleet.sim.world.setBehaviour('shop/web', null);
  await reconcileLater();
  expect(fleet.readHealthy()?.status).toBe('True');
});

it.each([
  ['rollback', 700],
  ['rollback', 20_000],
  ['fix', 700],
  ['fix', 20_000],
])('does not blame the container of a %s for crashes every %i ms, if the engine is slow', async (cure, afterMs) => {
  fleet = new OutageFleet();
  const { world, clock, deps, ctx } = fleet.sim;
  world.setBehaviour('windlass-test/web:2', { kind: 'exit', code: 1, afterMs });
  await fleet.install(fleet.shop({ web }));
  fleet.push(fleet.shop({ version: 2, web }));
  await fleet.pass(100_000);
  const readProblem = () => listStacks(ctx).find(({ name }) => name === 'shop')?.summary.problem;
  expect(readProblem()?.reason).toBe('CrashLoop');

  const { observe, observeProject } = deps.engine;
  const delay = async <T>(observed: T): Promise<T> => {
    await clock.sleep(1_500);
    return observed;
  };
  deps.engine.observe = (...args) => observe(...args).then(delay);
  deps.engine.observeProject = (...args) => observeProject(...args).then(delay);
  let rollback: Promise<unknown> | undefined;
  if (cure === 'fix') fleet.push(fleet.shop({ web: `${web}, hostname: fixed` }));
  else rollback = windlass({ deps, run: (work) => work }, ['rollback', 'shop', '--yes']);
  const { runs } = deps.store;
  const countDeploys = (): number => runs({ stack: 'shop', outcome: 'succeeded' }).length;
  const deploys = countDeploys();
  let hasBegun = false;
  for (let ms = 0; ms < 40_000; ms += 100) {
    const attempt = deps.store.attempt('shop');
    hasBegun ||= attempt?.lastFault === null && attempt.count === 1;
    const problem = readProblem();
    if (hasBegun && problem?.reason === 'CrashLoop') {
      expect(problem.condition, `after ${ms} ms`).toBe('Healthy');
      expect(attempt, `after ${ms} ms`).not.toBeNull();
    }
    await fleet.pass(100);
  }
  await rollback;
  expect(hasBegun).toBe(true);
  expect(countDeploys()).toBe(deploys + 1);
});
