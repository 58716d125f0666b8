// The commands act on each stack's own node, and one node's failure does not affect the others.
import { describe, expect, it } from 'vitest';
import { assertReachesNode } from '../../../src/operations/hooks/hook-dependencies.ts';
import { previewMerge } from '../../../src/operations/preview/preview-merge.ts';
import { deployFleet as deployPreviewFleet } from '../preview/preview-fixture.ts';
import { compose, deployNodes, listIds, stack, WITH_VOLUME } from './node-fleet.ts';

const COPIES = 'nodes: [cellar, attic]';

describe('a stack on another node', () => {
  it('has the same project, port and container name as one on the local node', async () => {
    const text = compose('container_name: proxy, ports: ["8080:80"]');
    const { sim, run, converge, listNodes } = await deployNodes(stack('shop', 'nodes: [local, attic]', text));
    expect(JSON.parse((await run('get -o json')).out)).toMatchObject([
      { name: 'shop', project: 'shop', node: 'local' },
      { name: 'shop@attic', project: 'shop', node: 'attic' },
    ]);
    expect((await run('get')).out).toMatch(/^NAME +NODE +READY.*\nshop +local +True.*\nshop +attic +True/);
    sim.source.push(stack('shop', 'node: local', text));
    await converge();
    expect(listNodes('shop')).toEqual(['local']);
  });

  it('is operated without contacting any other node', async () => {
    const { sim, run, converge, attic, cellar } = await deployNodes(stack('shop', 'node: attic', WITH_VOLUME));
    sim.source.push(stack('shop', 'node: attic', WITH_VOLUME.replace('volumes: [', 'user: nobody, volumes: [')));
    await converge();
    attic.remove('shop-web-1');
    await converge();
    const run0 = async (line: string): Promise<string> => {
      const { code, out, err } = await run(line);
      expect(code, `${line}: ${out}${err}`).toBe(0);
      return out;
    };
    for (const command of ['diff', 'render', 'get', 'logs', 'history', 'wait', 'stack restart', 'stack stop'])
      await run0(`${command} shop@attic`);
    expect(listIds(attic, 'shop')).toEqual([]);
    await run0('stack start shop@attic');
    expect(JSON.parse(await run0('trace shop-web-1 -o json'))).toMatchObject([{ stack: 'shop@attic', node: 'attic' }]);
    await run0('rollback shop@attic --yes');
    expect(sim.deps.store.applied('shop@attic')?.revision).not.toBe(sim.source.head);
    await run0('suspend shop@attic');
    await run0('stack scale shop@attic web=2');
    expect(listIds(attic, 'shop')).toHaveLength(2);
    expect([sim.world.count(), cellar.count()]).toEqual([0, 0]);
  });

  it('runs its hooks there, with the facts of that node', async () => {
    const job = 'apiVersion: windlass/v1\nkind: Job\nservice: web\ncommand: ["true"]\n';
    const hooks = `hooks:
  post_install:
    - job: migrate
    - if: { value: "ref+node://hostname", equals: attic }
      then: [{ exec: { service: web, command: [echo, here] } }]
  pre_uninstall: [{ exec: { service: web, command: [echo, bye] } }]`;
    const { sim, converge, attic } = await deployNodes(stack('blog', 'node: attic', WITH_VOLUME));
    const commands: string[] = [];
    attic.execResult = (_container, command) => void commands.push(command.join(' '));
    sim.source.push({ ...stack('shop', `node: attic\n${hooks}`), 'shop/migrate.job.yaml': job });
    await converge();
    sim.source.push({ shop: null });
    await converge();
    expect(commands).toEqual(['echo here', 'echo bye']);
    expect(sim.world.count()).toBe(0);
  });

  it("sends no hook request to its own port on the controller's host", async () => {
    const { sim } = await deployNodes(stack('shop', 'node: attic', compose('ports: ["8080:80"]')));
    const { desired } = sim.deps.store.applied('shop@attic')!;
    const remote = { ...sim.deps, sharesFileSystem: async () => false };
    await expect(assertReachesNode(remote, desired, 'http://localhost:8080/')).rejects.toMatchObject({
      code: 'HOOK_FAILED',
    });
    await expect(assertReachesNode(remote, desired, 'http://localhost:9090/')).resolves.toBeUndefined();
    await expect(assertReachesNode(sim.deps, desired, 'http://localhost:8080/')).resolves.toBeUndefined();
  });
});

