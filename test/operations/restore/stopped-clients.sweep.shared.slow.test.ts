// Tests that no client in another stack runs across the switch of its database, and that none is left down.
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { ignoreFault } from '../../../src/core/fault.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { DatabaseServer } from '../../../src/operations/databases/server.ts';
import { runJob } from '../../../src/operations/jobs/run-job.ts';
import { listInterruptedStacks, resumeInterruptedWork } from '../../../src/operations/lifecycle/resume-interrupted.ts';
import { accountForRequest } from '../../../src/operations/requests/request-account.ts';
import { describeRequestClients } from '../../../src/operations/requests/request-discards.ts';
import { executeRequestOperation } from '../../../src/operations/requests/request-operation.ts';
import type { Behaviour } from '../../sim/docker/behaviour.ts';
import { CrashingProcess, faultOf, never, RestoreWorld } from '../../sim/restore-world.ts';
import { pinTo, SwarmDataWorld } from '../../sim/swarm-data-world.ts';
import { everyNth, sweep } from '../../sweep.ts';
import { execute, planWork, toRequest } from './partial-fixture.ts';
import { worlds } from './restore-fixture.ts';

const IMAGE = 'image: windlass-test/busybox:1';
const NETWORK = 'networks: { default: { external: true, name: shop_default } }';
const toDocument = (kind: string, fields: object): string =>
  JSON.stringify({ apiVersion: 'windlass/v1', kind, ...fields });
const toRelease = (release: number) => ({
  'stacks/blog/compose.yaml': `services:
  app: { image: "windlass-test/web:${release}", restart: always, environment: { DB_HOST: db }, volumes: [files:/files] }
  static: { ${IMAGE} }
volumes: { files: {} }
${NETWORK}`,
});
const toPlugged = (settings: object, service = '') => ({
  'apps/login/app.yaml': toDocument('App', { name: 'login', version: '1', plugs: { database: { interface: 'sql' } } }),
  'apps/login/compose.yaml': `services: { app: { ${IMAGE} }, ${service} }`,
  'stacks/sso.yaml': toDocument('Stack', { app: 'login', integrate: { database: 'shop' }, ...settings }),
});

async function deploy(world: RestoreWorld, files: Record<string, string>): Promise<void> {
  world.sim.source.push(files);
  expect([...((await world.sim.apply())?.failures.values() ?? [])].map(String)).toEqual([]);
}

const toServer = ({ server = 'redis:7', services = '', login = 'http://app/login' }) => `services:
  db: { image: "${server}", volumes: [rows:/rows] }
  web: { ${IMAGE}, environment: { LOGIN: "${login}" }, volumes: [uploads:/uploads], healthcheck: { test: [CMD, 'true'] } }
  ${services}
volumes: { rows: {}, uploads: {} }`;

/** The stack blog uses the server of shop. `starts` gets the release and the rows that each start of its app meets. */
async function deployPair(options = {}) {
  const { server = 'redis:7', hooks = {} } = options;
  const world = new RestoreWorld();
  worlds.push(world);
  world.sim.world.addImage(server);
  await deploy(world, {
    'apps/server/app.yaml': toDocument('App', {
      name: 'server',
      version: '1',
      provides: { sql: { host: 'db' } },
      hooks,
    }),
    'apps/server/fail.job.yaml': toDocument('Job', { service: 'web', script: 'exit 1' }),
    'apps/server/compose.yaml': toServer(options),
    'stacks/shop.yaml': toDocument('Stack', { app: 'server' }),
  });
  await deploy(world, {
    ...toRelease(1),
    'stacks/blog/stack.yaml': toDocument('Stack', { hooks: { post_restore: [{ sleep: '1s' }] } }),
    'stacks/blog/migrate.job.yaml': toDocument('Job', { service: 'app', script: 'sleep 40', manual: true }),
  });
  for (const volume of ['shop_rows', 'shop_uploads', 'blog_files']) world.data.set(volume, 'old');
  const backUp = async (stack: string) => (await world.sim.run(backup(world.ctx, stack, { signal: never }))).archive;
  const [archive, ofBlog] = [await backUp('shop'), await backUp('blog')];
  world.data.set('shop_rows', 'new');
  const starts: string[] = [];
  const { engine } = world.sim.world;
  const start = engine.start.bind(engine);
  engine.start = (container, ...rest) => {
    const isServing = world.sim.world
      .containersOf('shop')
      .some(({ name, state }) => name === 'shop-db-1' && state === 'running');
    if (container.name.endsWith('blog-app-1'))
      starts.push(`${container.spec.image.at(-1)} on ${isServing ? world.data.get('shop_rows') : 'nothing'}`);
    else if (/^(?:blog-static|sso)/.test(container.name)) starts.push(container.name);
    return start(container, ...rest);
  };
  const both = { kind: 'Recover', stacks: ['blog', 'shop'], archive, moreArchives: [ofBlog] };
  return { world, starts, archive, ofBlog, both };
}

