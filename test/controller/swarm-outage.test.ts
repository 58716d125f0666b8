// A controller whose node has Compose and Swarm stacks: changes in the cluster, lost quorum and fail-over.
import { describe, expect, it, onTestFinished } from 'vitest';
import { createPlan } from '../../src/app/deployments/plan.ts';
import { indexObserved } from '../../src/core/diff/observed-index.ts';
import type { NodeConnection } from '../../src/ports/node-connection.ts';
import { compose, declare, NodeFleet, READY, UNKNOWN } from './node-fleet.ts';

const SWARM = 'runtime: swarm';

function createFleet(): NodeFleet {
  const fleet = new NodeFleet();
  onTestFinished(() => fleet.dispose());
  return fleet;
}

async function startMixedFleet(fleet = createFleet()): Promise<NodeFleet> {
  fleet.push({ ...declare('shop', SWARM), ...declare('old', SWARM), ...declare('blog', ''), ...declare('wiki', '') });
  await fleet.start();
  await fleet.until({ shop: READY, old: READY, blog: READY, wiki: READY });
  fleet.sim.world.clearCalls();
  return fleet;
}

const listSwarmChanges = ({ sim }: NodeFleet): string[] =>
  sim.world.mutatingCalls().flatMap(({ method, target }) => (method.startsWith('swarm.') ? `${method} ${target}` : []));
const readImage = ({ sim }: NodeFleet): string =>
  sim.world.swarm.service('shop_web').Spec.TaskTemplate.ContainerSpec.Image;
const listReasons = (fleet: NodeFleet): string[] =>
  fleet
    .listFleetEvents()
    .flatMap((event) => /^Engine\w+/.exec(event) ?? [])
    .sort();

describe('watching', () => {
  it('never asks a node without Swarm stacks for its cluster', async () => {
    const fleet = createFleet();
    fleet.push({ ...declare('blog', ''), ...declare('shop', `${SWARM}\nnode: attic`) });
    await fleet.start();
    await fleet.until({ blog: READY, 'shop@attic': READY });
    await fleet.wait(10_000);
    expect(fleet.sim.world.calls.filter(({ method }) => method.startsWith('swarm.'))).toEqual([]);
  });

  it('polls only the tasks of a quiet cluster, and heals a manual change on its event', async () => {
    const fleet = await startMixedFleet();
    await fleet.wait(10_000);
    fleet.sim.world.clearCalls();
    await fleet.wait(10_000);
    const methods = fleet.sim.world.calls.map(({ method }) => method).filter((method) => method.startsWith('swarm.'));
    expect(new Set(methods)).toEqual(new Set(['swarm.listTasks']));

    fleet.sim.world.swarm.updateService('shop_web', (spec) => ({ ...spec, Labels: { ...spec.Labels, manual: 'yes' } }));
    await fleet.wait(20_000);
    expect(listSwarmChanges(fleet)).toEqual(['swarm.updateService shop_web']);
  });

  it('notices tasks that fail without an event', async () => {
    const fleet = await startMixedFleet();
    await fleet.wait(10_000);
    fleet.sim.world.swarm.setNodeState('sim', 'down');
    await fleet.wait(10_000);
    expect(fleet.readReady('shop')?.status).not.toBe('True');
    fleet.sim.world.swarm.setNodeState('sim', 'ready');
    await fleet.until({ shop: READY }, 120_000);
    expect(listSwarmChanges(fleet)).toEqual([]);
  });

  it("does not count a task as a Compose container, even with Compose's labels", async () => {
    const { sim } = createFleet();
    const labels = { 'com.docker.compose.project': 'blog', 'com.docker.compose.config-hash': 'x' };
    sim.world.addExternalContainer('shop_web.1.x', { labels: { ...labels, 'com.docker.swarm.task.id': 'x' } });
    const { containers } = indexObserved(await sim.deps.engine.observe({ inspect: 'known' }));
    expect([...containers.keys()]).toEqual(['']);
  });
});