describe('a fleet on several nodes', () => {
  const declareAll = (fields: string) => ({
    ...stack('blog', 'node: attic', compose(fields)),
    ...stack('shop', 'node: cellar', compose(fields)),
  });

  it('plans and applies the reachable nodes, and prunes nothing on the other', async () => {
    const { sim, run, plan, attic, cellar } = await deployNodes({ ...declareAll(''), ...stack('wiki', 'node: attic') });
    const before = listIds(cellar, 'shop');
    attic.setReachable(false);
    sim.source.push({ ...declareAll('user: nobody'), wiki: null });
    expect(await plan()).toMatchObject({
      stacks: [
        { stack: 'blog@attic', state: 'unknown' },
        { stack: 'shop@cellar', state: 'update' },
      ],
      uninstall: [],
      unreachable: { attic: { code: 'ENGINE_UNREACHABLE', stacks: ['blog@attic', 'wiki@attic'] } },
    });
    const { code, out } = await run('apply --yes');
    expect([code, out]).toEqual([1, expect.stringContaining('wiki@attic: unknown')]);
    expect(listIds(cellar, 'shop')).not.toEqual(before);
    expect(sim.deps.store.conditions('blog@attic').find(({ type }) => type === 'Ready')?.status).toBe('Unknown');
    expect((await run('plan --detailed-exitcode')).code).toBe(1);
  });

  it('goes on with the other nodes when one is lost during an apply', async () => {
    const { sim, run, attic, getReady } = await deployNodes(declareAll(''));
    const head = sim.source.push(declareAll('user: nobody'));
    const cutLink = async (): Promise<void> => {
      while (attic.mutatingCalls().length === 0) await sim.clock.sleep(10);
      attic.setReachable(false);
    };
    attic.clearCalls();
    const [{ code }] = await Promise.all([run('apply --yes'), cutLink()]);
    expect([code, sim.deps.store.applied('shop@cellar')?.revision]).toEqual([1, head]);
    expect([getReady('blog@attic')?.status, getReady('shop@cellar')?.status]).toEqual(['Unknown', 'True']);
  });

  it('limits get, plan and apply to one node', async () => {
    const { sim, run, plan, attic, listNodes } = await deployNodes({
      ...declareAll(''),
      ...stack('wiki', 'node: attic'),
    });
    sim.source.push({ ...declareAll('user: nobody'), wiki: null });
    attic.clearCalls();
    const calls = attic.count();
    expect(JSON.parse((await run('get --node cellar -o json')).out)).toMatchObject([{ name: 'shop@cellar' }]);
    expect(await plan('--node', 'cellar')).toMatchObject({ stacks: [{ stack: 'shop@cellar' }], uninstall: [] });
    expect((await run(`plan --node cellar --out ${sim.dir}/plan.json`)).code).toBe(0);
    expect((await run(`apply ${sim.dir}/plan.json --yes`)).code).toBe(0);
    expect(attic.count()).toBe(calls);
    expect((await run('apply --node attic --yes')).code).toBe(0);
    expect(listNodes('wiki')).toEqual([]);
    for (const line of ['get --node typo', 'plan --node typo', 'plan blog@attic --node cellar'])
      expect((await run(line)).code, line).toBe(3);
  });

  it('previews a pull request on each node', async () => {
    const { sim, open } = await deployPreviewFleet({ 'README.md': '' }, (sim) => {
      sim.addNode('attic');
      sim.addNode('cellar');
    });
    sim.otherWorlds.get('attic')?.setReachable(false);
    const report = await previewMerge(await open(declareAll(''))());
    expect(report?.stacks.map(({ name, outcome }) => [name, outcome])).toEqual([
      ['shop@cellar', 'changed'],
      ['blog@attic', 'not-previewed'],
    ]);
    expect(sim.otherWorlds.get('cellar')?.mutatingCalls()).toEqual([]);
  });
});

describe('the copies of a stack', () => {
  it.each(['', 'onFailure: rollback'])('stop at the first failure with "%s"', async (setting) => {
    const { sim, run, attic, cellar } = await deployNodes(stack('shop', `${COPIES}\n${setting}`));
    sim.source.push({ 'shop/compose.yaml': compose('command: ["false"]') });
    for (const world of [attic, cellar]) world.clearCalls();
    expect((await run('apply --yes')).code).toBe(1);
    expect((await run('apply --yes')).code).toBe(1);
    expect(cellar.mutatingCalls()).not.toEqual([]);
    expect(attic.mutatingCalls()).toEqual([]);
  });

  it('skip an unreachable node, unless its deploy is unfinished', async () => {
    const { sim, run, planStack, cellar } = await deployNodes(stack('shop', COPIES));
    sim.source.push({ 'shop/compose.yaml': compose('user: nobody') });
    cellar.setReachable(false);
    expect(await planStack('shop@attic')).toMatchObject({ state: 'update' });
    cellar.setReachable(true);
    cellar.failNext('up');
    await run('apply --yes');
    cellar.setReachable(false);
    expect(await planStack('shop@attic')).toMatchObject({ code: 'DEPENDENCY_NOT_READY' });
    expect((await run('apply shop@attic --yes')).code).toBe(0);
  });
});