async function deployMigrated(options = {}) {
  const pair = await deployPair(options);
  await deploy(pair.world, toRelease(2));
  pair.starts.length = 0;
  return pair;
}

async function recoverFromCrash({ ctx, sim }: RestoreWorld): Promise<void> {
  for (const stack of listInterruptedStacks(ctx))
    await sim.run(resumeInterruptedWork(ctx, stack, { signal: never, onResumed() {} }));
}

async function observeApp({ sim, ctx }: RestoreWorld) {
  const { containers } = (await sim.run(ctx.observer.observe('all'))).observed;
  const { state, detail } = containers.find(({ name }) => name === 'blog-app-1') ?? {};
  return { state, restart: detail?.resources.restart };
}

async function expectReleased(world: RestoreWorld): Promise<void> {
  expect(await observeApp(world)).toEqual({ state: 'running', restart: 'always' });
  expect(world.sim.deps.state.stack.clientStops.list()).toEqual([]);
  expect(listInterruptedStacks(world.ctx)).toEqual([]);
}

const run = async (world: RestoreWorld, fields: object) => execute(world, await planWork(world, fields));
const listRemarks = (world: RestoreWorld) => world.sim.deps.state.request.restores.get('r1')?.clientRemarks ?? [];
const FAILING = { hooks: { post_restore: [{ job: 'fail' }] } };