describe.each([
  ['no-quorum', 'SWARM_UNAVAILABLE'],
  ['not-manager', 'SWARM_NOT_MANAGER'],
] as const)('a cluster in the condition %s', (condition, code) => {
  it('leaves its stacks Unknown and unchanged, while Compose stacks are deployed', async () => {
    const fleet = await startMixedFleet();
    fleet.sim.world.swarm.condition = condition;
    await fleet.until({ shop: UNKNOWN, old: UNKNOWN, blog: READY }, 10_000);
    fleet.push({
      ...declare('shop', SWARM, compose('web:2')),
      ...declare('blog', '', compose('web:2')),
      'stacks/old/compose.yaml': null,
      'stacks/old/stack.yaml': null,
    });
    await fleet.until({ shop: UNKNOWN, blog: READY });
    expect(fleet.sim.world.containersOf('blog').map(({ spec }) => spec.labels['com.docker.compose.service'])).toEqual([
      'web',
    ]);
    expect(listSwarmChanges(fleet)).toEqual([]);

    const plan = await fleet.sim.run(createPlan(fleet.sim.ctx));
    expect([[...plan.unknown].sort(), plan.prunePlan.removable]).toEqual([['old', 'shop'], []]);
    expect(plan.unreachable.get('local')?.code).toBe(code);

    fleet.sim.world.swarm.condition = 'manager';
    await fleet.until({ shop: READY, old: 'absent' });
    expect(readImage(fleet)).toContain('web:2');
    expect(listReasons(fleet)).toEqual(['EngineRecovered', 'EngineUnreachable']);
  });
});

it('does not take an observation from before the loss of the quorum for its return', async () => {
  const fleet = await startMixedFleet();
  await fleet.wait(30_000);
  const resume = await fleet.pauseEvaluations(() => fleet.controller.resync('schedule'));
  // The resync is busy, so it takes a deploy to notice the loss.
  fleet.push(declare('shop', SWARM, compose('web:2')));
  while (listSwarmChanges(fleet).length === 0) await fleet.wait(100);
  fleet.sim.world.swarm.condition = 'no-quorum';
  await fleet.until({ old: UNKNOWN });
  resume();
  await fleet.wait(10_000);
  expect(listReasons(fleet)).toEqual(['EngineUnreachable']);
});

it('rolls nothing back when the quorum is lost during a deploy', async () => {
  const fleet = await startMixedFleet();
  fleet.push(declare('shop', `${SWARM}\nonFailure: rollback`, compose('web:2')));
  while (listSwarmChanges(fleet).length === 0) await fleet.wait(100);
  fleet.sim.world.swarm.condition = 'no-quorum';
  await fleet.until({ shop: UNKNOWN });
  await fleet.wait(30_000);
  fleet.sim.world.swarm.condition = 'manager';
  await fleet.until({ shop: READY }, 120_000);
  expect(listSwarmChanges(fleet)).toEqual(['swarm.updateService shop_web']);
});

it('deploys, heals and prunes Swarm stacks through another manager, and leaves Compose stacks alone', async () => {
  const fleet = createFleet();
  const { sim } = fleet;
  const connection = {
    address: 'unix:///sim',
    hasOtherManagers: true,
    wasDownWithin: () => false,
  } as unknown as NodeConnection;
  sim.deps = { ...sim.deps, nodeConnections: new Map([['local', connection]]) };
  sim.world.swarm.hasOtherManagers = true;
  await startMixedFleet(fleet);
  sim.world.setReachable(false);
  await fleet.until({ blog: UNKNOWN });
  expect(fleet.readState('shop')).toBe(READY);

  const removed = ['old', 'wiki'].flatMap((name) => Object.keys(declare(name, '')).map((path) => [path, null]));
  fleet.push({
    ...declare('shop', SWARM, compose('web:2')),
    ...Object.fromEntries(removed.slice(0, 2)),
    ...declare('new', SWARM),
  });
  await fleet.until({ shop: READY, new: READY, old: 'absent', blog: UNKNOWN });
  expect(readImage(fleet)).toContain('web:2');
  sim.world.swarm.removeService('shop_web');
  await fleet.wait(30_000);
  expect(sim.world.swarm.liveTasks('shop_web')).toHaveLength(1);

  fleet.push(Object.fromEntries(removed.slice(2)));
  await fleet.until({ shop: READY });
  expect(sim.deps.store.applied('wiki')).not.toBeNull();
  expect(sim.world.mutatingCalls().filter(({ method }) => !method.startsWith('swarm.'))).toEqual([]);
  sim.world.setReachable(true);
  await fleet.until({ blog: READY, wiki: 'absent' });
});
