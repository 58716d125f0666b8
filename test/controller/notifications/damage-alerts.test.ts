// Tests that one finding of damage gives one alert, whose reason depends on what has found it.
import { expect, it, onTestFinished } from 'vitest';
import type { Observation } from '../../../src/controller/notifications/observation.ts';
import { observeProtection } from '../../../src/controller/notifications/observe-protection.ts';
import { observeStoreHealth } from '../../../src/controller/notifications/observe-stores.ts';
import { announceDamage, reviewStore } from '../../../src/operations/archive/health/review-store.ts';
import { markDamaged } from '../../../src/operations/archive/verification-records.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { getProtection } from '../../../src/operations/protection/protection.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const { signal } = new AbortController();

async function setUp() {
  const sim = new SimEnvironment();
  onTestFinished(() => sim.dispose());
  new SimArchives(sim).volumes.set('shop_data', { 'rows.txt': 'rows' });
  sim.source.push({
    'stacks/shop/compose.yaml':
      'services: { web: { image: "windlass-test/busybox:1", volumes: ["data:/data"] } }\nvolumes: { data: {} }\n',
  });
  await sim.apply();
  const { archive } = await sim.run(backup(sim.ctx, 'shop', { signal }));
  /** Reviews a store that has only these archives, all of them damaged. */
  const review = (ids: readonly string[]) => {
    const damaged = ids.map((id) => ({ id, stack: 'shop' }));
    const inspect = async () => ({ listed: new Set(ids), damaged, vanished: [], newFiles: [], acknowledge() {} });
    return reviewStore(sim.deps, { health: { inspect } } as never, signal);
  };
  return { deps: sim.deps, archive, review };
}

it.each([
  ['verification', 'BackupDamaged'],
  ['check', 'StoreDamaged'],
])('alerts what a %s has found only as %s', async (finder, reason) => {
  const { deps, archive, review } = await setUp();
  if (finder === 'verification') markDamaged(deps.state, archive, deps.clock.nowMs(), undefined);
  await review([archive]);
  await review([archive]);
  const events = [announceDamage(deps, undefined)!];
  const observation: Observation = {
    scope: { deps } as never,
    problems: new Map(),
    events,
    findings: new Map(),
    notices: [],
  };
  observeProtection(observation, new Map([['shop', getProtection(deps, 'shop')]]), false);
  observeStoreHealth(observation);
  const alerts = observation.findings.values().filter((found) => found.state === 'failing' && !found.isSummarized);
  expect([...alerts, ...observation.notices].map(({ content }) => content.reason)).toEqual([reason]);
});

it('does not announce a removed archive as repaired', async () => {
  const { deps, archive, review } = await setUp();
  await review([archive]);
  await review([]);
  expect(announceDamage(deps, undefined)).toBeNull();
});