describe('the restore of a database', () => {
  it.each(sweep([{}, { only: ['db'] }], everyNth(2)))(
    'restarts only the services that use it, and runs their hooks: %j',
    async (fields) => {
      const { world, starts, archive } = await deployPair();
      const states = new Set<string>();
      world.process.onMutation = () => {
        if (!world.data.get('shop_rows')) states.add(world.sim.world.container('blog-app-1').state);
      };
      await run(world, { archive, ...fields });
      expect([...states]).toEqual(['exited']);
      expect(starts).toEqual(['1 on old']);
      expect(world.sim.deps.store.runs({ stack: 'blog', operations: ['hook'] })).toHaveLength(1);
      await expectReleased(world);
    },
  );

  it('starts the client on the previous rows if it is put back', async () => {
    const { world, starts, archive } = await deployPair(FAILING);
    expect((await faultOf(run(world, { archive }))).code).toBe('HOOK_FAILED');
    expect(starts).toEqual(['1 on old', '1 on new']);
    expect(world.sim.deps.store.runs({ stack: 'blog', operations: ['hook'] })).toHaveLength(1);
    await expectReleased(world);
  });

  it('keeps the client down while a hook of the server may load a dump', { tags: 'release-only' }, async () => {
    const { world, starts, archive } = await deployPair({ hooks: { ...FAILING.hooks, pre_backup: [{ sleep: '1s' }] } });
    await faultOf(run(world, { archive }));
    expect(starts).toEqual(['1 on new']);
  });

  it('starts a client that a service beside the server needs', async () => {
    const { world, starts, archive } = await deployPair();
    world.process.onMutation = () => {
      if (!world.data.get('shop_rows')) world.sim.world.setBehaviour('shop/web', { kind: 'serve', readyMs: 1e9 });
    };
    const answering = world.sim.clock
      .sleep(20_000)
      .then(() => starts.length > 0 && world.sim.world.setHealth('shop-web-1', 'healthy'));
    await run(world, { archive });
    await world.sim.run(answering);
    expect(starts).toEqual(['1 on old']);
    await expectReleased(world);
  });

  it('lets a migration end first, and leaves a stopped client stopped', async () => {
    const { world, starts, archive } = await deployPair();
    const work = await planWork(world, { archive });
    world.sim.world.stop('blog-app-1');
    const job = runJob(world.ctx, 'blog', 'migrate', { signal: never, trigger: 'test' });
    const rowsAtEnd = job.then(() => world.data.get('shop_rows'));
    await execute(world, work);
    expect(await world.sim.run(rowsAtEnd)).toBe('new');
    expect(starts).toEqual([]);
  });

  it('succeeds, and names a client that does not come back', async () => {
    const { world, archive } = await deployPair();
    world.sim.world.setBehaviour('windlass-test/web:1', { kind: 'exit', code: 1, afterMs: 100 });
    expect(await run(world, { archive })).toContain('client blog');
    expect(world.data.get('shop_rows')).toBe('old');
  });

  it('restarts a client on another node, and names it if that cannot be reached', async () => {
    const world = new SwarmDataWorld();
    worlds.push(world);
    const far = world.node('w1').world;
    world.sim.world.addImage('redis:7');
    await deploy(world, {
      'shop/stack.yaml': toDocument('Stack', { runtime: 'swarm' }),
      'shop/compose.yaml': `services: { db: { image: "redis:7", volumes: [rows:/rows], deploy: ${pinTo('sim')} } }
volumes: { rows: {} }`,
      'sso/stack.yaml': toDocument('Stack', { node: 'w1', dependsOn: ['shop'] }),
      'sso/compose.yaml': `services: { app: { ${IMAGE}, environment: { DB_HOST: db } } }
networks: { default: { name: shop_default } }`,
    });
    world.fill('sim', 'shop_rows', 'old');
    const archive = await world.backUp();
    const work = await planWork(world, { archive });
    far.setReachable(false);
    await execute(world, work);
    expect(listRemarks(world)).toEqual([expect.stringContaining('sso@w1')]);
    far.setReachable(true);
    const states = [far.container('sso-app-1').state];
    world.process.onMutation = () => void states.push(far.container('sso-app-1').state);
    await execute(world, await planWork(world, { archive }), 'r2');
    expect(states).toContain('exited');
    expect(states.at(-1)).toBe('running');
  });

  it('replaces the task of a Swarm client, unless that would delete data', async () => {
    const { world, archive } = await deployPair();
    const { swarm } = world.sim.world;
    swarm.addNode('w1');
    const placement = 'deploy: { placement: { constraints: ["node.hostname==w1"] } }';
    await deploy(world, toPlugged({ runtime: 'swarm' }, `queue: { ${IMAGE}, volumes: [/spool], ${placement} }`));
    const listTasks = (service: string) => swarm.liveTasks(service).map(({ ID }) => ID);
    const [app, queue] = [listTasks('sso_app'), listTasks('sso_queue')];
    await run(world, { archive });
    expect(listTasks('sso_app')).toHaveLength(1);
    expect(listTasks('sso_app')).not.toEqual(app);
    expect(listTasks('sso_queue')).toEqual(queue);
    expect(listRemarks(world)).toEqual([expect.stringContaining('queue')]);
  });
});

const CRASH: Behaviour = { kind: 'exit', code: 1, afterMs: 100 };
const MIGRATE = `migrate: { ${IMAGE}, command: 'true', depends_on: [db], volumes: [rows:/rows], x-windlass: { oneShot: true } }`;
const toFront = (service: string, condition: string): string =>
  `front: { ${IMAGE}, depends_on: { db: { condition: service_started }, ${service}: { condition: ${condition} } }, volumes: [uploads:/uploads] }`;

/** A container of the service behaves like this if it starts between a switch and the next start of the client. */
function needClient(world: RestoreWorld, service: string, without: Behaviour): void {
  const sim = world.sim.world;
  const usual: Behaviour = service === 'migrate' ? { kind: 'exit', code: 0 } : { kind: 'serve' };
  world.process.onMutation = () => void (world.data.get('shop_rows') || sim.setBehaviour(`shop/${service}`, without));
  const start = sim.engine.start.bind(sim.engine);
  sim.engine.start = (container, ...rest) => {
    if (container.name.endsWith('blog-app-1')) sim.setBehaviour(`shop/${service}`, usual);
    return start(container, ...rest);
  };
}

