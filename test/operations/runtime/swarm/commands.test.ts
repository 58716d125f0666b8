// The manual commands and guards on a simulated Swarm, beyond the contract that both runtimes share.
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { App } from '../../../../src/app/app.ts';
import type { ContainerLogLine } from '../../../../src/app/stacks/logs.ts';
import { QUIET_CALL } from '../../../app/quiet-call.ts';
import { windlass } from '../../../cli/fake-terminal.ts';
import { SimEnvironment } from '../../../sim/sim-environment.ts';
import { compose, deployFleet, stackFile } from '../../preview/preview-fixture.ts';

const IMAGE = 'windlass-test/busybox:1';
const service = (fields = ''): string =>
  `{ image: "${IMAGE}", command: [sh, -c, "echo hello; sleep infinity"], ${fields} }`;
const declare = (services: string, runtime = 'swarm', name = 'shop') => ({
  [`stacks/${name}/stack.yaml`]: `apiVersion: windlass/v1\nkind: Stack\nruntime: ${runtime}\n`,
  [`stacks/${name}/compose.yaml`]: `services: { ${services} }\n${services.includes('data:/') ? 'volumes: { data: {} }' : ''}\n`,
});
const WEB = `web: ${service('deploy: { replicas: 2 }')}`;
const database = (host?: string): string =>
  `db: ${service(`volumes: ["data:/data"], ${host ? `deploy: { placement: { constraints: [node.hostname == ${host}] } }` : ''}`)}`;

async function deploy(files: Readonly<Record<string, string>>) {
  const sim = new SimEnvironment();
  onTestFinished(() => sim.dispose());
  const { swarm } = sim.world;
  swarm.addNode('worker');
  sim.source.push(files);
  const run = (command: string) => windlass(sim, command.split(' '));
  expect(await run('apply --yes')).toMatchObject({ code: 0 });
  const app = new App(sim.deps);
  return {
    sim,
    swarm,
    app,
    run,
    act: (action: 'start' | 'stop' | 'restart') =>
      sim.run(app.stacks.changeRunState({ stack: 'shop', action }, QUIET_CALL)),
    async findRefusal(name = 'shop') {
      const evaluation = (await sim.evaluate()).find((candidate) => candidate.name === name);
      return evaluation?.kind === 'refused' ? evaluation.fault : null;
    },
    async prune(name = 'shop') {
      const { digest } = JSON.parse((await run(`prune ${name} -o json`)).out);
      expect(await run(`prune ${name} --confirm ${digest}`)).toMatchObject({ code: 0 });
    },
  };
}

describe('stop, start and restart', () => {
  it('cover a global service, and never run a job again', async () => {
    const job = `job: { image: "${IMAGE}", command: ["true"], deploy: { mode: replicated-job } }`;
    const { swarm, act, run } = await deploy(declare(`agent: ${service('deploy: { mode: global }')}, ${job}`));
    const { Version } = swarm.service('shop_job');
    expect((await act('stop')).containers).toHaveLength(2);
    expect(swarm.liveTasks('shop_agent')).toEqual([]);
    expect((await act('start')).containers).toHaveLength(2);
    expect((await act('restart')).containers).toHaveLength(2);
    expect(swarm.service('shop_job').Version).toEqual(Version);
    expect(JSON.parse((await run('diff shop -o json')).out).changes).toEqual([]);
  });

  it('restart one service', async () => {
    const { swarm, run } = await deploy(declare(`${WEB}, ${database()}`));
    const { Version } = swarm.service('shop_db');
    expect(JSON.parse((await run('stack restart shop web -o json')).out).containers).toHaveLength(2);
    expect(swarm.service('shop_db').Version).toEqual(Version);
    expect((await run('stack restart shop absent')).err).toContain('NOT_FOUND');
  });

  it('measure only the tasks on nodes that are configured', async () => {
    const { sim, swarm, app } = await deploy(declare(`${WEB}, ${database('worker')}`));
    const usage = { cpuPercent: 1, memoryBytes: 2, memoryLimitBytes: 3 };
    const read = vi.spyOn(sim.deps.engine, 'readUsage').mockResolvedValue(usage);
    const [remote] = swarm.liveTasks('shop_db');
    const local = swarm.liveTasks('shop_web').filter(({ NodeID }) => NodeID !== remote?.NodeID);
    expect(await app.stacks.usage({ stack: 'shop' }, QUIET_CALL)).toEqual(
      local.map(({ ID }) => ({ id: ID, ...usage })),
    );
    expect(read).toHaveBeenCalledWith(local[0]?.Status.ContainerStatus?.ContainerID, expect.anything());
  });

  it('keep the replica count when a stop is repeated', async () => {
    const { swarm, act } = await deploy(declare(WEB));
    await act('stop');
    await act('stop');
    await act('start');
    expect(swarm.liveTasks('shop_web')).toHaveLength(2);
  });

  it.each(['start', 'restart'] as const)("fail a %s with the task's error", async (action) => {
    const { sim, act } = await deploy(declare(WEB));
    if (action === 'start') await act('stop');
    sim.world.setBehaviour('shop/web', { kind: 'refuse', message: 'no space left' });
    await expect(act(action)).rejects.toMatchObject({
      data: { service: 'web' },
      message: expect.stringContaining('no space left'),
    });
    expect(sim.deps.store.holds('shop')).toEqual([]);
  });

  it('refuse a stack without services', async () => {
    const { swarm, act } = await deploy(declare(WEB));
    swarm.removeService('shop_web');
    await expect(act('stop')).rejects.toMatchObject({ code: 'NOT_FOUND' });
  });
});

