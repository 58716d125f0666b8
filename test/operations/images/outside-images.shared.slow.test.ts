// What a heal does once something else has started another image on a service's data, on the simulated engine.
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { acceptHolds } from '../../../src/app/deployments/accept-hold.ts';
import { triggerReconcile } from '../../../src/app/system/controller-link.ts';
import { Controller } from '../../../src/controller/controller.ts';
import type { Notification } from '../../../src/core/notify/notification.ts';
import { listDeployedVersions } from '../../../src/operations/reconcile/list-versions.ts';
import { recordRollback } from '../../app/record-rollback.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const IMAGE = 'registry.test/app:1';
const OTHER_TAG = 'registry.test/app:2';
const BUILT_AT_MS = Date.UTC(2024, 0, 1);
const DAY = 86_400_000;

const shop = ({ image = IMAGE, app = ', volumes: ["data:/data"]', side = '', more = '', settings = '' } = {}) => ({
  'shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\n${settings}`,
  'shop/compose.yaml': `services:
  app: { image: "${image}", restart: always${app} }
  side: { image: "windlass-test/web:1", restart: always${side} }
${more}volumes: { data: {} }
`,
});

let sim: SimEnvironment;
let controller: Controller;
let deployed: string;
let sent: Notification[];

beforeEach(() => {
  sim = new SimEnvironment();
  deployed = sim.world.addImage(IMAGE, { builtAtMs: BUILT_AT_MS });
  sent = [];
  const send = async (notification: Notification) => {
    sent.push(notification);
    return { outcome: 'delivered' };
  };
  Object.assign(sim.deps, { receivers: [{ name: 'ops', kind: 'webhook', send }] });
});

afterEach(async () => {
  await sim.run(controller.stop());
  sim.dispose();
});

const pass = (ms: number) => sim.run(sim.clock.sleep(ms));
const find = (service: string) => sim.world.containersOf('shop').find(({ name }) => name === `shop-${service}-1`);
const readImage = (service = 'app') => (find(service)?.state === 'running' ? find(service)?.spec.imageId : undefined);
const readReady = () => sim.deps.store.conditions('shop').find(({ type }) => type === 'Ready');
const readRecorded = () => sim.deps.store.applied('shop')?.images?.['app']?.id;
const isReady = () => readReady()?.status === 'True';
const isHeld = () => readReady()?.reason === 'ImageReplaced';

async function until(isDone: () => boolean): Promise<void> {
  for (let waitedMs = 0; waitedMs < 120_000 && !isDone(); waitedMs += 250) await pass(250);
  expect(isDone(), JSON.stringify(sim.deps.store.conditions('shop'))).toBe(true);
}

async function startController(): Promise<void> {
  controller = new Controller({ deps: sim.deps, pollMs: 1_000, intervalMs: 1e9, log: () => {} });
  await sim.run(controller.start());
}

async function install(files: Record<string, string> = shop()): Promise<void> {
  sim.source.push(files);
  await startController();
  await until(isReady);
}

async function commit(files: Record<string, string>): Promise<void> {
  sim.source.push(files);
  await pass(2_000);
}

/** Replaces the service's container as Watchtower does. Returns the ID of its image. */
function replace(image: string, builtAtMs: number | undefined, { service = 'app', starts = true } = {}): string {
  const imageId = sim.world.addImage(image, { version: 'outside', builtAtMs });
  const { engine } = sim.world;
  const old = find(service)!;
  engine.remove(old);
  const container = engine.create({ ...old.spec, image, imageId });
  if (starts) engine.start(container);
  return imageId;
}

describe('a newer image of the same tag', () => {
  it('becomes the recorded one, with one alert, for later heals and unrelated commits', async () => {
    await install();
    const newer = replace(IMAGE, BUILT_AT_MS + DAY);
    await until(() => readRecorded() === newer);
    sim.world.remove('shop-app-1');
    await until(() => readImage() === newer && isReady());
    await commit(shop({ side: ', environment: { A: b }' }));
    await until(isReady);
    await pass(30_000);
    expect(readImage()).toBe(newer);
    expect(sent.filter(({ topic }) => topic === 'image')).toMatchObject([
      { reason: 'ImageRecorded', level: 'warning' },
    ]);
    expect(listDeployedVersions(sim.deps, 'shop').map(({ images }) => images?.['app']?.id)).toEqual([
      newer,
      newer,
      deployed,
    ]);
  });

  it('is recorded although its container has stopped and the old image is deleted', async () => {
    await install();
    const newer = replace(IMAGE, BUILT_AT_MS + DAY);
    sim.world.stop('shop-app-1');
    sim.world.engine.images.delete(deployed);
    await until(() => readImage() === newer && isReady());
    expect(readRecorded()).toBe(newer);
  });

  it('is recorded for a service whose data is in its database, and for one that shares its image', async () => {
    sim.world.addImage('postgres:16');
    const more = `  db: { image: "postgres:16", volumes: ["data:/data"] }\n  worker: { image: "${IMAGE}" }\n`;
    await install(shop({ app: ', depends_on: [db]', more }));
    const newer = replace(IMAGE, BUILT_AT_MS + DAY);
    replace(IMAGE, BUILT_AT_MS + DAY, { service: 'worker' });
    await until(() => readRecorded() === newer);
    await pass(10_000);
    expect([readImage(), readImage('worker')]).toEqual([newer, newer]);
  });

  it('is kept by the retries and the revert of a deploy that has failed', async () => {
    await install();
    await commit(shop({ side: ', command: [sh, -c, "exit 1"]' }));
    await until(() => Boolean(sim.deps.store.attempt('shop')?.lastFault));
    await pass(1_500);
    const newer = replace(IMAGE, BUILT_AT_MS + DAY);
    await until(() => readRecorded() === newer);
    await pass(120_000);
    await commit(shop());
    await until(isReady);
    expect(readImage()).toBe(newer);
  });

  it('is left by a rollback, which returns to the former image', async () => {
    await install();
    const newer = replace(IMAGE, BUILT_AT_MS + DAY);
    await until(() => readRecorded() === newer);
    await sim.run(recordRollback(sim.ctx, 'shop', undefined));
    await sim.run(triggerReconcile(sim.ctx, 'shop', false, 60_000, 'test'));
    await until(() => readImage() === deployed && readRecorded() === deployed);
  });

  it.each([IMAGE, OTHER_TAG])('is not undone by a heal that the stop of the old container began: %s', async (image) => {
    await install();
    const { engine } = sim.deps;
    const { start } = engine;
    let newer = '';
    engine.start = async (id, signal) => {
      await start(id, signal);
      newer ||= replace(image, BUILT_AT_MS + DAY);
    };
    sim.world.stop('shop-app-1');
    await until(() => newer !== '' && (image === IMAGE ? isReady() && readRecorded() === newer : isHeld()));
    await pass(30_000);
    expect(readImage()).toBe(newer);
  });
});