describe('a stack that needs its own client', () => {
  const LOADING = { pre_backup: [{ sleep: '1s' }], post_restore: [{ sleep: '1s' }] };

  it.each<[string, string, Behaviour, string]>(
    sweep(
      [
        ['exits', 'web', CRASH, ''],
        ['is unhealthy', 'web', { kind: 'unhealthy' }, toFront('web', 'service_healthy')],
        ['fails to migrate', 'migrate', CRASH, `${MIGRATE}\n  ${toFront('migrate', 'service_completed_successfully')}`],
      ],
      everyNth(3),
    ),
  )('is restored although a service %s without it', async (_name, service, without, services) => {
    const { world, starts, archive } = await deployPair({ services });
    needClient(world, service, without);
    await run(world, { archive });
    expect(starts).toEqual(['1 on old']);
    await expectReleased(world);
  });

  it('is restored if it reaches the client through a public address', async () => {
    const { world, archive } = await deployPair({ login: 'https://login.example.com' });
    needClient(world, 'web', CRASH);
    await run(world, { archive });
    expect(world.data.get('shop_rows')).toBe('old');
  });

  it('gets one try if nothing names the client, and two when the request is repeated', async () => {
    const { world, archive } = await deployPair({ login: 'http://localhost:8080' });
    needClient(world, 'web', CRASH);
    const fault = await faultOf(run(world, { archive }));
    expect(fault.message).toContain('client blog was stopped for the restore: if the failed service needs it');
    expect(world.data.get('shop_rows')).toBe('new');
    await expectReleased(world);
    await execute(world, await planWork(world, { archive }), 'r2');
    expect(world.data.get('shop_rows')).toBe('old');
    await expectReleased(world);
  });

  it.each([{}, { only: ['rows', 'uploads'] }])('is restored without the hooks that load rows: %j', async (fields) => {
    const { world, archive } = await deployPair({ hooks: LOADING });
    needClient(world, 'web', CRASH);
    await run(world, { archive, hooks: 'skip', ...fields });
    expect(world.data.get('shop_rows')).toBe('old');
  });

  it('names the client that waited for a hook, and comes back in the rollback', async () => {
    const { world, starts, archive } = await deployPair({ hooks: LOADING });
    needClient(world, 'web', CRASH);
    const fault = await faultOf(run(world, { archive }));
    expect(fault.code).toBe('SERVICE_CRASHED');
    expect(fault.message).toContain('client blog');
    expect(starts).toEqual(['1 on new']);
    expect(world.sim.world.container('shop-web-1').state).toBe('running');
    await expectReleased(world);
  });

  it('is recovered with a client that keeps its version', async () => {
    const { world, both } = await deployPair();
    needClient(world, 'web', CRASH);
    await run(world, both);
    expect(world.data.get('shop_rows')).toBe('old');
    await expectReleased(world);
  });

  it('names a client whose version the recovery replaces, and keeps it from the restored rows', async () => {
    const { world, starts, both } = await deployMigrated();
    needClient(world, 'web', CRASH);
    expect((await faultOf(run(world, both))).message).toContain('client blog');
    expect(starts).toEqual(['2 on new']);
    await expectReleased(world);
  });

  it('is restored on Swarm', async () => {
    const world = new SwarmDataWorld();
    worlds.push(world);
    world.sim.world.addImage('redis:7');
    await deploy(world, {
      'shop/stack.yaml': toDocument('Stack', { runtime: 'swarm' }),
      'shop/compose.yaml': `services:
  db: { image: "redis:7", volumes: [rows:/rows], deploy: ${pinTo('sim')} }
  web: { ${IMAGE}, environment: { LOGIN: app }, volumes: [uploads:/uploads], deploy: ${pinTo('sim')} }
  cache: { ${IMAGE}, environment: { DB_HOST: db } }
  static: { ${IMAGE} }
volumes: { rows: {}, uploads: {} }`,
      'blog/stack.yaml': toDocument('Stack', { dependsOn: ['shop'] }),
      'blog/compose.yaml': `services: { app: { ${IMAGE}, environment: { DB_HOST: db } } }
networks: { default: { name: shop_default } }`,
    });
    for (const volume of ['shop_rows', 'shop_uploads']) world.fill('sim', volume, 'old');
    const archive = await world.backUp();
    const listTasks = (service: string) => world.sim.world.swarm.liveTasks(service).map(({ ID }) => ID);
    const [cache, other] = [listTasks('shop_cache'), listTasks('shop_static')];
    needClient(world, 'web', CRASH);
    await run(world, { archive });
    expect(listTasks('shop_cache')).toHaveLength(1);
    expect(listTasks('shop_cache')).not.toEqual(cache);
    expect(listTasks('shop_static')).toEqual(other);
  });
});

