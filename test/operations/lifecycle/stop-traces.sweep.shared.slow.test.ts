// Pins the order of the engine calls and state writes of each kind of deliberate stop, with and without a crash.
// After a change that is meant to alter that order, run this file with `--update` and review the files in stop-traces/.
import { describe, expect, it } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import type { Attempt } from '../../../src/core/state/applied.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { listInterruptedStacks, resumeInterruptedWork } from '../../../src/operations/lifecycle/resume-interrupted.ts';
import { runHookManually } from '../../../src/operations/lifecycle/run-hook.ts';
import { scaleStack } from '../../../src/operations/lifecycle/scale.ts';
import { runLifecycleAction } from '../../../src/operations/lifecycle/start-stop.ts';
import { uninstall } from '../../../src/operations/lifecycle/uninstall.ts';
import { executeRequestOperation } from '../../../src/operations/requests/request-operation.ts';
import type { EvaluatedStack } from '../../../src/operations/resolve/evaluated-stack.ts';
import type { CloneRecord } from '../../../src/state/records/clone.ts';
import type { RestoreRecord } from '../../../src/state/records/restore.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';
import { declareShop, pinTo, SwarmDataWorld } from '../../sim/swarm-data-world.ts';
import { type SelectWrite, Trace } from '../../sim/trace.ts';
import { everyNth, sweep } from '../../sweep.ts';
import { breakTarget, Fleet } from '../restore/move-to-node-fixture.ts';
import { planWork } from '../restore/partial-fixture.ts';
import { worlds } from '../restore/restore-fixture.ts';
import { addUnmanaged, apply, failDeploy, READER } from '../restore/switch-fixture.ts';

