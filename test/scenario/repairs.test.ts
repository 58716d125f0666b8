// Repairs that concern more than one container of a stack, on the simulated world: who comes first, and that one apply is enough.
import { afterEach, describe, expect, it } from 'vitest';
import { Controller } from '../../src/controller/controller.ts';
import { byHand } from '../../src/operations/by-hand.ts';
import { windlass } from '../cli/fake-terminal.ts';
import { SimHouse } from '../sim/sim-house.ts';

const FILE = 'stacks/shop/compose.yaml';
const image = 'image: windlass-test/busybox:1';

describe('one apply', () => {
  let sim: SimHouse;
  afterEach(() => sim.dispose());

  async function deployed(text: string): Promise<void> {
    sim = new SimHouse();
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
    said = calls;
  }
  let said: readonly string[] = [];
  const nameOf = (target: string): string => sim.world.engine.containers.get(target)?.name ?? target;
  const idOf = (name: string): string => sim.world.container(name).id;
  /** Is it in the namespaces of `parent` as it runs now? */
  function shares(child: string, parent: string): boolean {
    const [inner, outer] = [sim.world.container(child), sim.world.container(parent)];
    const isOf = inner.spec.shares?.every(({ id }) => id === outer.id) ?? false;
    return isOf && inner.state === 'running' && outer.state === 'running' && inner.startOrder > outer.startOrder;
  }

  it.each(['node: edge-1', 'runtime: swarm'])('deploys nothing here that says %s', async (line) => {
    sim = new SimHouse();
    sim.source.push({
      [FILE]: `services: { web: { ${image} } }`,
      'stacks/shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\n${line}\n`,
    });
    expect(await sim.survey()).toMatchObject([
      { kind: 'invalid', diagnostics: [{ summary: expect.stringContaining(line) }] },
    ]);
  });

  it('goes back at once where the stack says onFailure: rollback, and has failed', async () => {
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

  it('is kept running by the controller while a newer commit names an image that is nowhere', async () => {
    await deployed(`services: { web: { ${image} } }`);
    sim.source.push({ [FILE]: 'services: { web: { image: typo } }' });
    const controller = new Controller({ house: sim.house, pollMs: 1_000, intervalMs: 1e9, log: () => {} });
    await sim.run(controller.start());
    await sim.run(sim.clock.sleep(3_000));
    sim.world.kill('shop-web-1');
    const { err } = await windlass(sim, ['wait', 'shop', '--revision', 'head', '--timeout', '25s']);
    await sim.run(controller.stop());
    expect(err.match(/still waiting for shop/g)).toHaveLength(2);
    expect(sim.world.container('shop-web-1').state).toBe('running');
    expect(sim.house.store.conditions('shop').find(({ type }) => type === 'Ready')?.reason).toBe('ImageMissing');
  });

  it('gives a volume its declared owner also when it is made a second time', async () => {
    sim = new SimHouse();
    sim.source.push({
      'apps/db/app.yaml': 'apiVersion: windlass/v1\nkind: App\nversion: "1"\n',
      'apps/db/compose.yaml': `services: { db: { ${image}, volumes: ["data:/data:rw:0700:26:26"] } }\nvolumes: { data: {} }\n`,
      'stacks/shop.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: db\n',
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
  ])('with onFileChange: %s', (word, call) => {
    const text = `services: { web: { ${image}, volumes: ["./a:/a", "./b:/b"], x-windlass: { onFileChange: "${word}" } } }`;
    const push = (content: string) => sim.source.push({ 'stacks/shop/a': content, 'stacks/shop/b': content });

    it('tells the container once, however many of its files changed', async () => {
      await deployed(text);
      for (const content of ['1', '2']) {
        push(content);
        await applied();
        expect(said).toEqual([`${call} shop-web-1`]);
      }
    });

    it('tells it again when a change that failed is taken back', async () => {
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
      await applied();
      expect(said).toEqual([`${call} shop-web-1`]);
    });
  });

  const shared = (kind: string, v = 1) => `services:
  vpn: {${image}, environment: {V: "${v}"}}
  app: {${image}, ${kind}}
`;
  for (const kind of ['network_mode: "service:vpn"', 'pid: "service:vpn"', 'ipc: "service:vpn"', 'volumes_from: [vpn]'])
    describe(`with ${kind}`, () => {
      const isShared = (): boolean => shares('shop-app-1', 'shop-vpn-1');
      it('makes the child anew after its parent', async () => {
        await deployed(shared(kind));
        expect(isShared()).toBe(true);
        sim.source.push({ [FILE]: shared(kind, 2) });
        await applied();
        expect(isShared()).toBe(true);
      });
      it('makes a parent again that is gone, and its child after it', async () => {
        await deployed(shared(kind));
        sim.world.remove('shop-vpn-1');
        await applied();
        expect(isShared()).toBe(true);
      });
      it('starts a parent again that died, and what is in its namespace after it', async () => {
        await deployed(shared(kind));
        const before = idOf('shop-app-1');
        sim.world.kill('shop-vpn-1');
        await applied();
        if (!kind.startsWith('volumes')) expect(isShared()).toBe(true);
        expect(idOf('shop-app-1')).toBe(before);
      });
      it('makes a child again that is gone while its parent is down', async () => {
        await deployed(shared(kind));
        sim.world.remove('shop-app-1');
        sim.world.kill('shop-vpn-1');
        await applied();
        expect(isShared()).toBe(true);
      });
    });

  it('repairs a child that another program left with a parent that is gone', async () => {
    await deployed(shared('network_mode: "service:vpn"'));
    const app = sim.world.container('shop-app-1');
    (app.spec as { shares: unknown }).shares = [{ what: 'network', id: 'gone' }];
    sim.world.kill('shop-vpn-1');
    await applied();
    expect(shares('shop-app-1', 'shop-vpn-1')).toBe(true);
  });

  it('starts a child again whose parent the engine itself started again', async () => {
    await deployed(shared('network_mode: "service:vpn", restart: always'));
    sim.world.kill('shop-vpn-1');
    sim.world.start('shop-vpn-1');
    await applied();
    expect(said).toEqual(['restart shop-app-1']);
  });

  const restarting = (v: number) => `services:
  db: {${image}, environment: {V: "${v}"}}
  web: {${image}, depends_on: {db: {condition: service_started, restart: true}}}
  other: {${image}, depends_on: [db]}
`;
  it('starts who depends with restart anew, after what was made anew, and nobody else', async () => {
    await deployed(restarting(1));
    const [web, other] = [idOf('shop-web-1'), sim.world.container('shop-other-1').startOrder];
    sim.source.push({ [FILE]: restarting(2) });
    await applied();
    expect(said).toEqual(['stop shop-web-1', 'up shop: db web']);
    expect(idOf('shop-web-1')).toBe(web);
    expect(sim.world.container('shop-web-1').startOrder).toBeGreaterThan(sim.world.container('shop-db-1').startOrder);
    expect(sim.world.container('shop-other-1').startOrder).toBe(other);
  });
  it('leaves who depends with restart alone when the dependency died', async () => {
    await deployed(restarting(1));
    sim.world.kill('shop-db-1');
    await applied();
    expect(said).toEqual(['start shop-db-1']);
  });
  it('starts who depends with restart also when the process died right after it was stopped', async () => {
    await deployed(restarting(1));
    sim.source.push({ [FILE]: restarting(2) });
    sim.world.crashAt(2, 'before', 'mutating');
    await sim.apply().catch(() => {});
    sim.crash();
    await sim.clock.advance(60_000);
    await applied();
    expect(sim.world.containersOf('shop').map((one) => one.state)).toEqual(['running', 'running', 'running']);
  });

  const pair = (v = 1) => `services:\n  a: {${image}, environment: {V: "${v}"}}\n  b: {${image}}\n  c: {${image}}\n`;
  it('gives exchanged names back, in a pair and in a ring', async () => {
    await deployed(pair());
    const ids = ['a', 'b', 'c'].map((name) => idOf(`shop-${name}-1`));
    for (const ring of [
      ['a', 'b'],
      ['a', 'b', 'c'],
    ]) {
      const turned = ring.map((name) => idOf(`shop-${name}-1`));
      for (const [at, id] of turned.entries()) sim.world.rename(id, `tmp-${at}`);
      for (const [at, id] of turned.entries()) sim.world.rename(id, `shop-${ring[(at + 1) % ring.length]}-1`);
      await applied();
      expect(['a', 'b', 'c'].map((name) => idOf(`shop-${name}-1`))).toEqual(ids);
    }
  });
  it('gives exchanged names back when one of the two is made anew', async () => {
    await deployed(pair());
    const [a, b] = [idOf('shop-a-1'), idOf('shop-b-1')];
    sim.world.rename(a, 'tmp');
    sim.world.rename(b, 'shop-a-1');
    sim.world.rename(a, 'shop-b-1');
    sim.source.push({ [FILE]: pair(2) });
    const notes: string[] = [];
    await sim.apply({ progress: { onNote: (...[, , , , line]) => void notes.push(line) } });
    // Also the name that one bears in between is told.
    expect(notes).toContainEqual(
      expect.stringMatching(/^rename shop-.-1: another container of the stack gets its name \(shop-.-1 → /),
    );
    await sim.apply();
    expect(await sim.apply()).toBeNull();
    expect(idOf('shop-b-1')).toBe(b);
  });
  it('takes no name from a container that is not ours', async () => {
    await deployed(pair());
    sim.world.rename('shop-a-1', 'mine');
    const stranger = sim.world.addForeign('shop-a-1');
    const outcome = await sim.apply();
    expect(outcome?.failures.get('shop')?.message).toMatch(/already in use/);
    expect(idOf('shop-a-1')).toBe(stranger);
  });

  it('says who to look for where its repairs are undone each time', async () => {
    await deployed(pair());
    const { runtime } = sim.house;
    const rename = runtime.rename.bind(runtime);
    runtime.rename = async (id, name, signal) => {
      await rename(id, name, signal);
      sim.world.rename(name, 'mine');
    };
    sim.world.rename('shop-a-1', 'mine');
    const fault = (await sim.apply())?.failures.get('shop');
    expect(fault).toMatchObject({ code: 'STILL_DIFFERS', help: expect.stringContaining('undoes what Windlass does') });
    expect(fault?.message).toMatch(/^still differs after 3 rounds: rename a/);
  });

  const hooked = `services:
  web: {${image}, ports: ["8080"], post_start: [{command: ["true"]}]}
  side: {${image}, pre_stop: [{command: ["true"]}], network_mode: "service:web"}
  plain: {${image}}
`;
  it('starts and restarts through Compose what Compose runs hooks of its own in', async () => {
    await deployed(hooked);
    sim.world.kill('shop-web-1');
    sim.world.kill('shop-plain-1');
    await applied();
    expect(said).toEqual(['up shop: web', 'start shop-plain-1', 'stopServices shop: side', 'up shop: side']);
    expect(shares('shop-side-1', 'shop-web-1')).toBe(true);
  });
  it('does so too when a person stops, starts and restarts the stack, parents first', async () => {
    await deployed(hooked);
    const act = async (what: 'start' | 'stop' | 'restart'): Promise<readonly string[]> => {
      sim.world.clearCalls();
      await byHand(sim.bench, 'shop', what, new AbortController().signal);
      return sim.world.mutatingCalls().map((call) => `${call.method} ${nameOf(call.target)}`);
    };
    expect(await act('stop')).toEqual(['stopServices shop: side', 'stopServices shop: web', 'stop shop-plain-1']);
    sim.world.moveTag('windlass-test/busybox:1', 'other');
    expect(await act('start')).toEqual(['start shop-plain-1', 'up shop: web', 'up shop: side']);
    expect(shares('shop-side-1', 'shop-web-1')).toBe(true);
    const ids = sim.world.containersOf('shop').map(({ id }) => id);
    expect(await act('restart')).toEqual([
      'restart shop-plain-1',
      'stopServices shop: web',
      'up shop: web',
      'stopServices shop: side',
      'up shop: side',
    ]);
    expect(shares('shop-side-1', 'shop-web-1')).toBe(true);
    expect(sim.world.containersOf('shop').map(({ id }) => id)).toEqual(ids);
  });
  it('lets a person stop a stack also when what was deployed is lost', async () => {
    await deployed(hooked);
    sim.crash();
    sim.source.lose(await sim.source.fetch());
    const { unhooked } = await byHand(sim.bench, 'shop', 'stop', new AbortController().signal);
    expect(sim.world.containersOf('shop').map((one) => one.state)).toEqual(['exited', 'exited', 'exited']);
    // And says what was not run in them.
    expect(unhooked).toMatch(/^what was deployed cannot be read any more: there is no commit/);
    const { err } = await sim.run(windlass(sim, ['stack', 'start', 'shop']));
    expect(err).toMatch(/^warning: post_start and pre_stop of its services did not run: what was deployed cannot/m);
  });

  const scaled = `services:\n  web: {${image}, post_start: [{command: ["true"]}], scale: 1}\n`;
  const suspended = { kind: 'suspended', reason: '', sinceMs: 0, untilMs: 0, service: '' } as const;
  const states = (): readonly string[] => sim.world.containersOf('shop').map((one) => one.state);
  it('leaves a suspended stack at the count that a person gave it, however that restarts it', async () => {
    await deployed(scaled);
    sim.house.store.putHold('shop', suspended);
    expect((await sim.run(windlass(sim, ['stack', 'scale', 'shop', 'web=3']))).code).toBe(0);
    for (const act of ['restart', 'stop', 'start'] as const)
      await byHand(sim.bench, 'shop', act, new AbortController().signal);
    expect(states()).toEqual(['running', 'running', 'running']);
  });
  it('has Compose take away what is too much of a service in which it runs hooks of its own, also by hand', async () => {
    const names = (): readonly string[] => sim.world.containersOf('shop').map(({ name }) => name);
    await deployed(scaled.replace('scale: 1', 'scale: 3'));
    sim.source.push({ 'stacks/shop/compose.yaml': scaled.replace('scale: 1', 'scale: 2') });
    await applied();
    expect([said, names()]).toEqual([['up shop: web'], ['shop-web-1', 'shop-web-2']]);
    sim.house.store.putHold('shop', suspended);
    sim.world.clearCalls();
    expect((await sim.run(windlass(sim, ['stack', 'scale', 'shop', 'web=1']))).code).toBe(0);
    expect(sim.world.mutatingCalls().map(({ method }) => method)).toEqual(['up']);
    expect(names()).toEqual(['shop-web-1']);
  });
  it('brings back what a restart by hand had stopped when it died, also in a suspended stack', async () => {
    await deployed(scaled);
    sim.house.store.putHold('shop', suspended);
    // Right before the `up`.
    sim.world.crashAt(2, 'before', 'mutating');
    void byHand(sim.bench, 'shop', 'restart', new AbortController().signal).catch(() => {});
    await sim.run(sim.clock.sleep(1_000));
    sim.crash();
    Object.assign(sim.house.settings, { owner: 'next', hasEnded: (owner: string) => owner === 'test' });
    expect(states()).toEqual(['exited']);
    const { out } = await sim.run(windlass(sim, ['get', 'shop']));
    expect(out).toContain('a restart was interrupted, and what it had brought to rest is not back');
    const controller = new Controller({ house: sim.house, pollMs: 1e9, intervalMs: 1e9, log: () => {} });
    await sim.run(controller.start());
    await sim.run(sim.clock.sleep(10_000));
    await sim.run(controller.stop());
    expect(states()).toEqual(['running']);
    expect([...sim.house.store.values('quiesced/').keys()]).toEqual([]);
  });
});

describe('a controller', () => {
  it('wakes who shares the namespaces of a container by its events, and starts nothing in vain while that is not there', async () => {
    const sim = new SimHouse();
    const controller = new Controller({ house: sim.house, pollMs: 1e9, intervalMs: 1e9, log: () => {} });
    try {
      const guest = () => sim.world.container('shop-app-1');
      const joins = (id: string): boolean => guest().spec.shares?.some((one) => one.id === id) ?? false;
      const until = async (isSo: () => boolean): Promise<void> => {
        for (let tries = 0; tries < 100 && !isSo(); tries++) await sim.run(sim.clock.sleep(500));
        expect(isSo()).toBe(true);
      };
      const first = sim.world.addForeign('vpn');
      sim.source.push({ [FILE]: `services:\n  app: {${image}, network_mode: "container:vpn"}\n` });
      await sim.run(controller.start());
      await until(() =>
        sim.house.store.conditions('shop').some((one) => one.type === 'Ready' && one.status === 'True'),
      );
      expect(joins(first)).toBe(true);

      const { startOrder } = guest();
      sim.world.stop('vpn');
      sim.world.start('vpn');
      await until(() => guest().startOrder > startOrder && guest().state === 'running');
      expect(joins(first)).toBe(true);

      sim.world.remove('vpn');
      sim.world.kill('shop-app-1');
      sim.world.clearCalls();
      await sim.run(sim.clock.sleep(60_000));
      expect(sim.world.mutatingCalls()).toEqual([]);
      expect(sim.house.store.conditions('shop').find((one) => one.type === 'Ready')?.status).toBe('False');
      const { out } = await sim.run(windlass(sim, ['plan', 'shop']));
      expect(out).toContain(
        'the container vpn, whose namespace app shares, is not there; it cannot start before it is',
      );

      const second = sim.world.addForeign('other');
      sim.world.rename('other', 'vpn');
      await until(() => joins(second) && guest().state === 'running');
    } finally {
      await sim.run(controller.stop());
      sim.dispose();
    }
  });
});