describe("a client in the database's own stack", () => {
  const services = `cache: { ${IMAGE}, restart: always, environment: { DB_HOST: db } }\n  static: { ${IMAGE} }`;

  it.each(
    sweep(
      [
        ['a whole restore', {}, {}, ['old']],
        ['a partial restore', {}, { only: ['db'] }, ['old']],
        ['a restore of other data', {}, { only: ['uploads'] }, []],
        ['a rollback', FAILING.hooks, {}, ['old', 'new']],
        [
          'hooks that may load rows',
          { pre_backup: [{ sleep: '1s' }], post_restore: [{ sleep: '1s' }] },
          {},
          ['old', 'old'],
        ],
      ],
      everyNth(3),
    ),
  )('starts on the right rows after %s', async (_name, hooks, fields, expected) => {
    const { world, archive } = await deployPair({ services, hooks });
    const met: Record<string, unknown[]> = { cache: [], static: [] };
    const { engine } = world.sim.world;
    const start = engine.start.bind(engine);
    engine.start = (container, ...rest) => {
      met[/shop-(\w+)-1$/.exec(container.name)?.[1] ?? '']?.push(world.data.get('shop_rows'));
      return start(container, ...rest);
    };
    const outcome = run(world, { archive, safety: 'none', ...fields });
    await (hooks === FAILING.hooks ? faultOf(outcome) : outcome);
    expect(met).toEqual({ cache: expected, static: [] });
    expect(world.sim.world.container('shop-cache-1').state).toBe('running');
  });

  const listDependents = (world: RestoreWorld) =>
    ['cache', 'static'].map((name) => world.sim.world.container(`shop-${name}-1`));

  it('starts anew if it reaches the server through a pool', async () => {
    const pool = `pool: { ${IMAGE}, environment: { DB_HOST: db } }`;
    const { world, archive } = await deployPair({
      services: `${services.replace('DB_HOST: db', 'DB_HOST: pool')}\n  ${pool}`,
    });
    const before = listDependents(world).map(({ startedAtMs }) => startedAtMs);
    await run(world, { archive, safety: 'none' });
    const [cache, other] = listDependents(world);
    expect(cache.startedAtMs).toBeGreaterThan(before[0]);
    expect(other.startedAtMs).toBe(before[1]);
  });

  it.each(sweep([{}, { only: ['db'] }], everyNth(2)))(
    'may crash until its server has loaded the rows, in the restore %j',
    async (fields) => {
      const { world, archive } = await deployPair({ services, login: '' });
      world.sim.world.setBehaviour('shop/cache', { kind: 'exit', code: 1, afterMs: 100 });
      void world.sim.clock.sleep(20_000).then(() => world.sim.world.setBehaviour('shop/cache', null));
      await run(world, { archive, safety: 'none', ...fields });
      expect(world.data.get('shop_rows')).toBe('old');
      expect(world.sim.world.container('shop-cache-1').state).toBe('running');
      expect(listRemarks(world)).toEqual([]);
    },
  );

  it('gets little time if the archive has another version of it, and more when the request is repeated', async () => {
    const { world, archive } = await deployPair({ services });
    const fixed = services.replace('DB_HOST: db', 'DB_HOST: db, FIXED: 1');
    await deploy(world, { 'apps/server/compose.yaml': toServer({ services: fixed }) });
    world.sim.world.setBehaviour('shop/cache', { kind: 'exit', code: 1, afterMs: 100 });
    const load = () => world.sim.clock.sleep(45_000).then(() => world.sim.world.setBehaviour('shop/cache', null));
    const loaded = load();
    const fault = await faultOf(run(world, { archive, safety: 'none' }));
    expect(fault.message).toContain('if the database was still loading, request the same restore again');
    expect(world.data.get('shop_rows')).toBe('new');
    await world.sim.run(loaded);
    world.sim.world.setBehaviour('shop/cache', { kind: 'exit', code: 1, afterMs: 100 });
    void load();
    await execute(world, await planWork(world, { archive, safety: 'none' }), 'r2');
    expect(world.data.get('shop_rows')).toBe('old');
  });

  it('fails the restore if it keeps crashing', async () => {
    const { world, archive } = await deployPair({ services });
    world.sim.world.setBehaviour('shop/cache', { kind: 'exit', code: 1, afterMs: 100 });
    expect((await faultOf(run(world, { archive, safety: 'none' }))).code).toBe('SERVICE_CRASHED');
    expect(world.data.get('shop_rows')).toBe('new');
  });

  it.each(
    sweep(
      [
        ['from the start', 0, 'new'],
        ['later', 60_000, 'old'],
      ],
      everyNth(2),
    ),
  )('gets little more time once its server answers, %s', async (_name, loadingMs, rows) => {
    const { world, archive } = await deployPair({ services });
    const stack = toDocument('Stack', { app: 'server', databases: { db: 'mariadb' } });
    const { store } = world.sim.deps;
    store.putApplied({ ...store.applied('shop'), revision: world.sim.source.push({ 'stacks/shop.yaml': stack }) });
    const { clock, world: engine } = world.sim;
    const ready = clock.sleep(loadingMs);
    const asked = vi.spyOn(DatabaseServer.prototype, 'waitUntilReady').mockReturnValue(ready);
    onTestFinished(() => asked.mockRestore());
    engine.setBehaviour('shop/cache', { kind: 'exit', code: 1, afterMs: 100 });
    void clock.sleep(60_000).then(() => engine.setBehaviour('shop/cache', null));
    await run(world, { archive, safety: 'none', only: ['db'] }).catch(ignoreFault);
    expect(world.data.get('shop_rows')).toBe(rows);
  });

  it('does not fail the restore if the engine refuses to start it again, and is healed later', async () => {
    const { world, archive } = await deployPair({ services });
    world.sim.world.setBehaviour('shop/cache', { kind: 'refuse', message: 'no such device' });
    expect(await run(world, { archive, safety: 'none', only: ['db'] })).toContain('no such device');
    expect(world.data.get('shop_rows')).toBe('old');
    expect(world.sim.world.container('shop-cache-1').resources.restart).toBe('always');
    expect(world.sim.deps.store.applied('shop')?.roles['cache']).toBe('running');
    world.sim.world.setBehaviour('shop/cache', null);
    await deploy(world, {});
    expect(world.sim.world.container('shop-cache-1').state).toBe('running');
  });

  it('is named to the signer of a partial restore', async () => {
    const { world, archive } = await deployPair({ services });
    const lines = await world.sim.run(describeRequestClients(world.ctx, toRequest({ archive, only: ['db'] }), never));
    expect(lines.join('\n')).toContain('shop (cache)');
  });
});

