// Conflicts over published ports and container names, and their handover between stacks within one commit.
import { afterEach, describe, expect, it } from 'vitest';
import { Controller } from '../../../src/controller/controller.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { pluggedApp, uses } from '../../sim/plugged-app.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const publishing = (port: number, image = 'busybox:1') =>
  `services:\n  w:\n    image: windlass-test/${image}\n    ports: ["127.0.0.1:${port}:80"]\n`;
const PLAIN = 'services:\n  w:\n    image: windlass-test/busybox:1\n';

const readPlan = async (sim: SimEnvironment) => JSON.parse((await windlass(sim, ['plan', '-o', 'json'])).out);

/** Asserts that the plan refuses a stack, and returns the error's message. */
async function readConflict(sim: SimEnvironment, name: string, code: 'PORT_TAKEN' | 'NAME_TAKEN'): Promise<string> {
  const entry = (await readPlan(sim)).stacks.find(({ stack }: { stack: string }) => stack === name);
  expect(entry).toMatchObject({ state: 'refused', code });
  return entry.message;
}

const RELEASED = 'releases it';

describe('a port handover', () => {
  const sims: SimEnvironment[] = [];
  afterEach(() => {
    for (const sim of sims.splice(0)) sim.dispose();
  });
  async function deployed(files: Record<string, string>): Promise<SimEnvironment> {
    const sim = new SimEnvironment();
    sims.push(sim);
    sim.source.push(files);
    expect((await windlass(sim, ['apply', '--yes'])).code).toBe(0);
    return sim;
  }
  const run = (sim: SimEnvironment, line: string) => windlass(sim, line.split(' '));
  const running = (sim: SimEnvironment) =>
    ['old', 'new', 'a', 'b'].filter((stack) =>
      sim.world.containersOf(stack).some((container) => container.state === 'running'),
    );
  const renamed = (image?: string) => ({ 'stacks/old': null, 'stacks/new/compose.yaml': publishing(28091, image) });

  it('uninstalls a renamed stack just before its successor starts, as the plan shows', async () => {
    const sim = await deployed({ 'stacks/old/compose.yaml': publishing(28091), 'stacks/a/compose.yaml': PLAIN });
    sim.source.push(renamed());
    const plan = await run(sim, 'plan');
    expect(plan.code).toBe(0);
    expect(plan.out).toMatch(/before deploying new.*port 28091\/tcp/);
    const { code, err } = await run(sim, 'apply --yes');
    expect([code, err]).toEqual([0, expect.stringContaining('uninstalled old')]);
    expect(err).toContain('1 deployed, 1 uninstalled');
    expect(running(sim)).toEqual(['new', 'a']);
    expect((await run(sim, 'plan')).out).toContain('nothing to do');
  });

  it('keeps the old stack running when its successor fails, and reports that', async () => {
    const sim = await deployed({ 'stacks/old/compose.yaml': publishing(28091), 'stacks/a/compose.yaml': PLAIN });
    sim.source.push(renamed('web:7'));
    const { code, err } = await run(sim, 'apply --yes');
    expect(code).toBe(1);
    expect(err).toMatch(/left old running: new.*port 28091\/tcp/);
    expect(running(sim)).toEqual(['old', 'a']);
    sim.world.addImage('windlass-test/web:7');
    expect((await run(sim, 'apply --yes')).code).toBe(0);
    expect(running(sim)).toEqual(['new', 'a']);
  });

  it('is refused when the old stack is not pruned', async () => {
    const sim = await deployed({ 'stacks/old/compose.yaml': publishing(28091), 'stacks/a/compose.yaml': PLAIN });
    sim.source.push(renamed());
    for (const line of ['apply --yes --no-prune', 'apply --yes --stack new']) {
      const { code, err, out } = await run(sim, line);
      expect(code).toBe(1);
      expect(out + err).toMatch(/PORT_TAKEN.*stack old.*not been pruned/);
      expect(running(sim)).toEqual(['old', 'a']);
    }
  });

  it('under the controller keeps the old stack running until its successor can be deployed', async () => {
    const sim = await deployed({ 'stacks/old/compose.yaml': publishing(28091), 'stacks/a/compose.yaml': PLAIN });
    const controller = new Controller({ deps: sim.deps, pollMs: 1_000, intervalMs: 1e9, log: () => {} });
    await sim.run(controller.start());
    try {
      sim.source.push(renamed('web:7'));
      const failed = () =>
        sim.deps.store.runs({ stack: 'new', limit: 9 }).some((record) => record.outcome === 'failed');
      for (let tries = 0; tries < 100 && !failed(); tries++) await sim.run(sim.clock.sleep(100));
      expect(failed()).toBe(true);
      expect(running(sim)).toEqual(['old', 'a']);
      sim.world.addImage('windlass-test/web:7');
      const ready = () => sim.deps.store.conditions('new').find((condition) => condition.type === 'Ready')?.status;
      for (let tries = 0; tries < 100 && ready() !== 'True'; tries++) await sim.run(sim.clock.sleep(500));
      expect(running(sim)).toEqual(['new', 'a']);
      expect(sim.deps.store.events({ stack: 'old', limit: 9 }).map((event) => event.reason)).toContain('Uninstalled');
    } finally {
      await sim.run(controller.stop());
    }
  });

  it('never uninstalls a declared stack for one that was rolled back to an older commit', async () => {
    const sim = await deployed({ 'stacks/a/compose.yaml': publishing(28091) });
    sim.source.push({ 'stacks/a/compose.yaml': publishing(28092) });
    await run(sim, 'apply --yes');
    sim.source.push({ 'stacks/b/compose.yaml': publishing(28091) });
    await run(sim, 'apply --yes');
    expect(running(sim)).toEqual(['a', 'b']);
    await run(sim, 'rollback a --yes');
    const controller = new Controller({ deps: sim.deps, pollMs: 1_000, intervalMs: 1e9, log: () => {} });
    await sim.run(controller.start());
    await sim.run(sim.clock.sleep(60_000));
    await sim.run(controller.stop());
    expect(running(sim)).toContain('b');
    expect(sim.deps.store.events({ stack: 'b', limit: 50 }).map((event) => event.reason)).not.toContain('Uninstalled');
  });

  it('returns a port from a pruned stack to a drifted one', async () => {
    const sim = await deployed({ 'stacks/a/compose.yaml': publishing(28091) });
    for (const container of sim.world.containersOf('a'))
      await sim.run(sim.deps.engine.stop(container.id, new AbortController().signal));
    sim.source.push({ 'stacks/a': null, 'stacks/old/compose.yaml': publishing(28091) });
    await run(sim, 'apply --yes --no-prune');
    expect(running(sim)).toEqual(['old']);
    sim.source.push({ 'stacks/a/compose.yaml': publishing(28091), 'stacks/old': null });
    const controller = new Controller({ deps: sim.deps, pollMs: 1_000, intervalMs: 1e9, log: () => {} });
    await sim.run(controller.start());
    for (let tries = 0; tries < 60 && String(running(sim)) !== 'a'; tries++) await sim.run(sim.clock.sleep(500));
    await sim.run(controller.stop());
    expect(running(sim)).toEqual(['a']);
  });

  it('asks for two commits when two stacks swap their ports', async () => {
    const sim = await deployed({
      'stacks/a/compose.yaml': publishing(28091),
      'stacks/b/compose.yaml': publishing(28092),
    });
    sim.source.push({ 'stacks/a/compose.yaml': publishing(28092), 'stacks/b/compose.yaml': publishing(28091) });
    const { code, out } = await run(sim, 'plan');
    expect(code).toBe(1);
    expect(out).toMatch(/PORT_TAKEN.*stack a .*28092\/tcp.*stack b.*free port.*then swap/);
    expect(running(sim)).toEqual(['a', 'b']);
  });
});

