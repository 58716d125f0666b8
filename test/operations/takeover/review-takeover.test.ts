import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { applyPlan } from '../../../src/app/deployments/apply-plan.ts';
import { createPlan } from '../../../src/app/deployments/plan.ts';
import { saveValues } from '../../../src/app/stacks/save-values.ts';
import { Fault } from '../../../src/core/fault.ts';
import { listSwarmLosses } from '../../../src/core/takeover/swarm-losses.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { buildSimImage } from '../../sim/docker/images.ts';
import { memoryFolder } from '../../sim/memory-folder.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const image = 'windlass-test/busybox:1';
let sim: SimEnvironment;
let checkout: string;

function push(services: Record<string, object>): void {
  const withImages = Object.entries(services).map(([name, service]) => [name, { image, ...service }]);
  sim.source.push({
    'shop/compose.yaml': JSON.stringify({ services: Object.fromEntries(withImages) }),
    'shop/stack.yaml': '{ apiVersion: windlass/v1, kind: Stack, adopt: true }',
  });
}

/** Starts the services as `docker compose up` in the checkout would. */
async function start(services: Record<string, object>): Promise<void> {
  push(services);
  const [stack] = await sim.evaluate();
  if (stack?.kind !== 'evaluated') throw new Error('the stack cannot be resolved');
  const input = { project: 'shop', projectDir: join(checkout, 'shop'), model: await stack.resolved.model() };
  const { signal } = new AbortController();
  await sim.run(sim.deps.engine.up({ ...input, services: Object.keys(services), forceRecreate: false, signal }));
}

async function listLosses(): Promise<readonly string[] | undefined> {
  const [stack] = await sim.evaluate();
  if (stack?.kind === 'evaluated') return stack.diff.losses;
  expect(stack).toMatchObject({ fault: { code: 'DATA_NOT_ADOPTED' } });
  return stack?.kind === 'refused' ? stack.evaluated?.diff.losses : undefined;
}

function loseState(): void {
  sim.deps.store.close();
  for (const file of ['windlass.db', 'windlass.db-wal', 'windlass.db-shm'])
    rmSync(join(sim.dir, file), { force: true });
  sim.crash();
  expect(sim.deps.store.applied('shop')).toBeNull();
}

beforeEach(() => {
  checkout = mkdtempSync(join(memoryFolder(), 'wlt-takeover-'));
  mkdirSync(join(checkout, 'shop'));
  sim = new SimEnvironment();
});
afterEach(() => {
  sim.dispose();
  rmSync(checkout, { recursive: true });
});

describe('a project of another tool', () => {
  it.each([
    [{ environment: { A: 'one' } }, { environment: { A: '' } }, 'environment.A'],
    [{ labels: { route: 'shop' } }, {}, 'labels.route'],
    [{ command: ['sleep', '1d'] }, { command: ['sleep', '2d'] }, 'command'],
    [{ ports: ['8080:80'] }, { ports: ['80:80'] }, 'ports 8080:80'],
    [{ container_name: 'store' }, {}, 'container_name'],
    [{ restart: 'always' }, {}, 'restart'],
    [{ volumes: ['/etc/ssl:/ssl:ro'] }, {}, 'volumes./ssl'],
    [{ volumes: ['/etc:/conf:ro'] }, { volumes: ['/usr:/conf:ro'] }, 'volumes./conf'],
  ])('that runs with %j is refused for %j', async (running, declared, loss) => {
    await start({ web: running });
    push({ web: declared });
    expect(await listLosses()).toEqual([`${loss} of web`]);
  });

  it('is refused without one of its services or replicas', async () => {
    await start({ web: { deploy: { replicas: 2 } }, front: {} });
    push({ web: {} });
    expect(await listLosses()).toEqual(['the replica shop-web-2', 'the service front']);
  });

  it('may gain settings, and lose the labels of its former manager', async () => {
    await start({ web: { labels: { 'cd.doco.version': '1' }, environment: { A: '' } } });
    push({ web: { environment: { A: 'one', B: 'two' }, ports: ['80:80'] } });
    expect(await listLosses()).toBeUndefined();
  });

  it('shows settings in the plan, but no value that may be secret', async () => {
    await start({ web: { environment: { TZ: 'Europe/Berlin', HOST: 'hunter22', PIN: '4711' } } });
    push({ web: { environment: { TZ: 'UTC', HOST: 'db' } } });
    const fields = [
      { path: 'environment.HOST', before: '(secret)', after: 'db' },
      { path: 'environment.PIN', before: '(secret)', after: null },
      { path: 'environment.TZ', before: 'Europe/Berlin', after: 'UTC' },
    ];
    expect(await sim.evaluate()).toMatchObject([{ evaluated: { diff: { changes: [{ fields }] } } }]);
  });
});

