// Tests that a stack waits for its dependency, above all production for staging, which is made from the same Compose file.
import { expect, it, onTestFinished, vi } from 'vitest';
import { EffectiveRevisions } from '../../src/operations/reconcile/effective-revision.ts';
import { compose, SlowWorkFleet } from './slow-work-fleet.ts';

const HEAD = 'apiVersion: windlass/v1\nkind: Stack\n';
const MINUTE_MS = 60_000;

/** Both stacks have run the versions 1 and 2. */
async function deployBoth() {
  const fleet = await SlowWorkFleet.deploy();
  const { sim, commands, call } = fleet;
  const release = (version: number) => sim.source.push({ 'staging/compose.yaml': compose(version) });
  sim.source.push({
    'staging/stack.yaml': HEAD,
    'production/stack.yaml': `${HEAD}files: [../staging/compose.yaml]\ndependsOn: [staging]\n`,
  });
  for (const version of [1, 2]) {
    release(version);
    await sim.run(commands.deployments.apply({ stacks: [], prune: false }, call));
  }
  await fleet.startController();
  const runs = (version: number) => () =>
    sim.world.containersOf('production').some(({ spec }) => spec.labels.version === String(version));
  return { fleet, release, runs };
}

/** Staging is suspended, and a service of production is unhealthy. */
async function breakProduction() {
  const { fleet, release, runs } = await deployBoth();
  const { sim, commands, call } = fleet;
  await sim.run(commands.stacks.suspend({ stack: 'staging', reason: 'later', untilMs: 0 }, call));
  sim.world.setHealth('production-web-1', 'unhealthy');
  await fleet.until(() => sim.deps.store.conditions('production').some(({ reason }) => reason === 'Unhealthy'));
  return { fleet, release, runs };
}

it('keeps a new version from production while it is down, until staging has it', async () => {
  const { fleet, release, runs } = await breakProduction();
  release(3);
  expect(await fleet.within(MINUTE_MS, runs(3))).toBe(false);
  await fleet.sim.run(fleet.commands.stacks.resume({ stack: 'staging' }, fleet.call));
  expect(await fleet.within(2 * MINUTE_MS, runs(3))).toBe(true);
});

it('lets production return to a version that it has run', async () => {
  const { fleet, release, runs } = await breakProduction();
  release(1);
  expect(await fleet.within(MINUTE_MS, runs(1))).toBe(true);
});

/** Pushes a commit and removes a container of `dependent` while the evaluations that `isSlow` selects are held up. */
async function crashAsCommitArrives(
  fleet: SlowWorkFleet,
  dependent: string,
  isSlow: (names: readonly string[]) => boolean,
  push: () => void,
) {
  const gate = Promise.withResolvers<void>();
  const before = fleet.sim.deps.store.conditions(dependent).find(({ type }) => type === 'Ready')?.revision;
  const { evaluate } = EffectiveRevisions.prototype;
  let isEvaluating = false;
  const spy = vi.spyOn(EffectiveRevisions.prototype, 'evaluate').mockImplementation(async function (names, ...rest) {
    if (isSlow(names) && rest[0].revision.commit !== before) {
      isEvaluating = true;
      await gate.promise;
    }
    return evaluate.call(this, names, ...rest);
  });
  onTestFinished(() => {
    gate.resolve();
    spy.mockRestore();
  });
  push();
  await fleet.until(() => isEvaluating);
  fleet.sim.world.remove(`${dependent}-web-1`);
  return gate.resolve;
}

it('keeps a new version from production if a crash reconciles it before staging is evaluated', async () => {
  const { fleet, release, runs } = await deployBoth();
  const hasStaging = (names: readonly string[]) => names.includes('staging');
  const goOn = await crashAsCommitArrives(fleet, 'production', hasStaging, () => release(3));
  expect(await fleet.within(MINUTE_MS, runs(3))).toBe(false);
  goOn();
  expect(await fleet.within(2 * MINUTE_MS, runs(3))).toBe(true);
});

async function deployClientOfApi() {
  const fleet = await SlowWorkFleet.deploy();
  const { sim, commands, call } = fleet;
  const release = (api: number, client: number) =>
    sim.source.push({
      'api/compose.yaml': compose(api),
      'api/stack.yaml': HEAD,
      'client/compose.yaml': `services: { web: { image: "windlass-test/web:1", labels: { version: "${client}" } } }`,
      'client/stack.yaml': `${HEAD}dependsOn: [api]\n`,
    });
  const readVersion = (stack: string) =>
    Number(sim.world.containersOf(stack).find(({ spec }) => spec.labels.version)?.spec.labels.version);
  release(1, 1);
  await sim.run(commands.deployments.apply({ stacks: [], prune: false }, call));
  await fleet.startController();
  return { fleet, release, readVersion };
}

it('heals a stack that crashes as a commit arrives, and updates it only after its dependency', async () => {
  const { fleet, release, readVersion } = await deployClientOfApi();
  const hasApi = (names: readonly string[]) => names.includes('api');
  const goOn = await crashAsCommitArrives(fleet, 'client', hasApi, () => release(2, 2));
  expect(await fleet.within(MINUTE_MS, () => readVersion('client') === 2)).toBe(false);
  expect(readVersion('client')).toBe(1);
  goOn();
  expect(await fleet.within(MINUTE_MS, () => readVersion('client') === 2)).toBe(true);
  expect(readVersion('api')).toBe(2);
});

it.each([1, 2])('fixes a crashed stack during a slow resync, once its dependency has version %i', async (api) => {
  const { fleet, release, readVersion } = await deployClientOfApi();
  const isResync = (names: readonly string[]) => names.length > 1;
  await crashAsCommitArrives(fleet, 'client', isResync, () => release(api, 2));
  expect(await fleet.within(MINUTE_MS, () => readVersion('client') === 2)).toBe(true);
  expect(readVersion('api')).toBe(api);
});

it('deploys a change of production alone', async () => {
  const { fleet } = await deployBoth();
  fleet.sim.source.push({
    'production/stack.yaml': `${HEAD}files: [../staging/compose.yaml, more.yaml]\ndependsOn: [staging]\n`,
    'production/more.yaml': 'services: { web: { labels: { tier: live } } }',
  });
  const isLabelled = () => fleet.sim.world.containersOf('production').some(({ spec }) => spec.labels.tier === 'live');
  expect(await fleet.within(MINUTE_MS, isLabelled)).toBe(true);
});
