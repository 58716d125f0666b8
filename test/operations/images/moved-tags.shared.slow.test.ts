// What happens to a stack when its tag moves on the engine or in the registry, on the simulated engine.
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { applyPlan } from '../../../src/app/deployments/apply-plan.ts';
import { createPlan } from '../../../src/app/deployments/plan.ts';
import { liftHolds } from '../../../src/app/stacks/holds.ts';
import { listStacks } from '../../../src/app/stacks/status.ts';
import { formatStatuses } from '../../../src/cli/views/status.ts';
import { Controller } from '../../../src/controller/controller.ts';
import type { Notification } from '../../../src/core/notify/notification.ts';
import { checkRegistry } from '../../../src/operations/images/check-registry.ts';
import { recordRollback } from '../../app/record-rollback.ts';
import { behaviours } from '../../sim/docker/behaviour.ts';
import { computeSimImageId } from '../../sim/docker/world.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const IMAGE = 'registry.test/app:latest';
const MINUTE = 60_000;
const SCHEDULE = 'imageUpdates: { schedule: "*/5 * * * *" }\n';
const HOOKS =
  'hooks: { pre_update: [{ sleep: 1s, once: revision }], post_update: [{ sleep: 1s }], post_rollback: [{ sleep: 1s }] }\n';
