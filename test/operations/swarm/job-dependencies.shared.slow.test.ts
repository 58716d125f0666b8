// On Swarm too, a deploy's job gets what its service depends on, and old code does not return after it.
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { JOB_LABELS } from '../../../src/core/swarm/job-service.ts';
import type { ServiceSpec } from '../../../src/core/swarm/objects.ts';
import { READY } from '../../controller/node-fleet.ts';
import { CRASHING, SwarmFixture, WEB } from '../runtime/swarm-fixture.ts';

const NEW = { image: 'windlass-test/web:2' };
const DATA = { volumes: ['data:/data'], deploy: { placement: { constraints: ['node.hostname == worker1'] } } };
const HOOKS = 'hooks: { pre_install: [{ job: migrate }], pre_update: [{ job: migrate }] }';

let shop: SwarmFixture;
/** Each job, with the services and image tags that ran when it started. */
let jobs: { readonly spec: ServiceSpec; readonly running: readonly string[] }[];

const listRunning = (): string[] =>
  shop.swarm
    .observe()
    .services.flatMap(({ Spec }) =>
      shop.swarm
        .liveTasks(Spec.Name)
        .filter(({ Status }) => Status.State === 'running')
        .map((task) => `${Spec.Name.slice('shop_'.length)}:${task.Spec.ContainerSpec.Image.at(-1)}`),
    )
    .sort();

function declareJob(fields: string): void {
  shop.push({ 'stacks/shop/migrate.job.yaml': `apiVersion: windlass/v1\nkind: Job\nservice: app\n${fields}\n` });
}

function declare(app: object, services: object, hooks = HOOKS): void {
  const rest = { volumes: { data: {} }, networks: { back: {} } };
  shop.declare({ app: { depends_on: ['db'], ...app }, ...services }, hooks, rest);
}

async function deploy(...declaration: Parameters<typeof declare>): Promise<void> {
  declare(...declaration);
  expect(await shop.apply()).toBeUndefined();
}

beforeEach(() => {
  shop = new SwarmFixture();
  jobs = [];
  const create = shop.swarm.createService.bind(shop.swarm);
  vi.spyOn(shop.swarm, 'createService').mockImplementation((spec) => {
    if (spec.Labels?.[JOB_LABELS.owner]) jobs.push({ spec, running: listRunning() });
    return create(spec);
  });
  declareJob('script: echo migrated');
});
afterEach(() => shop.dispose());

it('starts only the dependencies for an install, and updates no working one first', async () => {
  shop.world.setBehaviour('shop/db', { kind: 'serve', readyMs: 4_000 });
  await deploy({ ...WEB, depends_on: ['pool'] }, { pool: { ...WEB, depends_on: ['db'] }, db: WEB, other: WEB });
  expect(jobs[0]?.running).toEqual(['db:1', 'pool:1']);
  expect(shop.listCalls().filter((call) => call.startsWith('update'))).toEqual([]);
  await deploy(NEW, { db: NEW });
  expect(jobs[1]?.running).toEqual(['app:1', 'db:1', 'other:1', 'pool:1']);
});

it('starts nothing for a job that opts out', async () => {
  declareJob('script: echo migrated\nstart_dependencies: false');
  await deploy(WEB, { db: WEB });
  expect(jobs[0]?.running).toEqual([]);
});

it.each([
  ['crashes', CRASHING],
  ['has no image', { image: 'windlass-test/none:1' }],
  ['has no node', { ...WEB, deploy: { placement: { constraints: ['node.hostname == none'] } } }],
])('gets the fix of a database that %s past the job', async (_, broken) => {
  await deploy(WEB, { db: WEB });
  declare(WEB, { db: broken }, `${HOOKS}\ntimeout: 10s`);
  expect(await shop.apply()).toBeDefined();
  await deploy(WEB, { db: NEW });
  expect(jobs.at(-1)?.running).toEqual(['app:1', 'db:2']);
});

it('does not wait for the timeout of a database whose node is lost', async () => {
  const on = (node: string) => ({ deploy: { placement: { constraints: [`node.hostname == ${node}`] } } });
  await deploy(WEB, { db: { ...WEB, ...on('worker1') } });
  shop.swarm.setNodeState('worker1', 'down');
  const startMs = shop.sim.clock.nowMs();
  await deploy(WEB, { db: { ...NEW, ...on('worker2') } });
  expect(jobs.at(-1)?.running).toContain('db:2');
  expect(shop.sim.clock.nowMs() - startMs).toBeLessThan(60_000);
});

it('runs the job although its dependency does not start', async () => {
  declare(WEB, { db: CRASHING });
  expect(await shop.apply()).toMatchObject({ code: 'SERVICE_CRASHED' });
  expect(jobs).toHaveLength(1);
});

it.each([
  ['is renamed', {}, 'remove shop_old'],
  ['gives up its data', { old: WEB }, 'update shop_old'],
])('first ends a predecessor that %s', async (_, kept, call) => {
  await deploy({ ...WEB, depends_on: ['old'] }, { old: { ...WEB, ...DATA }, other: WEB });
  await deploy(WEB, { db: { ...WEB, ...DATA }, ...kept });
  expect(shop.listCalls().slice(0, 2)).toEqual([call, 'create shop_db']);
  expect(jobs.at(-1)?.running).toEqual(['app:1', 'db:1', 'other:1']);
});

it('joins the job to the network that a working dependency is about to leave', async () => {
  await deploy(WEB, { db: WEB });
  await deploy({ ...WEB, networks: ['back'] }, { db: { ...WEB, networks: ['back'] } });
  expect(jobs.map(({ spec }) => spec.TaskTemplate.Networks?.map(({ Target }) => Target))).toEqual([
    ['shop_default'],
    ['shop_back', 'shop_default'],
  ]);
});

const STOPS_WORKER = 'hooks: { pre_update: [{ scale: { worker: 0 } }, { job: migrate }] }';

it.each(['success', 'crash', 'failure'])('brings a stopped worker back after a %s', async (ending) => {
  await deploy(WEB, { db: WEB, worker: WEB }, STOPS_WORKER);
  const update = shop.swarm.updateService.bind(shop.swarm);
  const sent: string[] = [];
  let isDisturbed = ending === 'success';
  vi.spyOn(shop.swarm, 'updateService').mockImplementation((id, change) => {
    const isApp = shop.swarm.service(id).Spec.Name === 'shop_app';
    if (isApp && !isDisturbed) {
      isDisturbed = true;
      if (ending === 'failure') throw new Fault('ENGINE_REFUSED', 'no');
      shop.world.crashAt(1, 'before', 'mutating');
    }
    update(id, change);
    const { Mode, TaskTemplate } = shop.swarm.service(id).Spec;
    if (!isApp) sent.push(`${Mode?.Replicated?.Replicas} of version ${TaskTemplate.ContainerSpec.Image.at(-1)}`);
  });
  declare(NEW, { db: WEB, worker: NEW }, STOPS_WORKER);
  await shop.apply();
  if (ending === 'crash') {
    expect(sent).toEqual(['0 of version 1']);
    shop.sim.crash();
    await shop.start();
    await shop.until({ shop: READY });
  }
  expect(jobs).toHaveLength(1);
  expect(sent).toEqual(['0 of version 1', `1 of version ${ending === 'failure' ? 1 : 2}`]);
});