/** Shows the records of stops. Of a larger record it shows the part about stops, and only when that part changes. */
function selectStops(): SelectWrite {
  const shown = new Map<string, string>();
  const ifChanged = (key: string, part: unknown): unknown => {
    const text = JSON.stringify(part ?? null);
    if (text === (shown.get(key) ?? 'null')) return null;
    shown.set(key, text);
    return part ?? '';
  };
  return ({ method, key, value }) => {
    if (/^(quiesced|client-stop|moving)\//.test(key)) return value ?? '';
    if (/Hold$|^deleteStack$/.test(method)) return '';
    if (/Attempt$/.test(method)) return ifChanged(key, (value as Attempt | undefined)?.stopped);
    const record = value as Partial<RestoreRecord & CloneRecord & { captured: object }> | undefined;
    return /Value$/.test(method)
      ? ifChanged(key, record?.switch?.users ?? record?.restartPolicies ?? record?.captured)
      : null;
  };
}

interface Scenario {
  readonly world: RestoreWorld;
  readonly run: () => Promise<unknown>;
  /** What follows a crash. By default, crash recovery alone. */
  readonly resume?: () => Promise<unknown>;
}

const IMAGE = 'image: windlass-test/busybox:1';
const WRITER = `${IMAGE}, restart: always, volumes: ["data:/data"]`;
const toDocument = (kind: string, fields: object): string =>
  JSON.stringify({ apiVersion: 'windlass/v1', kind, ...fields });
const toShop = (services: string, settings: object = {}) => ({
  'stacks/shop/compose.yaml': `services: { ${services} }\nvolumes: { data: {} }`,
  'stacks/shop/stack.yaml': toDocument('Stack', settings),
});

async function deploy(...commits: readonly Record<string, string>[]): Promise<RestoreWorld> {
  const world = new RestoreWorld();
  worlds.push(world);
  world.sim.world.addImage('redis:7');
  for (const files of commits) await apply(world, files);
  world.data.set('shop_data', 'rows');
  return world;
}

const backUp = ({ sim, ctx }: RestoreWorld) => sim.run(backup(ctx, 'shop', { signal: never }));
const toBackup = (world: RestoreWorld): Scenario => ({ world, run: () => backUp(world) });

async function toRequest(world: RestoreWorld, fields: object): Promise<Scenario> {
  const work = await planWork(world, fields);
  const run = () => world.sim.run(executeRequestOperation(world.ctx, 'r1', work, { signal: never }));
  return { world, run, resume: run };
}

const toRestore = async (world: RestoreWorld): Promise<Scenario> =>
  toRequest(world, { archive: (await backUp(world)).archive });

async function toUpdate(first: Record<string, string>, second: Record<string, string>): Promise<Scenario> {
  const world = await deploy(first);
  world.sim.source.push(second);
  const run = () => world.sim.apply();
  return { world, run, resume: run };
}

async function toMoveToNode(prepare: (fleet: Fleet) => void = () => {}): Promise<Scenario> {
  const fleet = await Fleet.deploy();
  prepare(fleet);
  return toRequest(fleet.world, { kind: 'Move', stack: 'shop@a', node: 'b' });
}

const ORDERED = `db: { ${WRITER} }, web: { ${WRITER}, depends_on: [db] }`;
const toHooked = (version: number, script: string) => ({
  ...toShop(`web: { ${WRITER}, labels: { version: "${version}" } }`, {
    hooks: { pre_update: [{ scale: { web: 0 } }, { job: 'migrate' }] },
  }),
  'stacks/shop/migrate.job.yaml': toDocument('Job', { service: 'web', script }),
});
const toMigrated = (script: string) =>
  toShop(`seed: { ${IMAGE}, command: [sh, -c, "${script}"], volumes: ["data:/data"] },
    web: { ${WRITER}, labels: { script: "${script}" }, depends_on: { seed: { condition: service_completed_successfully } } }`);
const SERVER = toShop(
  `db: { image: "redis:7", volumes: ["data:/data"] }, web: { ${IMAGE}, restart: always, environment: { DB_HOST: db } }`,
);
const toClient = (settings: object = {}) => ({
  'stacks/blog/stack.yaml': toDocument('Stack', { dependsOn: ['shop'], ...settings }),
  'stacks/blog/compose.yaml': `services:
  app: { ${IMAGE}, restart: always, environment: { DB_HOST: db } }
  worker: { ${IMAGE}, restart: unless-stopped, environment: { DB_HOST: db } }
networks: { default: { external: true, name: shop_default } }`,
});

async function deploySharedData(): Promise<RestoreWorld> {
  const world = await deploy(toShop(`web: { ${WRITER} }`), { 'stacks/reader/compose.yaml': READER });
  addUnmanaged(world, 'by-hand');
  world.sim.world.pause('by-hand');
  return world;
}

async function deployOnSwarm(files: Record<string, string>): Promise<SwarmDataWorld> {
  const world = new SwarmDataWorld();
  worlds.push(world);
  world.sim.world.addImage('redis:7');
  await world.deploy(files);
  world.fill('sim', 'shop_db', 'rows');
  return world;
}

/** Each row has the lines after which a process is to die. */
const KINDS: readonly (readonly [string, () => Promise<Scenario>, readonly RegExp[]])[] = [
  [
    'backup',
    async () => toBackup(await deploy(toShop(ORDERED))),
    [/putValue quiesced/, /stop shop-web/, /start shop-db/],
  ],
  [
    'backup-with-pause',
    async () => toBackup(await deploy(toShop(ORDERED, { backup: { quiesce: { db: 'pause', web: 'stop' } } }))),
    [/ pause /],
  ],
  [
    'backup-with-refused-start',
    async () => {
      const world = await deploy(toShop(ORDERED));
      world.sim.world.failNext('start', new Fault('ENGINE_REFUSED', 'no'), 2);
      return toBackup(world);
    },
    [/stop shop-db/],
  ],
  [
    'backup-of-shared-namespace',
    async () =>
      toBackup(
        await deploy(toShop(`vpn: { ${WRITER} }, probe: { ${IMAGE}, network_mode: "service:vpn" }`), {
          'stacks/blog/compose.yaml': `services: { guest: { ${IMAGE}, network_mode: "container:shop-vpn-1" } }`,
        }),
      ),
    [/stop blog-guest/],
  ],
  ['backup-on-swarm', async () => toBackup(await deployOnSwarm(declareShop({ db: pinTo('sim') }))), [/swarm.update/]],
  [
    'restart-with-compose-hooks',
    async () => {
      const world = await deploy(toShop(`web: { ${WRITER}, post_start: [{ command: ["true"] }] }`));
      return { world, run: () => world.sim.run(runLifecycleAction(world.ctx, 'shop', 'restart', never)) };
    },
    [/stop shop-web/],
  ],
  ['hook', () => toUpdate(toHooked(1, 'true'), toHooked(2, 'true')), [/stop shop-web/, /putAttempt/]],
  ['hook-that-fails', () => toUpdate(toHooked(1, 'true'), toHooked(2, 'exit 1')), [/stop shop-web/]],
  ['one-shot', () => toUpdate(toMigrated('true'), toMigrated('sleep 1')), [/stop shop-web/]],
  ['one-shot-that-fails', () => toUpdate(toMigrated('true'), toMigrated('exit 1')), [/stop shop-web/]],
  [
    'data-users',
    async () => toRestore(await deploySharedData()),
    [/setRestartPolicy/, /stop by-hand/, /start by-hand/],
  ],
  [
    'data-users-with-rollback',
    async () => {
      const scenario = await toRestore(await deploySharedData());
      failDeploy(scenario.world);
      return scenario;
    },
    [/ up /],
  ],
  [
    'clients',
    async () => toRestore(await deploy(SERVER, toClient())),
    [/putValue client-stop/, /setRestartPolicy blog/, /stop blog-worker/, /putValue quiesced\/blog/],
  ],
  [
    'clients-on-swarm',
    async () => {
      const world = await deployOnSwarm({
        'shop/stack.yaml': toDocument('Stack', { runtime: 'swarm' }),
        'shop/compose.yaml': `services:
  db: { image: "redis:7", volumes: ["db:/data"], deploy: ${pinTo('sim')} }
  web: { ${IMAGE}, environment: { DB_HOST: db } }
volumes: { db: {} }`,
        ...toClient({ runtime: 'swarm' }),
      });
      // A script has started a Redis in two of the clients.
      const listTasks = () => ['blog_app', 'shop_web'].flatMap((service) => world.swarm.liveTasks(service));
      const hasRedis = (id: string) => listTasks().some(({ Status }) => Status.ContainerStatus?.ContainerID === id);
      for (const node of [world.sim.world, ...world.sim.otherWorlds.values()])
        node.listProcesses = (id) => (hasRedis(id) ? ['sh start.sh', 'redis-server'] : undefined);
      return toRestore(world);
    },
    [/swarm.update\w* blog_app/],
  ],
  [
    'move',
    async () => toRequest(await deploy(toShop(ORDERED)), { kind: 'Move', target: 'store' }),
    [/putValue moving/, /deleteValue quiesced\/shop/],
  ],
  ['move-to-node', () => toMoveToNode(), [/setRestartPolicy/]],
  ['move-to-node-that-fails', () => toMoveToNode(breakTarget), [/deleteValue moving\/shop@a/]],
];

async function recoverFromCrash({ ctx, sim }: RestoreWorld): Promise<void> {
  for (const stack of listInterruptedStacks(ctx))
    await sim.run(resumeInterruptedWork(ctx, stack, { signal: never, onResumed() {} }));
}

async function traceScenario({ world, run, resume }: Scenario, crash?: RegExp): Promise<string> {
  const trace = new Trace(world.sim, selectStops());
  const noteFault = (error: unknown): void => {
    if (!(error instanceof Fault)) throw error;
    trace.note(`fails with ${error.code}`);
  };
  trace.note(crash ? `# with a crash after ${crash}` : '# without a crash');
  if (crash) await trace.crashAfter(world, crash, run);
  await (crash ? resume : run)?.().catch(noteFault);
  trace.note('crash recovery');
  await recoverFromCrash(world);
  trace.noteEngines();
  return trace.text;
}

describe('the trace of a stop', () => {
  it.each(sweep(KINDS, everyNth(3)))('is unchanged for %s', { timeout: 300_000 }, async (name, create, crashes) => {
    const traces: string[] = [];
    for (const crash of [undefined, ...crashes]) traces.push(await traceScenario(await create(), crash));
    await expect(traces.join('\n')).toMatchFileSnapshot(`stop-traces/${name}.txt`);
  });
});

const NEXT_OPERATIONS: Readonly<Record<string, (world: RestoreWorld) => Promise<unknown>>> = {
  deploy: ({ sim }) => sim.apply(),
  backup: backUp,
  stop: ({ sim, ctx }) => sim.run(runLifecycleAction(ctx, 'shop', 'stop', never)),
  async scale({ sim, ctx }) {
    ctx.deps.store.putHold('shop', { kind: 'suspended', reason: 'test', sinceMs: 0, untilMs: 0, service: '' });
    const [evaluated] = await sim.evaluate();
    return sim.run(scaleStack(ctx, evaluated as EvaluatedStack, new Map([['static', 2]]), never));
  },
  async hook({ sim, ctx }) {
    const snapshot = await ctx.reader.read(await sim.source.fetch());
    return sim.run(runHookManually(ctx, snapshot, 'shop', 'test', { signal: never }));
  },
  uninstall: ({ sim, ctx }) => sim.run(uninstall(ctx, ctx.deps.store.applied('shop')!, 'test', never)),
};

it('starts the services of an interrupted backup, in each operation that follows it', async () => {
  const traces: string[] = [];
  for (const [name, next] of Object.entries(NEXT_OPERATIONS)) {
    const world = await deploy(toShop(`${ORDERED}, static: { ${IMAGE} }`, { hooks: { test: [{ sleep: '1s' }] } }));
    const text = await traceScenario({ ...toBackup(world), resume: () => next(world) }, /stop shop-db/);
    traces.push(`# ${name}\n${text.slice(text.indexOf('\ncrash\n') + 1)}`);
  }
  await expect(traces.join('\n')).toMatchFileSnapshot('stop-traces/next-operation.txt');
});
