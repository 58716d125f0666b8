// Repairs that involve several containers, on the simulator. They run in the right order, and one apply is enough.
import { afterEach, describe, expect, it } from 'vitest';
import { Controller } from '../../../../src/controller/controller.ts';
import { runLifecycleAction } from '../../../../src/operations/lifecycle/start-stop.ts';
import { windlass } from '../../../cli/fake-terminal.ts';
import { SimEnvironment } from '../../../sim/sim-environment.ts';

const FILE = 'stacks/shop/compose.yaml';
const image = 'image: windlass-test/busybox:1';

describe('one apply', () => {
  let sim: SimEnvironment;
  afterEach(() => sim.dispose());

  async function deployed(text: string): Promise<void> {
    sim = new SimEnvironment();
    sim.source.push({ [FILE]: text });
    await applied();
  }
  async function applied(): Promise<void> {
    sim.world.clearCalls();
    const outcome = await sim.apply();
    expect([...(outcome?.failures.values() ?? [])].map(String)).toEqual([]);
    const calls = sim.world.mutatingCalls().map((call) => `${call.method} ${nameOf(call.target)}`);
    sim.world.clearCalls();
    expect(await sim.apply()).toBeNull();
    expect(sim.world.mutatingCalls()).toEqual([]);
    lastCalls = calls;
  }
  let lastCalls: readonly string[] = [];
  const nameOf = (target: string): string => sim.world.engine.containers.get(target)?.name ?? target;
  const idOf = (name: string): string => sim.world.container(name).id;
  /** Whether `child` is in the current namespaces of `parent`. */
  function shares(child: string, parent: string): boolean {
    const [inner, outer] = [sim.world.container(child), sim.world.container(parent)];
    const hasParent = inner.spec.shares?.every(({ id }) => id === outer.id) ?? false;
    return hasParent && inner.state === 'running' && outer.state === 'running' && inner.startOrder > outer.startOrder;
  }

  it('rolls back immediately with `onFailure: rollback`, and still fails', async () => {
    await deployed(`services: { web: { ${image} } }`);
    sim.source.push({
      [FILE]: 'services: { web: { image: windlass-test/web:1 } }',
      'stacks/shop/stack.yaml':
        'apiVersion: windlass/v1\nkind: Stack\nonFailure: rollback\nhooks: { post_update: [{ http: { url: "http://127.0.0.1:1/" } }] }\n',
    });
    expect(await windlass(sim, ['apply', '--yes'])).toMatchObject({
      code: 1,
      err: expect.stringContaining('shop: rolled back to'),
    });
    expect(sim.world.container('shop-web-1')).toMatchObject({
      state: 'running',
      spec: { image: 'windlass-test/busybox:1' },
    });
    expect(await sim.apply()).toBeNull();
  });

  it('is kept running by the controller while a newer commit uses a missing image', async () => {
    await deployed(`services: { web: { ${image} } }`);
    sim.source.push({ [FILE]: 'services: { web: { image: typo } }' });
    const controller = new Controller({ deps: sim.deps, pollMs: 1_000, intervalMs: 1e9, log: () => {} });
    await sim.run(controller.start());
    await sim.run(sim.clock.sleep(3_000));
    sim.world.kill('shop-web-1');
    const { err } = await windlass(sim, ['wait', 'shop', '--revision', 'head', '--timeout', '25s']);
    await sim.run(controller.stop());
    expect(err.match(/^(?:still waiting for )?shop: .*typo:? .*/gm), err).toHaveLength(1);
    expect(sim.world.container('shop-web-1').state).toBe('running');
    expect(sim.deps.store.conditions('shop').find(({ type }) => type === 'Ready')?.reason).toBe('ImageMissing');
  });

  it('applies the declared owner to a recreated volume', async () => {
    sim = new SimEnvironment();
    sim.source.push({
      'apps/db/app.yaml': 'apiVersion: windlass/v1\nkind: App\nversion: "1"\n',
      'apps/db/compose.yaml': `services: { db: { ${image}, volumes: ["data:/data:rw:0700:26:26"] } }\nvolumes: { data: {} }\n`,
      'stacks/shop.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: db\nonDataLeft: warn\n',
    });
    await applied();
    sim.world.remove('shop-db-1');
    sim.world.engine.removeVolume('shop_data');
    await applied();
    expect(sim.world.engine.volumes.get('shop_data')?.owner).toMatchObject({ uid: 26, gid: 26 });
  });

  describe.each([
    ['restart', 'restart'],
    ['signal:HUP', 'kill'],
  ])('with onFileChange: %s', (reaction, call) => {
    const text = `services: { web: { ${image}, volumes: ["./a:/a", "./b:/b"], x-windlass: { onFileChange: "${reaction}" } } }`;
    const push = (content: string) => sim.source.push({ 'stacks/shop/a': content, 'stacks/shop/b': content });

    it('reloads the container once, however many of its files changed', async () => {
      await deployed(text);
      for (const content of ['1', '2']) {
        push(content);
        await applied();
        expect(lastCalls).toEqual([`${call} shop-web-1`]);
      }
    });

    it('reloads it again when a failed change is reverted', async () => {
      await deployed(text);
      push('good');
      await applied();
      push('bad');
      sim.source.push({
        'stacks/shop/stack.yaml':
          'apiVersion: windlass/v1\nkind: Stack\nhooks: { post_update: [{ http: { url: "http://127.0.0.1:1/" } }] }\n',
      });
      expect((await sim.apply())?.failures.get('shop')?.code).toBe('HOOK_FAILED');
      push('good');
      sim.source.push({ 'stacks/shop/stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\n' });
      await applied();
      expect(lastCalls).toEqual([`${call} shop-web-1`]);
    });
  });

  const shared = (kind: string, v = 1) => `services:
  vpn: {${image}, environment: {V: "${v}"}}
  app: {${image}, ${kind}}
`;
  for (const kind of ['network_mode: "service:vpn"', 'pid: "service:vpn"', 'ipc: "service:vpn"', 'volumes_from: [vpn]'])
    describe(`with ${kind}`, () => {
      const isShared = (): boolean => shares('shop-app-1', 'shop-vpn-1');
      it('recreates the child after its parent', async () => {
        await deployed(shared(kind));
        expect(isShared()).toBe(true);
        sim.source.push({ [FILE]: shared(kind, 2) });
        await applied();
        expect(isShared()).toBe(true);
      });
      it('recreates a removed parent, and then its child', async () => {
        await deployed(shared(kind));
        sim.world.remove('shop-vpn-1');
        await applied();
        expect(isShared()).toBe(true);
      });
      it('starts a killed parent, and then restarts the containers in its namespace', async () => {
        await deployed(shared(kind));
        const before = idOf('shop-app-1');
        sim.world.kill('shop-vpn-1');
        await applied();
        if (!kind.startsWith('volumes')) expect(isShared()).toBe(true);
        expect(idOf('shop-app-1')).toBe(before);
      });
      it('recreates a removed child while its parent is stopped', async () => {
        await deployed(shared(kind));
        sim.world.remove('shop-app-1');
        sim.world.kill('shop-vpn-1');
        await applied();
        expect(isShared()).toBe(true);
      });
    });

  it('repairs a child that refers to a removed parent', async () => {
    await deployed(shared('network_mode: "service:vpn"'));
    const app = sim.world.container('shop-app-1');
    (app.spec as { shares: unknown }).shares = [{ what: 'network', id: 'gone' }];
    sim.world.kill('shop-vpn-1');
    await applied();
    expect(shares('shop-app-1', 'shop-vpn-1')).toBe(true);
  });

  it('restarts a child after the engine restarted its parent', async () => {
    await deployed(shared('network_mode: "service:vpn", restart: always'));
    sim.world.kill('shop-vpn-1');
    sim.world.start('shop-vpn-1');
    await applied();
    expect(lastCalls).toEqual(['restart shop-app-1']);
  });

  const restarting = (v: number) => `services:
  db: {${image}, environment: {V: "${v}"}}
  web: {${image}, depends_on: {db: {condition: service_started, restart: true}}}
  other: {${image}, depends_on: [db]}
`;
  it('restarts only the dependents with `restart: true` after recreating their dependency', async () => {
    await deployed(restarting(1));
    const [web, other] = [idOf('shop-web-1'), sim.world.container('shop-other-1').startOrder];
    sim.source.push({ [FILE]: restarting(2) });
    await applied();
    expect(lastCalls).toEqual(['stop shop-web-1', 'up shop: db', 'up shop: db web']);
    expect(idOf('shop-web-1')).toBe(web);
    expect(sim.world.container('shop-web-1').startOrder).toBeGreaterThan(sim.world.container('shop-db-1').startOrder);
    expect(sim.world.container('shop-other-1').startOrder).toBe(other);
  });
  it('does not restart dependents when it only starts a killed dependency', async () => {
    await deployed(restarting(1));
    sim.world.kill('shop-db-1');
    await applied();
    expect(lastCalls).toEqual(['start shop-db-1']);
  });
  it('starts a dependent that was stopped just before Windlass crashed', async () => {
    await deployed(restarting(1));
    sim.source.push({ [FILE]: restarting(2) });
    sim.world.crashAt(2, 'before', 'mutating');
    await sim.apply().catch(() => {});
    sim.crash();
    await sim.clock.advance(60_000);
    await applied();
    expect(sim.world.containersOf('shop').map((container) => container.state)).toEqual([
      'running',
      'running',
      'running',
    ]);
  });

  const pair = (v = 1) => `services:\n  a: {${image}, environment: {V: "${v}"}}\n  b: {${image}}\n  c: {${image}}\n`;
  it('restores names that were swapped between two or three containers', async () => {
    await deployed(pair());
    const ids = ['a', 'b', 'c'].map((name) => idOf(`shop-${name}-1`));
    for (const ring of [
      ['a', 'b'],
      ['a', 'b', 'c'],
    ]) {
      const turned = ring.map((name) => idOf(`shop-${name}-1`));
      for (const [index, id] of turned.entries()) sim.world.rename(id, `tmp-${index}`);
      for (const [index, id] of turned.entries()) sim.world.rename(id, `shop-${ring[(index + 1) % ring.length]}-1`);
      await applied();
      expect(['a', 'b', 'c'].map((name) => idOf(`shop-${name}-1`))).toEqual(ids);
    }
  });
  it('restores swapped names when one of the containers is recreated', async () => {
    await deployed(pair());
    const [a, b] = [idOf('shop-a-1'), idOf('shop-b-1')];
    sim.world.rename(a, 'tmp');
    sim.world.rename(b, 'shop-a-1');
    sim.world.rename(a, 'shop-b-1');
    sim.source.push({ [FILE]: pair(2) });
    const notes: string[] = [];
    await sim.apply({ progress: { onNote: (...[, , , , line]) => void notes.push(line) } });
    // The temporary name is reported too.
    expect(notes).toContainEqual(expect.stringMatching(/^renaming shop-.-1: .*\(shop-.-1 → [0-9a-f]{12}_shop-.-1\)/));
    await sim.apply();
    expect(await sim.apply()).toBeNull();
    expect(idOf('shop-b-1')).toBe(b);
  });
  it('does not take a name from an external container', async () => {
    await deployed(pair());
    sim.world.rename('shop-a-1', 'mine');
    const external = sim.world.addExternalContainer('shop-a-1');
    const outcome = await sim.apply();
    expect(outcome?.failures.get('shop')?.message).toMatch(/already in use/);
    expect(idOf('shop-a-1')).toBe(external);
  });

  it('gives up with STILL_DIFFERS when its repairs are undone each time', async () => {
    await deployed(pair());
    const { engine: runtime } = sim.deps;
    const rename = runtime.rename.bind(runtime);
    runtime.rename = async (id, name, signal) => {
      await rename(id, name, signal);
      sim.world.rename(name, 'mine');
    };
    sim.world.rename('shop-a-1', 'mine');
    const fault = (await sim.apply())?.failures.get('shop');
    expect(fault).toMatchObject({ code: 'STILL_DIFFERS', message: expect.stringMatching(/after 3 .*: rename a/) });
  });

  const hooked = `services:
  web: {${image}, ports: ["8080"], post_start: [{command: ["true"]}]}
  side: {${image}, pre_stop: [{command: ["true"]}], network_mode: "service:web"}
  plain: {${image}}
`;
  it('starts and restarts services with Compose hooks through Compose', async () => {
    await deployed(hooked);
    sim.world.kill('shop-web-1');
    sim.world.kill('shop-plain-1');
    await applied();
    expect(lastCalls).toEqual([
      'up shop: web',
      'start shop-plain-1',
      'exec shop-side-1',
      'stop shop-side-1',
      'up shop: side',
    ]);
    expect(shares('shop-side-1', 'shop-web-1')).toBe(true);
  });
  it('also runs the hooks for a manual stop, start and restart, in dependency order', async () => {
    await deployed(hooked);
    const act = async (action: 'start' | 'stop' | 'restart'): Promise<readonly string[]> => {
      sim.world.clearCalls();
      await runLifecycleAction(sim.ctx, 'shop', action, new AbortController().signal);
      return sim.world.mutatingCalls().map((call) => `${call.method} ${nameOf(call.target)}`);
    };
    expect(await act('stop')).toEqual(['stop shop-plain-1', 'exec shop-side-1', 'stop shop-side-1', 'stop shop-web-1']);
    sim.world.moveTag('windlass-test/busybox:1', 'other');
    expect(await act('start')).toEqual(['start shop-plain-1', 'up shop: web', 'up shop: side']);
    expect(shares('shop-side-1', 'shop-web-1')).toBe(true);
    const ids = sim.world.containersOf('shop').map(({ id }) => id);
    expect(await act('restart')).toEqual([
      'restart shop-plain-1',
      'stop shop-web-1',
      'up shop: web',
      'exec shop-side-1',
      'stop shop-side-1',
      'up shop: side',
    ]);
    expect(shares('shop-side-1', 'shop-web-1')).toBe(true);
    expect(sim.world.containersOf('shop').map(({ id }) => id)).toEqual(ids);
  });
  it('allows a manual stop when the deployed commit is lost', async () => {
    await deployed(hooked);
    sim.crash();
    sim.source.lose(await sim.source.fetch());
    const { unhooked } = await runLifecycleAction(sim.ctx, 'shop', 'stop', new AbortController().signal);
    expect(sim.world.containersOf('shop').map((container) => container.state)).toEqual(['exited', 'exited', 'exited']);
    // The result explains why the Compose hooks were skipped.
    expect(unhooked).toContain('there is no commit');
    const { err } = await sim.run(windlass(sim, ['stack', 'start', 'shop']));
    expect(err).toMatch(/^warning: .*post_start and pre_stop.*there is no commit/m);
  });

  const scaled = `services:\n  web: {${image}, post_start: [{command: ["true"]}], scale: 1}\n`;
  const suspended = { kind: 'suspended', reason: '', sinceMs: 0, untilMs: 0, service: '' } as const;
  const states = (): readonly string[] => sim.world.containersOf('shop').map((container) => container.state);
  it('keeps the manual replica count of a suspended stack across restarts', async () => {
    await deployed(scaled);
    sim.deps.store.putHold('shop', suspended);
    expect((await sim.run(windlass(sim, ['stack', 'scale', 'shop', 'web=3']))).code).toBe(0);
    for (const act of ['restart', 'stop', 'start'] as const)
      await runLifecycleAction(sim.ctx, 'shop', act, new AbortController().signal);
    expect(states()).toEqual(['running', 'running', 'running']);
  });
  it('runs `pre_stop` in a replica that a commit or a manual scale removes', async () => {
    const stopping = scaled.replace('post_start', 'pre_stop');
    const listMethods = (): readonly string[] => sim.world.mutatingCalls().map(({ method }) => method);
    const names = (): readonly string[] => sim.world.containersOf('shop').map(({ name }) => name);
    await deployed(stopping.replace('scale: 1', 'scale: 3'));
    sim.source.push({ 'stacks/shop/compose.yaml': stopping.replace('scale: 1', 'scale: 2') });
    await applied();
    expect(lastCalls.map((call) => call.split(' ')[0])).toEqual(['exec', 'remove']);
    expect(names()).toEqual(['shop-web-1', 'shop-web-2']);
    sim.deps.store.putHold('shop', suspended);
    sim.world.clearCalls();
    expect((await sim.run(windlass(sim, ['stack', 'scale', 'shop', 'web=1']))).code).toBe(0);
    expect(listMethods()).toEqual(['exec', 'remove']);
    expect(names()).toEqual(['shop-web-1']);
  });
  it('runs `pre_stop` before Compose recreates a container', async () => {
    const stopping = scaled.replace('post_start', 'pre_stop');
    await deployed(stopping);
    sim.source.push({ 'stacks/shop/compose.yaml': stopping.replace('scale: 1', 'user: "7"') });
    await applied();
    expect(lastCalls.map((call) => call.split(' ')[0])).toEqual(['exec', 'up']);
  });
  it('starts the containers that a crashed manual restart had stopped, even in a suspended stack', async () => {
    await deployed(scaled);
    sim.deps.store.putHold('shop', suspended);
    // Crash just before the `up`.
    sim.world.crashAt(2, 'before', 'mutating');
    void runLifecycleAction(sim.ctx, 'shop', 'restart', new AbortController().signal).catch(() => {});
    await sim.run(sim.clock.sleep(1_000));
    sim.crash();
    Object.assign(sim.deps.settings, { owner: 'next', hasEnded: (owner: string) => owner === 'test' });
    expect(states()).toEqual(['exited']);
    const { out } = await sim.run(windlass(sim, ['get', 'shop']));
    expect(out).toMatch(/RestoreFailed.*restart was interrupted/);
    const controller = new Controller({ deps: sim.deps, pollMs: 1e9, intervalMs: 1e9, log: () => {} });
    await sim.run(controller.start());
    await sim.run(sim.clock.sleep(10_000));
    await sim.run(controller.stop());
    expect(states()).toEqual(['running']);
    expect([...sim.deps.store.values('quiesced/').keys()]).toEqual([]);
  });
});