it.each([
  ['whose service is in a profile', { service: 'tools' }],
  ['with networks of its own', { service: 'page', networks: ['default'], environment: { DB_HOST: 'db' } }],
])('lets a job %s end first, if it is the only client', async (_name, job) => {
  const { world, archive } = await deployPair();
  await deploy(world, {
    'stacks/import/stack.yaml': toDocument('Stack', {}),
    'stacks/import/batch.job.yaml': toDocument('Job', { script: 'sleep 40', ...job }),
    'stacks/import/compose.yaml': `services:
  page: { ${IMAGE}, networks: [own] }
  idle: { ${IMAGE}, deploy: { replicas: 0 }, networks: [${'networks' in job ? 'default' : 'own'}] }
  tools: { ${IMAGE}, profiles: [tools], environment: { DB_HOST: db } }
networks: { own: {}, default: { external: true, name: shop_default } }`,
  });
  const lines = await world.sim.run(describeRequestClients(world.ctx, toRequest({ archive }), never));
  expect(lines.join('\n')).toContain('import');
  const work = await planWork(world, { archive });
  const running = runJob(world.ctx, 'import', 'batch', { signal: never, trigger: 'test' });
  const rowsAtEnd = running.then(() => world.data.get('shop_rows'));
  await execute(world, work);
  expect(await world.sim.run(rowsAtEnd)).toBe('new');
  await expectReleased(world);
});

it('tells the signer of a copy which live database its settings name', async () => {
  const { world, ofBlog } = await deployPair();
  const fields = { stack: 'blog', archive: ofBlog, target: 'trial' };
  for (const work of [null, await planWork(world, fields)]) {
    const { lines } = await world.sim.run(accountForRequest(world.ctx, toRequest(fields), work, never));
    expect(lines.join('\n')).toContain('trial can change the live data of shop');
  }
});