it('names a tracked env file that was edited in the checkout', async () => {
  await start({ web: { environment: { TOKEN: 'real' } } });
  writeFileSync(join(checkout, 'shop/web.env'), 'TOKEN=real');
  sim.source.push({ 'shop/web.env': 'TOKEN=fill-me-in' });
  push({ web: { env_file: 'web.env' } });
  expect(await sim.evaluate()).toMatchObject([{ fault: { message: expect.stringContaining('shop/web.env') } }]);
  expect((await sim.run(saveValues(sim.ctx, { stack: 'shop' }))).skipped).toMatchObject([{ name: 'shop/web.env' }]);
});

it('counts a service that stack.yaml switches off as no loss', async () => {
  await start({ web: {}, updater: {} });
  sim.source.push({
    'shop/stack.yaml': '{ apiVersion: windlass/v1, kind: Stack, adopt: true, replicas: { updater: 0 } }',
  });
  expect(await listLosses()).toBeUndefined();
});

describe('the images of a takeover', () => {
  const readImage = (service = 'web'): string => sim.world.container(`shop-${service}-1`).spec.imageId;
  async function apply(acceptsLoss = false): Promise<string | undefined> {
    const view = await sim.run(createPlan(sim.ctx, ['shop'], { acceptsLoss }));
    expect(view.evaluations).toMatchObject([{ kind: 'evaluated' }]);
    return (await sim.run(applyPlan(sim.ctx, view, { trigger: 'cli', prune: false }))).failures.get('shop')?.code;
  }

  it.each([{}, { labels: { a: 'b' }, pull_policy: 'always' }])(
    'stay until their tag moves again, with %j',
    async (web) => {
      await start({ web: {} });
      const running = readImage();
      sim.world.addImage(image, { version: 'moved' });
      push({ web, worker: {} });
      for (const _ of ['takeover', 'next apply']) {
        expect(await apply()).toBeUndefined();
        expect(readImage()).toBe(running);
        expect(readImage('worker')).toBe(running);
      }
      const next = sim.world.addImage(image, { version: 'next' });
      await apply();
      expect(readImage()).toBe(next);
    },
  );

  it('stay after a failed takeover has lost the old container', async () => {
    await start({ web: {} });
    const running = readImage();
    sim.world.addImage(image, { version: 'moved' });
    push({ web: { labels: { a: 'b' } } });
    vi.spyOn(sim.deps.engine, 'up').mockRejectedValueOnce(new Fault('ENGINE_REFUSED', 'no'));
    expect(await apply()).toBe('ENGINE_REFUSED');
    sim.world.engine.remove(sim.world.container('shop-web-1'));
    await apply();
    expect(readImage()).toBe(running);
  });

  it('follow a tag that git has changed, once that loss is accepted', async () => {
    await start({ web: {} });
    const next = sim.world.addImage('app:2', { version: '2' });
    push({ web: { image: 'app:2' } });
    expect(await listLosses()).toEqual(['image of web']);
    await apply(true);
    expect(readImage()).toBe(next);
  });

  async function startBuilt(committed: string): Promise<void> {
    writeFileSync(join(checkout, 'shop/Dockerfile'), 'RUN one');
    buildSimImage(sim.world, 'app:1', { context: join(checkout, 'shop') });
    await start({ web: { image: 'app:1' } });
    sim.source.push({ 'shop/Dockerfile': committed });
    push({ web: { image: 'app:1', build: '.' } });
  }

  it('count as lost if the container names another one by its ID', async () => {
    await start({ web: { image: sim.world.addImage('app:old', { version: 'old' }) } });
    push({ web: {} });
    expect(await listLosses()).toEqual(['image of web']);
  });

  it('leave a refused project out of any prune', async () => {
    await startBuilt('RUN two');
    expect(await apply()).toBe('DATA_NOT_ADOPTED');
    sim.source.push({ shop: null, 'README.md': '' });
    expect((await sim.run(createPlan(sim.ctx))).prunePlan.removable).toEqual([]);
  });

  it('are replaced by another build once `reconcile` has accepted what the deploy found', async () => {
    await startBuilt('RUN two');
    const running = readImage();
    expect(await apply()).toBe('DATA_NOT_ADOPTED');
    expect((await windlass(sim, ['reconcile', 'shop', '--accept-loss'])).code).toBe(0);
    expect(readImage()).not.toBe(running);
  });

  it('may be built again with the same result', async () => {
    await startBuilt('RUN one');
    expect(await apply()).toBeUndefined();
  });

  it.each([
    ['RUN one', undefined],
    ['RUN two', 'DATA_NOT_ADOPTED'],
  ])('are compared with %s through an equal image if they are gone, and else not at all', async (committed, code) => {
    await startBuilt(committed);
    const running = readImage();
    buildSimImage(sim.world, 'app:1', { context: join(checkout, 'shop'), labels: { build: 'second' } });
    sim.world.engine.images.delete(running);
    const equal = sim.world.engine.imageId('app:1');
    expect(await apply()).toBe('DATA_NOT_ADOPTED');
    expect(sim.world.mutatingCalls().map(({ method }) => method)).not.toContain('build');
    vi.spyOn(sim.deps.engine, 'findEqualImage').mockResolvedValue(equal);
    expect(await apply()).toBe(code);
  });

  it('are not replaced by another build, also after an interruption, until that loss is accepted', async () => {
    await startBuilt('RUN two');
    const running = readImage();
    expect(await apply()).toBe('DATA_NOT_ADOPTED');
    expect(sim.world.engine.imageId('app:1')).toBe(running);
    // The second call would give the tag back.
    vi.spyOn(sim.deps.engine, 'tagImage')
      .mockResolvedValueOnce()
      .mockRejectedValueOnce(new Fault('ENGINE_REFUSED', 'no'));
    expect(await apply()).toBe('ENGINE_REFUSED');
    expect(await apply()).toBe('DATA_NOT_ADOPTED');
    expect(readImage()).toBe(running);
    expect(sim.world.engine.imageId('app:1')).toBe(running);
    expect(await apply(true)).toBeUndefined();
    expect(readImage()).not.toBe(running);
  });
});