describe('without quorum', () => {
  it('no command succeeds or changes anything', async () => {
    const { sim, swarm, run, app } = await deploy(declare(WEB));
    sim.source.push({ 'stacks/shop/stack.yaml': null, 'stacks/shop/compose.yaml': null });
    const { digest } = JSON.parse((await run('prune -o json')).out);
    swarm.condition = 'no-quorum';
    for (const command of ['stack stop', 'stack start', 'stack restart', 'logs', 'trace', `prune --confirm ${digest}`])
      expect((await run(`${command} shop`)).code, command).not.toBe(0);
    expect(await app.stacks.get({ stack: 'shop' })).toMatchObject({
      holds: [],
      applied: { stack: 'shop' },
      swarm: { services: null, error: { code: 'SWARM_UNAVAILABLE' } },
    });
    expect(JSON.parse((await run('doctor -o json')).out)).toContainEqual(
      expect.objectContaining({ check: 'swarm', ok: false }),
    );
  });
});

describe('get', () => {
  it('shows the nodes of the tasks, and why one is pending', async () => {
    const { sim, swarm, app, run } = await deploy(declare(`${WEB}, ${database('worker')}`));
    expect((await app.stacks.get({ stack: 'shop' })).swarm?.services).toMatchObject([
      { service: 'db', running: 1, desired: 1, tasks: [{ node: 'worker', state: 'running', error: null }] },
      { service: 'web', running: 2, desired: 2 },
    ]);
    swarm.setNodeState('worker', 'down');
    await sim.clock.advance(10_000);
    const [db] = (await app.stacks.get({ stack: 'shop' })).swarm?.services ?? [];
    expect(db).toMatchObject({ running: 0, desired: 1 });
    expect(db?.tasks.at(-1)).toMatchObject({
      node: null,
      state: 'pending',
      error: expect.stringContaining('no suitable'),
    });
    expect((await run('get shop')).out).toMatch(/db .* 0\/1 running.*pending: no suitable node/s);
  });
});

describe('logs', () => {
  it('follow the task that replaces a crashed one, and are redacted', async () => {
    const { sim, swarm, app } = await deploy(declare(database()));
    sim.deps.hide('hello');
    const stop = new AbortController();
    const lines: ContainerLogLine[] = [];
    function onItem(line: ContainerLogLine): void {
      if (lines.push(line) === 1) swarm.crashTask(swarm.liveTasks('shop_db')[0]!);
      else stop.abort();
    }
    await sim.run(
      app.stacks.logs({ stack: 'shop', tail: 5, follow: true }, { ...QUIET_CALL, stop: stop.signal, onItem }),
    );
    expect(lines).toMatchObject(swarm.tasks.map(({ ID }) => ({ container: `shop_db.1.${ID}`, line: '[redacted]' })));
  });

  it('hide a referenced secret that this process has not read yet', async () => {
    const { sim } = await deployFleet({
      'stacks/shop/stack.yaml': stackFile('runtime: swarm\nvars: { PASSWORD: "ref+env://PASSWORD" }'),
      'stacks/shop/compose.yaml': compose('command: [sh, -c, "echo $PASSWORD; sleep infinity"]'),
    });
    sim.hidden.length = 0;
    expect((await windlass(sim, ['logs', 'shop'])).out).toMatch(/\| \[redacted\]$/m);
  });

  it('name a task whose node is down, and fail if none can be read', async () => {
    const { swarm, run } = await deploy(declare(database('worker')));
    const [task] = swarm.liveTasks('shop_db');
    swarm.setNodeState('worker', 'down');
    const { code, err } = await run('logs shop');
    expect(code).not.toBe(0);
    expect(err).toContain(task?.ID);
  });
});