it.each([
  ['a proxy', { server: 'traefik:3' }, {}],
  ['the files beside a database', {}, { only: ['uploads'] }],
])('restarts no other stack for the restore of %s', async (_name, options, fields) => {
  const { world, starts, archive } = await deployPair(options);
  await deploy(world, toPlugged({}));
  starts.length = 0;
  await run(world, { archive, ...fields });
  expect(starts).toEqual([]);
  await expectReleased(world);
});

describe('the recovery of a client with its database', () => {
  it('starts the client as it was if the database is put back', async () => {
    const { world, starts, both } = await deployMigrated(FAILING);
    expect((await faultOf(run(world, both))).code).toBe('RESTORE_FAILED');
    expect(starts).toEqual(['2 on new']);
    await expectReleased(world);
  });

  it('says that the newer version meets the restored rows if only the client is put back', {
    tags: 'release-only',
  }, async () => {
    const { world, both } = await deployMigrated();
    world.sim.world.setBehaviour('windlass-test/web:1', { kind: 'exit', code: 1, afterMs: 100 });
    expect((await faultOf(run(world, both))).message).toContain('client blog keeps the version');
    await expectReleased(world);
  });

  it('keeps the newer version down through a shutdown', { tags: 'release-only' }, async () => {
    const { world, starts, both } = await deployMigrated();
    const work = await planWork(world, both);
    const shutdown = new AbortController();
    world.process.onMutation = () => {
      if (world.sim.deps.state.request.restores.get('r1-blog')?.phase === 'staged') shutdown.abort();
    };
    await faultOf(world.sim.run(executeRequestOperation(world.ctx, 'r1', work, { signal: shutdown.signal })));
    world.restart();
    await recoverFromCrash(world);
    await execute(world, work);
    expect(starts).toEqual(['1 on old']);
    await expectReleased(world);
  });
});

it.each(
  sweep(
    [
      ['restore', '2 on old'],
      ['recovery', '1 on old'],
    ],
    everyNth(2),
  ),
)('leaves no client down if the controller is killed during a %s', { timeout: 600_000 }, async (kind, expected) => {
  const reserved: number[] = [];
  const runWith = async (process: CrashingProcess): Promise<void> => {
    const { world, starts, archive, both } = await deployMigrated();
    const work = await planWork(world, kind === 'restore' ? { archive } : both);
    world.restart(process);
    const { clientStops, quiesced } = world.sim.deps.state.stack;
    process.onMutation = () => void ((clientStops.get('blog') ?? quiesced.get('blog')) && reserved.push(process.calls));
    await execute(world, work).catch(() => {});
    world.restart();
    await recoverFromCrash(world);
    await execute(world, work);
    expect(starts, `after call ${process.calls}`).toEqual([expected]);
    await expectReleased(world);
  };
  await runWith(new CrashingProcess());
  const calls = [...reserved];
  for (const index of [3, Math.floor(calls.length / 2), -3]) {
    const process = new CrashingProcess(calls.at(index), 'after');
    await runWith(process);
    expect(process.hasCrashed).toBe(true);
  }
});

it('tells the signer who is stopped, and how both stacks go back together', async () => {
  const { world, archive, ofBlog, both } = await deployPair();
  const review = async (fields: object) =>
    (await world.sim.run(describeRequestClients(world.ctx, toRequest(fields), never))).join('\n');
  const [shop, blog] = [archive, ofBlog].map((id) => id.slice(0, 12));
  expect(await review({ archive })).toContain('blog (app)');
  expect(await review({ archive })).not.toContain('request recover');

  await deploy(world, toRelease(2));
  for (const stack of ['shop', 'blog']) await world.sim.run(backup(world.ctx, stack, { signal: never }));
  expect(await review({ archive })).toContain(`request recover --stacks shop,blog --archive ${shop},${blog}`);
  expect(await review({ stack: 'blog', archive: ofBlog })).toContain(`--stacks blog,shop --archive ${blog},${shop}`);
  expect(await review(both)).not.toContain('request recover');

  await run(world, { stack: 'blog', archive: ofBlog });
  expect(await review({ archive })).not.toContain('request recover');

  await deploy(world, toPlugged({}));
  await deploy(world, toPlugged({}, `worker: { ${IMAGE} }`));
  expect(await review({ archive })).toContain('windlass rollback sso');
});
