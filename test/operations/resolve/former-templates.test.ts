// A corrected template of a bundled app reaches a deployed stack only when its service is recreated anyway.

import { afterEach, beforeEach, expect, it } from 'vitest';
import { createPlan } from '../../../src/app/deployments/plan.ts';
import { checkApps } from '../../../src/app/system/doctor/app-check.ts';
import { readBundledApps } from '../../../src/bootstrap/package-files.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { computeHooksDigest, digestDeployHooks } from '../../../src/operations/hooks/hooks-digest.ts';
import { withoutCorrections } from '../../compat/released-apps.ts';
import { loadFiles } from '../../core/spec/load-files.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const STACK = 'apiVersion: windlass/v1\nkind: Stack\n';
let sim: SimEnvironment;

/** Starts the release that has the given version of the template. */
function upgrade(release: number): void {
  const bundled: Record<string, string> = { 'web/app.yaml': '{ apiVersion: windlass/v1, kind: App, version: "1" }' };
  for (let version = 1; version <= release; version++)
    bundled[`web/${version === release ? '' : `former/${version}/`}compose.yaml`] =
      `services: { web: { image: "windlass-test/web:{{ version }}", labels: { template: "${version}" }, deploy: { replicas: 1 } } }`;
  sim.deps = { ...sim.deps, settings: { ...sim.deps.settings, bundled } };
  sim.ctx = new OperationContext(sim.deps);
}

async function deploy(settings = '') {
  sim.source.push({ 'stacks/shop.yaml': `${STACK}app: web\n${settings}` });
  expect((await sim.apply())?.failures ?? new Map()).toEqual(new Map());
  const { containers } = (await sim.run(sim.ctx.observer.observe('known'))).observed;
  return containers.map(({ id, labels }) => ({ id, template: labels['template'] }));
}

const listWaiting = () => sim.run(checkApps(sim.ctx, sim.source.head!, new AbortController().signal));

beforeEach(() => {
  sim = new SimEnvironment();
});
afterEach(() => sim.dispose());

it.each([1, 2])('keeps template %i through an upgrade, a heal and scaling', async (release) => {
  upgrade(release);
  const before = await deploy();
  upgrade(3);
  // `validate` resolves without secrets, and its result is cached too.
  const snapshot = await sim.ctx.reader.read(sim.source.head!);
  await sim.run(sim.ctx.resolver.resolve(snapshot.fleet.stacks.get('shop')!, snapshot, undefined, { closed: true }));
  expect(await listWaiting()).toMatchObject([{ check: 'app of shop', says: expect.stringContaining('waits') }]);
  expect(await deploy()).toEqual(before);
  await sim.run(sim.deps.engine.remove(before[0]!.id));
  const [healed] = await deploy();
  expect(healed?.template).toBe(String(release));
  expect(await deploy('replicas: { web: 2 }')).toContainEqual(healed);
});

it('takes the correction with the next commit that recreates the service, and keeps it after a revert', async () => {
  upgrade(1);
  await deploy();
  upgrade(2);
  await deploy();
  expect(await deploy('version: "2"')).toMatchObject([{ template: '2' }]);
  expect(await deploy()).toMatchObject([{ template: '2' }]);
  expect(await listWaiting()).toEqual([]);
});

it('leaves the source digests alone, on which holds depend', () => {
  const files = {
    'stacks/cache.yaml': `${STACK}app: redis`,
    'stacks/pg.yaml': `${STACK}app: postgres`,
    'stacks/sso.yaml': `${STACK}app: keycloak\nintegrate: { database: pg }`,
  };
  const [released, current] = [withoutCorrections(readBundledApps()), readBundledApps()].map((bundled) =>
    [...loadFiles(files, { bundled }).fleet.stacks.values()].map(({ sourceDigest }) => sourceDigest),
  );
  expect(current).toHaveLength(3);
  expect(current).toEqual(released);
});

it('warns of an outdated version in the first plan, and later only in doctor', async () => {
  const bundled = {
    'gitea/app.yaml': '{ apiVersion: windlass/v1, kind: App, version: "1.25" }',
    'gitea/compose.yaml': 'services: { web: { image: "windlass-test/web:1" } }',
  };
  sim.deps = { ...sim.deps, settings: { ...sim.deps.settings, bundled } };
  sim.ctx = new OperationContext(sim.deps);
  const plan = async () => (await sim.run(createPlan(sim.ctx))).evaluations;
  sim.source.push({ 'stacks/forge.yaml': `${STACK}app: gitea\nversion: "1.25"` });
  expect(await plan()).toMatchObject([{ diff: { warnings: [expect.stringContaining('version: "28"')] } }]);
  await sim.apply();
  expect(await plan()).toMatchObject([{ diff: { changes: [], warnings: [] } }]);
  expect(await listWaiting()).toMatchObject([{ check: 'version of forge', ok: true, warning: true }]);
});

it.each(['bundled', 'restored'])('keeps the hook digests of release 0.6.0 for a %s Keycloak', (origin) => {
  const bundled = readBundledApps();
  const ownApps = origin === 'restored' ? Object.entries(bundled).filter(([path]) => !path.includes('/former/')) : [];
  const files = {
    ...Object.fromEntries(ownApps.map(([path, text]) => [`apps/${path}`, text])),
    'stacks/pg.yaml': `${STACK}app: postgres`,
    'stacks/sso.yaml': `${STACK}app: keycloak\nintegrate: { database: pg }`,
  };
  const { fleet } = loadFiles(files, { bundled });
  const stack = fleet.stacks.get('sso')!;
  const subject = { stack, snapshot: { fleet }, resolved: { desired: { services: [{ name: 'keycloak' }] } } };
  expect(computeHooksDigest(stack)).toBe('f53bd60d0e1bc5681c2e0453dcc326c452108ce022f869e1a2c0c9ec236f9602');
  expect(digestDeployHooks(subject as never)).toBe('155b95a2c5d4d5fe066e1d6334d2641ac7a671937c010f4d27a6d41da9858a29');
});