describe('port and name conflicts', () => {
  const sims: SimEnvironment[] = [];
  afterEach(() => {
    for (const sim of sims.splice(0)) sim.dispose();
  });
  const fleet = (files: Readonly<Record<string, string>>) => {
    const sim = new SimEnvironment();
    sims.push(sim);
    sim.source.push(
      Object.fromEntries(Object.entries(files).map(([name, text]) => [`stacks/${name}/compose.yaml`, text])),
    );
    return { sim, run: (line: string) => windlass(sim, line.split(' ')) };
  };
  const web = (more: string) => `services:\n  w:\n    image: windlass-test/busybox:1\n    ${more}\n`;
  const NAMED = web('container_name: proxy');

  it('gives a container name to its current owner, or else to the first stack, and refuses the other', async () => {
    const { sim, run } = fleet({ b: NAMED });
    expect((await run('apply --yes')).code).toBe(0);
    sim.source.push({ 'stacks/a/compose.yaml': NAMED, 'stacks/c/compose.yaml': web('container_name: other') });
    const { out } = await run('plan');
    expect(out).toMatch(/NAME_TAKEN.*stack a .*proxy.*stack b[\s\S]*`container_name`/);
    const { code, out: output } = await run('validate');
    expect([code, output]).toEqual([0, expect.stringMatching(/NAME_TAKEN.*stack b .*proxy.*stack a/)]);
    await run('apply --yes');
    expect([...sim.world.engine.containers.values()].map((container) => container.spec.name).sort()).toEqual([
      'other',
      'proxy',
    ]);
    expect((await run('plan b c')).out).toContain('nothing to do');
  });

  it('keeps the containers of a stack until the name that it needs is released', async () => {
    const OTHER = web('container_name: other');
    const { sim, run } = fleet({ a: web('user: "0"'), b: NAMED });
    await run('apply --yes');
    const before = sim.world.containersOf('a').map((container) => container.id);
    sim.source.push({ 'stacks/a/compose.yaml': NAMED, 'stacks/b/compose.yaml': OTHER });
    const message = await readConflict(sim, 'a', 'NAME_TAKEN');
    expect(message).toMatch(new RegExp(`proxy.*stack b.*${RELEASED}.*after b`));
    const first = await run('apply --yes');
    expect([first.code, first.out]).toEqual([1, expect.stringContaining(message)]);
    expect(sim.world.containersOf('a').map((container) => container.id)).toEqual(before);
    expect((await run('apply --yes')).code).toBe(0);
    expect(sim.world.containersOf('a').map((container) => container.spec.name)).toEqual(['proxy']);
    sim.source.push({ 'stacks/a/compose.yaml': OTHER, 'stacks/b/compose.yaml': NAMED });
    expect(await readConflict(sim, 'a', 'NAME_TAKEN')).toMatch(/another container name.*then swap/);
  });

  it("does not treat the generated name of another stack's container as released", async () => {
    const { sim, run } = fleet({ b: PLAIN });
    await run('apply --yes');
    sim.source.push({
      'stacks/a/compose.yaml': web('container_name: b-w-1'),
      'stacks/b/compose.yaml': web('user: "0"'),
    });
    const message = await readConflict(sim, 'a', 'NAME_TAKEN');
    expect(message).toMatch(/b-w-1.*stack b/);
    expect(message).not.toContain(RELEASED);
    const { out: output } = await run('validate');
    expect(output).toMatch(/NAME_TAKEN.*stack a .*b-w-1.*stack b/);
  });

  it('asks for two commits when two stacks swap a name for a port', async () => {
    const both = (name: string, port: number) => web(`container_name: ${name}\n    ports: ["127.0.0.1:${port}:80"]`);
    const { sim, run } = fleet({ a: both('one', 28091), b: both('two', 28092) });
    await run('apply --yes');
    sim.source.push({ 'stacks/a/compose.yaml': both('two', 28093), 'stacks/b/compose.yaml': both('three', 28091) });
    expect(await readConflict(sim, 'a', 'NAME_TAKEN')).toMatch(/name two.*stack b.*another container name.*then swap/);
    expect(await readConflict(sim, 'b', 'PORT_TAKEN')).toMatch(/28091\/tcp.*stack a.*then swap/);
  });

  it('asks for two commits when a stack releases a name to its own dependency', async () => {
    const sim = new SimEnvironment();
    sims.push(sim);
    const needs = 'plugs: { db: { interface: it } }\n';
    const files = (base: string, site: string) => ({
      ...pluggedApp('base', { service: base }),
      ...pluggedApp('site', { more: needs, environment: uses('db'), service: site }),
      'stacks/base.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: base\nvars: { secret: one }\n',
      'stacks/site.yaml':
        'apiVersion: windlass/v1\nkind: Stack\napp: site\nvars: { secret: two }\nintegrate: { db: base }\n',
    });
    sim.source.push(files('', '    container_name: proxy\n'));
    const first = await windlass(sim, ['apply', '--yes']);
    expect(first.out + first.err).toContain('2 deployed');
    sim.source.push(files('    container_name: proxy\n', '    container_name: other\n'));
    expect(await readConflict(sim, 'base', 'NAME_TAKEN')).toMatch(/proxy.*stack site.*wait for base.*separate commit/);
  });

  it('takes over the name of a stack that the same commit removes', async () => {
    const { sim, run } = fleet({ old: NAMED });
    await run('apply --yes');
    sim.source.push({ 'stacks/new/compose.yaml': NAMED, 'stacks/old/compose.yaml': null });
    expect((await readPlan(sim)).uninstallBefore).toEqual({ old: { stack: 'new', takes: 'container name proxy' } });
    expect((await run('apply --yes')).code).toBe(0);
    expect(sim.world.containersOf('new').map((container) => container.spec.name)).toEqual(['proxy']);
    expect(sim.world.containersOf('old')).toEqual([]);
  });

  it.each([
    ['replicas', web('ports: ["127.0.0.1:38320:80"]\n    scale: 2'), '2 replicas of w'],
    [
      'two services',
      `${web('ports: ["38320:80"]')}  x:\n    image: windlass-test/busybox:1\n    ports: ["38320:81"]\n`,
      'w and x',
    ],
    [
      'two services, one of them on all addresses',
      `${web('ports: ["38320:80"]')}  x:\n    image: windlass-test/busybox:1\n    ports: ["127.0.0.1:38320:81"]\n`,
      'w and x',
    ],
  ])('plan and validate reject one port for several containers of a stack: %s', async (_, compose, users) => {
    const { sim, run } = fleet({ a: compose });
    const summary = await readConflict(sim, 'a', 'PORT_TAKEN');
    expect(summary).toMatch(new RegExp(`38320/tcp.*${users}`));
    const { code, out } = await run('validate');
    expect([code, out]).toEqual([3, expect.stringContaining(summary)]);
    expect((await run('apply --yes')).code).not.toBe(0);
    expect(sim.world.engine.containers.size).toBe(0);
  });

  it.each([
    ['a port that the engine chooses', web('ports: ["80"]\n    scale: 2')],
    [
      'all IPv4 addresses and one IPv6 address',
      `${web('ports: ["0.0.0.0:38320:80"]')}  x:\n    image: windlass-test/busybox:1\n    ports: ["[::1]:38320:81"]\n`,
    ],
    ['two addresses', web('ports: ["127.0.0.1:38320:80", "127.0.0.2:38320:80"]')],
    ['the network of the host', web('ports: ["38320:80"]\n    network_mode: host\n    scale: 2')],
    ['zero replicas', web('ports: ["38320:80"]\n    scale: 0')],
  ])('finds no conflict for %s', async (_, compose) => {
    const { run } = fleet({ a: compose });
    expect((await run('plan')).out).not.toContain('PORT_TAKEN');
    expect((await run('validate')).out).not.toContain('PORT_TAKEN');
  });
});