describe('a controller', () => {
  it('follows the events of an external container whose namespace a stack shares, and waits while it is missing', async () => {
    const sim = new SimEnvironment();
    const controller = new Controller({ deps: sim.deps, pollMs: 1e9, intervalMs: 1e9, log: () => {} });
    try {
      const dependent = () => sim.world.container('shop-app-1');
      const joins = (id: string): boolean => dependent().spec.shares?.some((share) => share.id === id) ?? false;
      const until = async (isDone: () => boolean): Promise<void> => {
        for (let tries = 0; tries < 100 && !isDone(); tries++) await sim.run(sim.clock.sleep(500));
        expect(isDone()).toBe(true);
      };
      const first = sim.world.addExternalContainer('vpn');
      sim.source.push({ [FILE]: `services:\n  app: {${image}, network_mode: "container:vpn"}\n` });
      await sim.run(controller.start());
      await until(() =>
        sim.deps.store
          .conditions('shop')
          .some((condition) => condition.type === 'Ready' && condition.status === 'True'),
      );
      expect(joins(first)).toBe(true);

      const { startOrder } = dependent();
      sim.world.stop('vpn');
      sim.world.start('vpn');
      await until(() => dependent().startOrder > startOrder && dependent().state === 'running');
      expect(joins(first)).toBe(true);

      sim.world.remove('vpn');
      sim.world.kill('shop-app-1');
      sim.world.clearCalls();
      await sim.run(sim.clock.sleep(60_000));
      expect(sim.world.mutatingCalls()).toEqual([]);
      expect(sim.deps.store.conditions('shop').find((condition) => condition.type === 'Ready')?.status).toBe('False');
      const { out } = await sim.run(windlass(sim, ['plan', 'shop']));
      expect(out).toMatch(/app cannot start.*container vpn/);

      const second = sim.world.addExternalContainer('other');
      sim.world.rename('other', 'vpn');
      await until(() => joins(second) && dependent().state === 'running');
    } finally {
      await sim.run(controller.stop());
      sim.dispose();
    }
  });
});
