// The first install of a bundled app is refused if it would get an outdated default version.
import { afterEach, beforeEach, expect, it } from 'vitest';
import { createPlan } from '../../../src/app/deployments/plan.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const REFUSED = [{ kind: 'refused', fault: { code: 'APP_OUTDATED' } }];
const ALLOWED = [{ kind: 'evaluated' }];
let sim: SimEnvironment;
let disk: SimArchives;

function start(version = '1.25'): void {
  const bundled = {
    'gitea/app.yaml': `{ apiVersion: windlass/v1, kind: App, version: "${version}", vars: { image: { default: "" } } }`,
    'gitea/compose.yaml': 'services: { web: { image: "windlass-test/web:1" } }',
  };
  disk.open({ settings: { ...sim.deps.settings, bundled } });
}

async function plan(settings = '') {
  sim.source.push({ 'stacks/forge.yaml': `apiVersion: windlass/v1\nkind: Stack\napp: gitea\n${settings}` });
  return (await sim.run(createPlan(sim.ctx))).evaluations;
}

beforeEach(() => {
  sim = new SimEnvironment();
  disk = new SimArchives(sim);
  start();
});
afterEach(() => sim.dispose());

it('refuses each attempt, and gives the line to write', async () => {
  expect(await plan()).toMatchObject([{ fault: { data: { cure: expect.stringContaining('`version: "28"`') } } }]);
  await sim.apply();
  expect(await plan()).toMatchObject(REFUSED);
});

it.each(['version: "1.25"', 'vars: { image: "gitea/gitea:1.25" }'])('installs with %s', async (settings) => {
  expect(await plan(settings)).toMatchObject(ALLOWED);
});

it('installs a default that is current', async () => {
  start('28');
  expect(await plan()).toMatchObject(ALLOWED);
});

it('leaves a deployed stack alone, also once its deploy is forgotten', async () => {
  await plan('version: "1.25"');
  await sim.apply();
  expect(await plan()).toMatchObject(ALLOWED);
  sim.deps.state.forgetDeployment('forge');
  expect(await plan()).toMatchObject(ALLOWED);
});