describe('an image that is healed', () => {
  it.each([
    ['of a service without data', { app: '' }, IMAGE, DAY, true],
    ['of a service that only reads', { app: ', volumes: ["data:/data:ro"]' }, OTHER_TAG, DAY, true],
    ['that never started', {}, OTHER_TAG, DAY, false],
    ['that is older and has the same tag', {}, IMAGE, -DAY, true],
  ])('is one %s', async (_, files, image, ageMs, starts) => {
    await install(shop(files));
    replace(image, BUILT_AT_MS + ageMs, { starts });
    await until(() => readImage() === deployed && isReady());
    expect(readRecorded()).toBe(deployed);
  });

  it('is one that an outdated checkout names, and that was deployed before', async () => {
    await install();
    const newer = sim.world.addImage(OTHER_TAG, { builtAtMs: BUILT_AT_MS + DAY });
    const { spec } = find('app')!;
    await commit(shop({ image: OTHER_TAG }));
    await until(() => readRecorded() === newer && isReady());
    sim.world.remove('shop-app-1');
    sim.world.engine.start(sim.world.engine.create(spec));
    await until(() => readImage() === newer && isReady());
  });
});

describe.each([
  ['another tag', OTHER_TAG, BUILT_AT_MS + DAY],
  ['an image whose age cannot be told', IMAGE, undefined],
])('%s', (_, image, builtAtMs) => {
  let outside: string;
  beforeEach(async () => {
    await install();
    outside = replace(image, builtAtMs);
    await until(isHeld);
  });

  it('is left running, while the other services are healed', async () => {
    sim.world.remove('shop-side-1');
    await until(() => readImage('side') !== undefined);
    await commit(shop({ side: ', environment: { A: b }' }));
    await pass(30_000);
    expect(readImage()).toBe(outside);
    expect(isHeld()).toBe(true);
  });

  it.each(['stop', 'remove'] as const)('is remembered after a %s and a restart of the controller', async (action) => {
    await sim.run(controller.stop());
    sim.world[action]('shop-app-1');
    await startController();
    await pass(60_000);
    expect(readImage()).toBeUndefined();
    expect(isHeld()).toBe(true);
  });

  it.each([
    ['is invalid', { ...shop(), 'shop/compose.yaml': 'services: [' }],
    ['lacks an image', shop({ more: '  extra: { image: "registry.test/missing:1" }\n' })],
  ])('is not replaced by the heal while a newer commit %s', async (_, files) => {
    await commit(files);
    sim.world.remove('shop-app-1');
    sim.world.stop('shop-side-1');
    await until(() => readImage('side') !== undefined);
    await pass(60_000);
    expect(readImage()).toBeUndefined();
  });

  it('is kept by the commit that the status names', async () => {
    const [, named] = /`image: (\S+)`/.exec(sim.deps.state.stack.startHolds.get('shop')?.cure ?? '') ?? [];
    await commit(shop({ image: named! }));
    await until(() => isReady() && readRecorded() === outside);
    expect(readImage()).toBe(outside);
  });

  it('is replaced once an operator accepts that, which covers no later replacement', async () => {
    const call = { trigger: 'test', note: () => {}, signal: new AbortController().signal };
    await sim.run(acceptHolds(sim.ctx, { stacks: ['shop'], acceptLoss: true }, call));
    await sim.run(triggerReconcile(sim.ctx, 'shop', false, 60_000, 'test'));
    await until(() => readImage() === deployed && isReady());
    replace(image, builtAtMs);
    await until(isHeld);
  });
});

it('leaves another tag to `drift: warn`, which only reports it', async () => {
  await install(shop({ settings: 'drift: warn\n' }));
  const outside = replace(OTHER_TAG, BUILT_AT_MS + DAY);
  await until(() =>
    sim.deps.store.conditions('shop').some(({ type, status }) => type === 'Drifted' && status === 'True'),
  );
  expect(readImage()).toBe(outside);
  expect(isReady()).toBe(true);
});