const version = (name: string): string => computeSimImageId(IMAGE, name);
const compose = (more = ''): string => `services:\n  web: { image: "${IMAGE}", restart: always${more} }\n`;
const settings = (text: string) => ({ 'stacks/shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\n${text}` });

let sim: SimEnvironment;
let controller: Controller | undefined;
beforeEach(() => {
  sim = new SimEnvironment();
  controller = undefined;
});
afterEach(async () => {
  if (controller) await sim.run(controller.stop());
  sim.dispose();
});

const listImages = () => sim.world.containersOf('shop').map(({ spec }) => spec.imageId);
const listEvents = (reason: string) =>
  sim.deps.store.events({ stack: 'shop', limit: 1_000 }).filter((event) => event.reason === reason);
const listRuns = () => sim.deps.store.runs({ stack: 'shop', limit: 100 });
const listLastPhases = () => listRuns()[0]?.hooks?.map(({ phase }) => phase) ?? [];
const readReady = () => sim.deps.store.conditions('shop').find(({ type }) => type === 'Ready');
const plan = async () => (await createPlan(sim.ctx)).work[0];
const apply = async () => sim.run(applyPlan(sim.ctx, await createPlan(sim.ctx), { trigger: 'test', prune: false }));
const removeContainers = (): void => {
  for (const container of sim.world.containersOf('shop')) sim.world.engine.remove(container);
};

async function install(stackSettings = '', files: Record<string, string> = {}): Promise<void> {
  sim.world.publish(IMAGE, '1');
  sim.source.push({ 'stacks/shop/compose.yaml': compose(), ...settings(stackSettings), ...files });
  await apply();
  expect(listImages()).toEqual([version('1')]);
}

async function startController(): Promise<void> {
  controller = new Controller({ deps: sim.deps, pollMs: MINUTE, intervalMs: 10 * MINUTE, log: () => {} });
  await sim.run(controller.start());
}

async function pass(ms: number, isDone: () => boolean = () => false): Promise<void> {
  for (let passed = 0; passed < ms && !isDone(); passed += 5_000) {
    await sim.clock.advance(4_900);
    await sim.run(sim.clock.sleep(100));
  }
}

async function waitUntilRunning(name: string): Promise<void> {
  const isDone = () =>
    listImages()[0] === version(name) && sim.deps.store.attempt('shop') === null && readReady()?.status === 'True';
  await pass(20 * MINUTE, isDone);
  expect([listImages(), readReady()?.status]).toEqual([[version(name)], 'True']);
}

/** Makes the containers of a version crash, whichever name they are created from. */
function breakVersion(name: string): void {
  const behaviour = behaviours.crashLoop;
  sim.world.engine.addImage({ id: version(name), digests: [], labels: {}, behaviour }, null);
}

describe('a tag that moved on the engine', () => {
  it('is no drift, and a removed container gets the deployed image', async () => {
    await install(HOOKS);
    sim.world.moveTag(IMAGE, '2');
    expect(await sim.apply()).toBeNull();
    removeContainers();
    await sim.apply();
    expect([listImages(), listRuns()[0]?.operation, listLastPhases()]).toEqual([[version('1')], 'heal', []]);
    expect(sim.world.engine.imageId(IMAGE)).toBe(version('2'));
    expect(await sim.apply()).toBeNull();
  });

  it('is ignored with a record of an older release too', async () => {
    await install();
    const { images: _images, ...old } = sim.deps.store.applied('shop')!;
    sim.deps.store.putApplied({ ...old, imageIds: { web: sim.world.moveTag(IMAGE, '2') } });
    expect(await sim.apply()).toBeNull();
  });

  it('does not give new replicas another image', async () => {
    await install();
    sim.world.moveTag(IMAGE, '2');
    sim.source.push({ 'stacks/shop/compose.yaml': compose(', scale: 2') });
    await sim.apply();
    expect(listImages()).toEqual([version('1'), version('1')]);
    expect(await sim.apply()).toBeNull();
  });

  it('does not come with a commit that changes another service', async () => {
    await install();
    sim.world.moveTag(IMAGE, '2');
    sim.source.push({ 'stacks/shop/compose.yaml': `${compose()}  side: { image: "windlass-test/web:1" }\n` });
    await sim.apply();
    expect(sim.deps.store.applied('shop')?.imageIds['web']).toBe(version('1'));
  });

  it('is drift once another tool has replaced the container', async () => {
    await install();
    const [container] = sim.world.containersOf('shop');
    removeContainers();
    sim.world.engine.start(sim.world.engine.create({ ...container!.spec, imageId: sim.world.moveTag(IMAGE, '2') }));
    expect(await sim.evaluate()).toMatchObject([
      { diff: { situation: 'drift', changes: [{ cause: 'image-differs' }] } },
    ]);
    await apply();
    expect([sim.deps.store.applied('shop')?.imageIds, await sim.apply()]).toEqual([{ web: version('2') }, null]);
  });

  it('is followed when a commit changes the service', async () => {
    await install();
    sim.world.moveTag(IMAGE, '2');
    sim.source.push({ 'stacks/shop/compose.yaml': compose(', environment: { A: b }') });
    await sim.apply();
    expect(sim.deps.store.applied('shop')?.imageIds).toEqual({ web: version('2') });
  });

  it('does not keep a pruned image from being pulled by its digest', async () => {
    await install();
    sim.world.moveTag(IMAGE, '2');
    removeContainers();
    sim.world.engine.images.delete(version('1'));
    await sim.apply();
    expect([listImages(), sim.world.engine.imageId(IMAGE)]).toEqual([[version('1')], version('2')]);
  });

  it('is no substitute for a pruned image without a digest, until the operator applies it', async () => {
    sim.world.addImage(IMAGE);
    await install();
    sim.world.moveTag(IMAGE, '2');
    removeContainers();
    sim.world.engine.images.delete(version('1'));
    expect([(await sim.apply())?.failures.get('shop')?.code, listImages()]).toEqual(['IMAGE_MISSING', []]);
    await apply();
    expect(listImages()).toEqual([version('2')]);
  });

  it('is an update with hooks for a manual apply, each time that it moves', async () => {
    await install(HOOKS);
    for (const name of ['2', '3']) {
      sim.world.moveTag(IMAGE, name);
      expect((await plan())?.diff).toMatchObject({ situation: 'update', changes: [{ cause: 'image-moved' }] });
      await apply();
      expect(listImages()).toEqual([version(name)]);
      expect(listRuns()[0]?.hooks).toMatchObject([
        { phase: 'pre_update', actions: [{ result: 'done' }] },
        { phase: 'post_update' },
      ]);
      expect(await plan()).toBeUndefined();
    }
  });

  it('is rolled back after a failed manual apply, and offered again after a resume', async () => {
    await install(`${HOOKS}onFailure: rollback\n`);
    sim.world.addImage(IMAGE, { version: '2', behaviour: behaviours.crashLoop });
    expect([...(await apply()).failures.keys()]).toEqual(['shop']);
    expect([listImages(), listLastPhases()]).toEqual([[version('1')], ['post_rollback']]);
    expect(await plan()).toBeUndefined();
    liftHolds(sim.ctx, 'shop');
    expect((await plan())?.diff.changes).toMatchObject([{ cause: 'image-moved' }]);
  });
});

describe('a tag that moved in the registry', () => {
  it('is deployed with hooks by the stacks that have a schedule', async () => {
    await install(HOOKS, {
      'fleet.yaml': `apiVersion: windlass/v1\nkind: Fleet\ndefaults:\n  ${SCHEDULE}`,
      'stacks/blog/compose.yaml': compose(),
      'stacks/blog/stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\nimageUpdates: { schedule: never }\n',
    });
    await startController();
    sim.world.publish(IMAGE, '2');
    await waitUntilRunning('2');
    expect([listLastPhases(), listEvents('ImageFound').length]).toEqual([['pre_update', 'post_update'], 1]);
    expect(sim.world.engine.imageId(IMAGE)).toBe(version('2'));
    await pass(6 * MINUTE);
    expect(sim.world.containersOf('blog').map(({ spec }) => spec.imageId)).toEqual([version('1')]);
    expect(listRuns()).toHaveLength(2);
  });

  it('is only reported and listed in the mode notify, until it is applied', async () => {
    const fleet =
      'apiVersion: windlass/v1\nkind: Fleet\ndefaults: { imageUpdates: { schedule: never, mode: notify } }\n';
    await install(SCHEDULE, { 'fleet.yaml': fleet });
    const sent: Notification[] = [];
    const send = async (notification: Notification) => {
      sent.push(notification);
      return { outcome: 'delivered' };
    };
    Object.assign(sim.deps, { receivers: [{ name: 'ops', kind: 'webhook', send }] });
    const listUpdates = () => listStacks(sim.ctx).find(({ name }) => name === 'shop')?.availableUpdates;
    await startController();
    sim.world.publish(IMAGE, '2');
    await pass(11 * MINUTE);
    sim.source.push({ 'stacks/shop/compose.yaml': compose(', environment: { A: b }') });
    await pass(2 * MINUTE);
    expect([listImages(), listRuns().length, readReady()?.status]).toEqual([[version('1')], 2, 'True']);
    expect(sent.filter(({ topic }) => topic === 'image')).toMatchObject([
      { status: 'notice', reason: 'ImageAvailable', stack: 'shop' },
    ]);
    expect(listUpdates()).toMatchObject([{ service: 'web', image: IMAGE }]);
    const io = { width: 100, paint: (_: string, text: string) => text };
    expect(formatStatuses(io, listStacks(sim.ctx), sim.clock.nowMs())).toContain(`shop: new image for web: ${IMAGE}`);
    await apply();
    expect([listImages(), listUpdates()]).toEqual([[version('2')], undefined]);
  });

  it('waits for the window, while the old image is healed', async () => {
    const hour = (new Date(sim.clock.nowMs()).getUTCHours() + 12) % 24;
    await install(`${SCHEDULE}windows: [{ allow: "0 ${hour} * * *", duration: 1h }]\n`);
    await startController();
    sim.world.publish(IMAGE, '2');
    await pass(10 * MINUTE, () => readReady()?.reason === 'OutsideWindow');
    expect((await plan())?.diff).toMatchObject({ situation: 'update', changes: [{ cause: 'image-moved' }] });
    removeContainers();
    await pass(MINUTE);
    expect([listImages(), readReady()?.reason]).toEqual([[version('1')], 'OutsideWindow']);
  });

  it('is rolled back if it fails, and only a newer image is tried', async () => {
    await install(`${SCHEDULE}onFailure: rollback\n`);
    await startController();
    breakVersion('2');
    sim.world.publish(IMAGE, '2');
    await pass(20 * MINUTE);
    expect(listRuns().map(({ operation, outcome }) => `${operation} ${outcome}`)).toEqual([
      'rollback succeeded',
      'deploy failed',
      'deploy succeeded',
    ]);
    expect([listImages(), sim.world.engine.imageId(IMAGE)]).toEqual([[version('1')], version('1')]);
    sim.world.publish(IMAGE, '3');
    await waitUntilRunning('3');
  });

  it('replaces a failed update, and runs the pre hooks again', async () => {
    await install(SCHEDULE + HOOKS);
    await startController();
    breakVersion('2');
    sim.world.publish(IMAGE, '2');
    await pass(7 * MINUTE);
    expect([listImages(), readReady()?.status]).toEqual([[version('2')], 'False']);
    sim.world.publish(IMAGE, '3');
    await waitUntilRunning('3');
    expect(listLastPhases()).toEqual(['pre_update', 'post_update']);
  });

  it('leaves the old server running and healed if its migration fails, until a newer image passes', async () => {
    const wait = ', depends_on: { migrate: { condition: service_completed_successfully } }';
    sim.world.publish(IMAGE, '1');
    sim.source.push({
      'stacks/shop/compose.yaml': `${compose(wait)}  migrate: { image: "${IMAGE}", command: "true" }\n`,
      ...settings(SCHEDULE),
    });
    await apply();
    await startController();
    sim.world.setBehaviour('shop/migrate', behaviours.exit1);
    sim.world.publish(IMAGE, '2');
    await pass(20 * MINUTE);
    expect(listRuns().filter(({ outcome }) => outcome === 'failed')).toHaveLength(1);
    const findServer = () => sim.world.containersOf('shop').find(({ name }) => name === 'shop-web-1');
    sim.world.engine.remove(findServer()!);
    await pass(MINUTE);
    expect(findServer()).toMatchObject({ state: 'running', spec: { imageId: version('1') } });
    sim.world.setBehaviour('shop/migrate', null);
    sim.world.publish(IMAGE, '3');
    await pass(10 * MINUTE, () => readReady()?.status === 'True');
    expect(listImages()).toEqual([version('3'), version('3')]);
  });

  it('stays rolled back after a manual rollback', async () => {
    await install(SCHEDULE + HOOKS);
    await startController();
    sim.world.publish(IMAGE, '2');
    await waitUntilRunning('2');
    await recordRollback(sim.ctx, 'shop', undefined);
    await sim.run(controller!.resync('test'));
    await waitUntilRunning('1');
    await pass(11 * MINUTE);
    expect([listImages(), listLastPhases(), await plan()]).toEqual([[version('1')], ['post_rollback'], undefined]);
  });

  it('changes nothing during an outage, which is reported once', async () => {
    await install(SCHEDULE);
    await startController();
    sim.world.registry.clear();
    await pass(16 * MINUTE);
    expect([listEvents('ImageCheckFailed').length, listRuns().length, readReady()?.status]).toEqual([1, 1, 'True']);
    sim.world.publish(IMAGE, '2');
    await waitUntilRunning('2');
    expect(listEvents('ImageCheckRecovered')).toHaveLength(1);
  });

  it('repeats a failed check only for the image that failed', async () => {
    const other = 'registry.test/other:latest';
    sim.world.publish(other, '1');
    await install('imageUpdates: { schedule: "0 * * * *" }\n');
    sim.source.push({ 'stacks/shop/compose.yaml': `${compose()}  worker: { image: "${other}" }\n` });
    await apply();
    sim.world.registry.delete(other);
    const stack = (await sim.evaluate()).flatMap((one) => (one.kind === 'evaluated' ? one.stack : []))[0]!;
    const check = () => sim.run(checkRegistry(sim.ctx, stack, new Map(), new AbortController().signal));
    expect([...(await check()).newFailures.keys()]).toEqual([other]);
    sim.world.publish(IMAGE, '2');
    sim.world.publish(other, '2');
    expect((await check()).found.map(({ to }) => to.reference)).toEqual([other]);
    await sim.clock.advance(60 * MINUTE);
    expect((await check()).found.map(({ to }) => to.reference)).toEqual([IMAGE]);
  });

  it('needs a valid schedule', async () => {
    sim.source.push({ 'stacks/shop/compose.yaml': compose(), ...settings('imageUpdates: { schedule: daily }\n') });
    expect(await sim.evaluate()).toMatchObject([{ kind: 'invalid', diagnostics: [{ code: 'SPEC_INVALID' }] }]);
  });
});

describe('a rebuild for another platform on the containerd image store', () => {
  beforeEach(() => {
    sim.world.hasContainerdStore = true;
  });

  function publishRebuild(name: string): void {
    sim.world.builtContents.set(version(`${name}-rebuilt`), version(name));
    sim.world.publish(IMAGE, `${name}-rebuilt`);
  }

  it('is no update, but a later release is', async () => {
    await install(SCHEDULE);
    await startController();
    publishRebuild('1');
    await pass(7 * MINUTE);
    expect(listEvents('ImageFound')).toEqual([]);
    expect(listRuns()).toHaveLength(1);
    sim.world.publish(IMAGE, '2');
    await waitUntilRunning('2');
  });

  it('is not applied after a pull by hand', async () => {
    await install();
    publishRebuild('1');
    await sim.run(sim.deps.engine.pull(IMAGE, new AbortController().signal));
    expect(sim.world.engine.imageId(IMAGE)).toBe(version('1-rebuilt'));
    await apply();
    expect(listImages()).toEqual([version('1')]);
    expect(listRuns()).toHaveLength(1);
  });

  it('does not bring back an image that was rolled back', async () => {
    await install(`${SCHEDULE}onFailure: rollback\n`);
    await startController();
    breakVersion('2');
    sim.world.publish(IMAGE, '2');
    await pass(20 * MINUTE, () => listRuns()[0]?.operation === 'rollback');
    publishRebuild('2');
    await pass(12 * MINUTE);
    expect(listImages()).toEqual([version('1')]);
    expect(listEvents('ImageFound')).toHaveLength(1);
    const runs = listRuns().length;
    await sim.run(sim.deps.engine.pull(IMAGE, new AbortController().signal));
    await apply();
    expect(listImages()).toEqual([version('1')]);
    expect(listRuns()).toHaveLength(runs);
  });
});

describe('the containerd image store', () => {
  beforeEach(() => {
    sim.world.hasContainerdStore = true;
  });

  it('keeps an image that was made by hand, and says so once', async () => {
    await install(SCHEDULE);
    sim.world.moveTag(IMAGE, 'by-hand');
    await apply();
    await startController();
    await pass(11 * MINUTE);
    expect(listImages()).toEqual([version('by-hand')]);
    expect([listEvents('ImageNotFollowed').length, listEvents('ImageCheckFailed').length]).toEqual([1, 0]);
  });

  it('follows an image that was there before, if the registry has it', async () => {
    sim.world.addImage(IMAGE);
    await install(SCHEDULE);
    await startController();
    sim.world.publish(IMAGE, '2');
    await waitUntilRunning('2');
  });

  it('follows a pulled image that the registry has deleted since', async () => {
    await install(SCHEDULE);
    await startController();
    sim.world.published.clear();
    sim.world.publish(IMAGE, '2');
    await waitUntilRunning('2');
  });
});
