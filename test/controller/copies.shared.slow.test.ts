// The copies of a stack take a new revision one node after another, and dependencies hold across nodes.
import { afterEach, beforeEach, expect, it } from 'vitest';
import { compose, declare, NodeFleet, READY, UNKNOWN } from './node-fleet.ts';

const WAITING = 'False DependencyNotReady';
const COPIES = ['web@cellar', 'web@attic', 'web'];
const ALL_READY = Object.fromEntries(COPIES.map((copy) => [copy, READY]));
const NODES = 'nodes: [cellar, attic, local]';
const CRASHING = `${compose('web:2')}    command: [sh, -c, 'exit 1']\n`;

let fleet: NodeFleet;
beforeEach(async () => {
  fleet = new NodeFleet();
  fleet.push(declare('web', NODES));
  await fleet.start();
  await fleet.until(ALL_READY);
});
afterEach(() => fleet.dispose());

const listRuns = (stack: string, commit: string) =>
  fleet.sim.deps.store.runs({ stack, limit: 50 }).filter(({ revision }) => revision === commit);

function expectInOrder(stacks: readonly string[], commit: string): void {
  const runs = stacks.flatMap((stack) => listRuns(stack, commit));
  expect(runs.map(({ stack, outcome }) => [stack, outcome])).toEqual(stacks.map((stack) => [stack, 'succeeded']));
  const times = runs.flatMap(({ startedAtMs, endedAtMs }) => [startedAtMs, endedAtMs]);
  expect(times).toEqual(times.toSorted((a, b) => a - b));
}

it('installs and updates the copies in the order of `nodes`', async () => {
  expectInOrder(COPIES, fleet.sim.source.head ?? '');
  const commit = fleet.push({ 'stacks/web/compose.yaml': compose('web:2') });
  await fleet.until(ALL_READY, 15_000);
  expectInOrder(COPIES, commit);
});

it.each(['hold', 'rollback'])('stops at a failed copy with onFailure: %s, and heals the later ones', async (mode) => {
  const commit = fleet.push(declare('web', `${NODES}\nonFailure: ${mode}`, CRASHING));
  await fleet.wait(20_000);
  await fleet.until({ 'web@attic': WAITING, web: WAITING }, 0);
  expect(fleet.readReady('web')?.message).toContain('stopped at stack web@cellar');
  const { engine } = fleet.worlds.attic;
  for (const container of [...engine.containers.values()]) engine.remove(container);
  await fleet.wait(6_000);
  expect(fleet.worlds.attic.containersOf('web').map(({ state }) => state)).toEqual(['running']);
  // An outage does not hide the failure.
  fleet.worlds.cellar.setReachable(false);
  await fleet.wait(6_000);
  expect([...listRuns('web@attic', commit), ...listRuns('web', commit)]).toEqual([]);
  fleet.worlds.cellar.setReachable(true);
  fleet.push({ 'stacks/web/compose.yaml': compose('web:2') });
  await fleet.until(ALL_READY);
});

it('passes over an unreachable copy, which catches up when its node returns', async () => {
  fleet.dropping.add('cellar');
  const commit = fleet.push({ 'stacks/web/compose.yaml': compose('web:2') });
  await fleet.until({ ...ALL_READY, 'web@cellar': UNKNOWN });
  fleet.dropping.clear();
  await fleet.until(ALL_READY);
  expectInOrder(['web@attic', 'web', 'web@cellar'], commit);
});

it('passes over an unreachable copy whose failed commit was reverted, but not if that commit returns', async () => {
  const release = (file: string) => fleet.push(declare('web', `${NODES}\nonFailure: rollback`, file));
  const rolledBack = { 'web@cellar': 'False RolledBack', 'web@attic': WAITING, web: WAITING };
  const good = declare('web', NODES)['stacks/web/compose.yaml'];
  release(CRASHING);
  await fleet.until(rolledBack);
  release(good);
  await fleet.until(ALL_READY);

  const failed = release(CRASHING);
  await fleet.until(rolledBack);
  fleet.worlds.cellar.setReachable(false);
  await fleet.until({ 'web@cellar': UNKNOWN });
  await fleet.wait(6_000);
  expect([...listRuns('web@attic', failed), ...listRuns('web', failed)]).toEqual([]);
  fleet.worlds.cellar.setReachable(true);
  release(good);
  await fleet.until(ALL_READY);

  fleet.dropping.add('cellar');
  const commit = release(compose('web:2'));
  await fleet.until({ ...ALL_READY, 'web@cellar': UNKNOWN });
  expectInOrder(['web@attic', 'web'], commit);
});

it('passes over a suspended copy', async () => {
  const { store, clock } = fleet.sim.deps;
  store.putHold('web@cellar', { service: '', kind: 'suspended', reason: '', sinceMs: clock.nowMs(), untilMs: 0 });
  const commit = fleet.push({ 'stacks/web/compose.yaml': compose('web:2') });
  await fleet.until({ ...ALL_READY, 'web@cellar': 'Unknown Suspended' });
  expectInOrder(['web@attic', 'web'], commit);
});

it('updates a stack after its dependency on a slower node', async () => {
  const declareBoth = (image: string) => ({
    ...declare('db', 'node: attic', compose(image)),
    ...declare('shop', 'node: cellar\ndependsOn: [db]', compose(image)),
  });
  const ready = { 'db@attic': READY, 'shop@cellar': READY };
  fleet.push(declareBoth('web:1'));
  await fleet.until(ready);
  fleet.dropping.add('attic');
  const commit = fleet.push(declareBoth('web:2'));
  await fleet.until({ 'shop@cellar': WAITING });
  fleet.dropping.clear();
  await fleet.until(ready);
  expectInOrder(['db@attic', 'shop@cellar'], commit);
  // The dependency needs no deploy, so only its node's resync can end the wait.
  fleet.dropping.add('attic');
  fleet.push({ 'stacks/shop/compose.yaml': compose('web:1') });
  await fleet.until({ 'shop@cellar': WAITING });
  fleet.dropping.clear();
  await fleet.until(ready, 8_000);
});