describe("Windlass's own containers", () => {
  const declare = (release: string): void => push({ web: { environment: { A: '$VALUE', RELEASE: release } } });

  beforeEach(async () => {
    writeFileSync(join(checkout, 'shop/.env'), 'VALUE=one');
    writeFileSync(join(checkout, 'shop/compose.override.yaml'), 'services: { web: { labels: { host: attic } } }');
    sim.useOverlay(checkout);
    declare('1');
    expect((await sim.apply())?.failures).toEqual(new Map());
  });

  it('follow git after the state was lost', async () => {
    loseState();
    expect(await sim.evaluate()).toMatchObject([{ kind: 'evaluated', diff: { changes: [] } }]);
    declare('2');
    expect(await listLosses()).toBeUndefined();
  });

  it('are refused if their .env was lost with the state', async () => {
    loseState();
    rmSync(join(checkout, 'shop/.env'));
    expect(await listLosses()).toEqual(['environment.A of web']);
  });

  it('are refused if an override file was lost', async () => {
    rmSync(join(checkout, 'shop/compose.override.yaml'));
    expect(await listLosses()).toEqual(['labels.host of web']);
  });
});

it.each([
  ['keeps', false],
  ['recreates', true],
])('%s a container after a loss of the state, if the loss of its mounted folder is %s', async (_, losesFiles) => {
  sim.source.push({ 'shop/conf/main.conf': 'one' });
  push({ web: { volumes: ['./conf:/conf:ro'] } });
  await sim.apply();
  const { id } = sim.world.container('shop-web-1');
  if (losesFiles) rmSync(join(sim.dir, 'stacks'), { recursive: true });
  loseState();
  expect((await sim.apply())?.failures.size).toBe(0);
  expect(sim.world.container('shop-web-1').id !== id).toBe(losesFiles);
  expect(await sim.evaluate()).toMatchObject([{ diff: { changes: [] } }]);
});

it('replaces the stack.yaml that a restore wrote, after a loss of the state', async () => {
  push({ web: {} });
  await sim.apply();
  writeFileSync(
    join(sim.dir, 'stacks/shop/tree/shop/stack.yaml'),
    '{ apiVersion: windlass/v1, kind: Stack, name: shop }',
  );
  loseState();
  push({ web: { environment: { A: 'one' } } });
  expect((await sim.apply())?.failures.size).toBe(0);
  expect(await sim.evaluate()).toMatchObject([{ diff: { changes: [] } }]);
});

it('counts only removed and replaced settings of a Swarm service as lost', () => {
  const spec = (container: object) => ({
    Name: 'web',
    TaskTemplate: { ContainerSpec: { Image: image, ...container } },
  });
  const running = spec({ Env: ['A=one', 'EMPTY='], Mounts: [{ Type: 'bind', Source: '/srv/conf', Target: '/conf' }] });
  const wanted = spec({ Configs: [{ ConfigName: 'conf', File: { Name: '/conf/app.ini' } }] });
  const fields = [
    ['environment.A', '(secret)', null],
    ['environment.EMPTY', '(secret)', 'set'],
    ['environment.NEW', null, 'set'],
    ['volumes./conf.source', '/srv/conf', null],
    ['ports.80:80/tcp.target_port', '80', null],
    ['ports.80:80/tcp.published_port', '80', null],
    ['secrets./run/secrets/replaced', 'old', 'new'],
    ['secrets./run/secrets/removed', 'old', null],
    ['deploy.replicas', '1', '2'],
    ['deploy.update_config.order', 'start-first', null],
  ].map(([path, before, after]) => ({ path, before, after }));
  expect(listSwarmLosses(fields, running, wanted)).toEqual([
    'environment.A',
    'ports.80:80/tcp',
    'secrets./run/secrets/removed',
  ]);
});