it('traces a service, a task and a container, also after a stop', async () => {
  const { swarm, app, act } = await deploy(declare(database('worker')));
  const { ID, Status } = swarm.liveTasks('shop_db')[0]!;
  for (const subject of ['shop_db', 'shop_db.1', ID, Status.ContainerStatus?.ContainerID ?? ''])
    expect(await app.stacks.trace({ subject }), subject).toMatchObject([
      { stack: 'shop', service: 'db', task: ID, swarmNode: 'worker' },
    ]);
  await act('stop');
  expect(await app.stacks.trace({ subject: 'shop' })).toMatchObject([{ container: 'shop_db', task: null }]);
});

describe('a change of runtime', () => {
  it('to Swarm needs a prune, and a constraint that keeps the service with its volume', async () => {
    const { sim, swarm, run, findRefusal, prune } = await deploy(declare(database(), 'compose'));
    sim.source.push(declare(database()));
    expect((await findRefusal())?.code).toBe('RUNTIME_CHANGED');
    await prune();
    expect((await findRefusal())?.data['cure']).toContain('node.hostname == sim');
    expect((await run('apply --yes')).code).not.toBe(0);
    expect(swarm.services).toEqual([]);
    sim.source.push(declare(database('sim')));
    expect(await run('apply --yes')).toMatchObject({ code: 0 });
    expect(swarm.liveTasks('shop_db')).toMatchObject([{ NodeID: 'node-sim' }]);
    expect(await sim.deps.engine.observe({ inspect: 'known' })).toMatchObject({
      containers: [],
      volumes: [{ name: 'shop_data' }],
    });
  });

  it("to Compose does not start without a worker's volume, unless the operator asks for it", async () => {
    const { sim, swarm, run, findRefusal, prune } = await deploy(declare(database('worker')));
    sim.source.push(declare(database(), 'compose'));
    expect((await run('apply --yes')).code).not.toBe(0);
    expect(swarm.liveTasks('shop_db')).toHaveLength(1);
    await prune();
    expect(sim.deps.state.volume.orphaned.list()).toMatchObject([{ volume: 'shop_data', swarmNodes: ['worker'] }]);
    expect((await findRefusal())?.code).toBe('RUNTIME_CHANGED');
    expect(await run('apply shop --yes --without-data')).toMatchObject({ code: 0 });
  });

  it('to Compose does not mistake an outdated local volume for that of a stopped service', async () => {
    const { sim, run, act, findRefusal, prune } = await deploy(declare(database(), 'compose'));
    sim.source.push(declare(database('worker')));
    await prune();
    expect(await run('apply shop --yes --without-data')).toMatchObject({ code: 0 });
    await act('stop');
    sim.source.push(declare(database(), 'compose'));
    await prune();
    expect((await findRefusal())?.code).toBe('RUNTIME_CHANGED');
  });

  it.each([
    ['compose', 'swarm'],
    ['swarm', 'compose'],
  ])('from %s is also refused if the state was lost', async (from, to) => {
    const { sim, findRefusal } = await deploy(declare(WEB, from));
    // The engine lists the containers of the local tasks, which the simulated Swarm does not create.
    if (from === 'swarm')
      sim.world.addExternalContainer('shop_web.1', { labels: { 'com.docker.stack.namespace': 'shop' } });
    sim.deps.state.clearStack('shop', 'uninstall');
    sim.source.push(declare(WEB, to));
    expect((await findRefusal())?.code).toBe('RUNTIME_CHANGED');
  });
});

describe('the guards', () => {
  it('give an ingress port to one stack, and leave host-mode ports to the scheduler', async () => {
    const publish = (mode: string) =>
      `web: ${service(`ports: [{ target: 80, published: 8080, mode: ${mode} }], deploy: { replicas: 2 }`)}`;
    const { sim, findRefusal } = await deploy(declare(publish('ingress')));
    sim.source.push({
      ...declare(publish('ingress'), 'swarm', 'blog'),
      ...declare(publish('host').replace('8080', '8081'), 'swarm', 'edge'),
      ...declare(`web: ${service('ports: ["8080:80"]')}`, 'compose', 'wiki'),
    });
    expect(await findRefusal('blog')).toMatchObject({ code: 'PORT_TAKEN', data: { holder: 'stack shop' } });
    expect((await findRefusal('wiki'))?.code).toBe('PORT_TAKEN');
    expect([await findRefusal('shop'), await findRefusal('edge')]).toEqual([null, null]);
  });

  it("refuse a rename that would leave a worker's volume behind", async () => {
    const { sim, swarm, run } = await deploy(declare(database('worker')));
    const removed = { 'stacks/shop/stack.yaml': null, 'stacks/shop/compose.yaml': null };
    sim.source.push({ ...removed, ...declare(database('worker'), 'swarm', 'store') });
    await run('apply --yes');
    expect(swarm.services.map(({ Spec }) => Spec.Name)).toEqual(['shop_db']);
    expect((await run('plan')).out).toContain('STACK_RENAMED');
  });
});
