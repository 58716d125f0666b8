// Changes to a network or container that other stacks use.
import { describe, expect, it } from 'vitest';
import { deployFleet, IMAGE } from './cross-stack-fleet.ts';

describe('a shared network', () => {
  const proxy = (tier: string, name = 'edge') => ({
    'proxy/compose.yaml': `services:\n  w: { ${IMAGE}, networks: [edge] }\nnetworks:\n  edge: { name: ${name}, labels: { tier: ${tier} } }\n`,
  });
  const app = (name = 'edge') => ({
    'app/compose.yaml': `services:\n  w: { ${IMAGE}, networks: [edge] }\nnetworks:\n  edge: { name: ${name}, external: true }\n`,
  });

  it.each(['running', 'stopped', 'unmanaged'])('is not recreated while a %s container is attached', async (kind) => {
    const { sim, run, planStack } = await deployFleet({ ...proxy('one'), ...(kind === 'unmanaged' ? {} : app()) });
    if (kind === 'unmanaged') sim.world.addExternalContainer('debug', { network: 'edge' });
    if (kind === 'stopped') sim.world.stop('app-w-1');
    sim.source.push(proxy('two'));
    expect(await planStack('proxy')).toMatchObject({
      code: 'NETWORK_IN_USE',
      message: expect.stringContaining(kind === 'unmanaged' ? 'debug' : 'app-w-1'),
    });
    sim.world.clearCalls();
    expect((await run('apply --yes proxy')).code).toBe(1);
    expect(sim.world.mutatingCalls()).toEqual([]);
    expect(sim.deps.store.attempt('proxy')).toBeNull();
  });

  it('is healed at the applied revision while its change is refused, and recovers after a revert', async () => {
    const { sim, startController, until, getReady, listRunning } = await deployFleet({ ...proxy('one'), ...app() });
    await startController();
    sim.source.push(proxy('two'));
    await until(() => getReady('proxy')?.reason === 'Conflict');
    sim.world.remove('proxy-w-1');
    await until(() => listRunning('proxy').length === 1);
    sim.source.push(proxy('one'));
    await until(() => getReady('proxy')?.status === 'True');
  });

  it('is replaced in one apply when every stack takes the new name', async () => {
    const { sim, converge } = await deployFleet({ ...proxy('one'), ...app() });
    sim.source.push({ ...proxy('two', 'edge2'), ...app('edge2') });
    await converge();
    expect(sim.world.engine.findNetwork('edge')).toBeUndefined();
    expect(sim.world.container('app-w-1').networks.map(({ name }) => name)).toEqual(['edge2']);
  });

  it('is removed by the apply that prunes its last user', async () => {
    const { sim, converge } = await deployFleet({ ...proxy('one'), ...app() });
    sim.source.push({ ...proxy('one', 'edge2'), app: null });
    await converge();
    expect(sim.world.engine.findNetwork('edge')).toBeUndefined();
  });

  it('is recreated before a stack of the same commit joins it', async () => {
    const { sim, converge } = await deployFleet(proxy('one'));
    sim.source.push({ ...proxy('two'), ...app() });
    await converge();
    expect(sim.world.container('app-w-1').startOrder).toBeGreaterThan(sim.world.container('proxy-w-1').startOrder);
  });
});

describe('a container that another stack joins', () => {
  const vpn = (version: number, image = IMAGE) => ({
    'vpn/compose.yaml': `services:\n  w: { ${image}, environment: { V: "${version}" } }\n`,
  });
  const joining = (stack: string, parent: string, key = 'network_mode') => ({
    [`${stack}/compose.yaml`]: `services:\n  w: { ${IMAGE}, ${key}: "container:${parent}-w-1" }\n`,
  });

  it.each(['network_mode', 'pid', 'ipc'])('is followed by a chain of dependents through %s', async (key) => {
    const fleet = await deployFleet({ ...vpn(1), ...joining('b', 'vpn', key), ...joining('a', 'b', key) });
    fleet.sim.source.push(vpn(2));
    for (const stack of ['a', 'b'])
      expect(await fleet.planStack(stack)).toMatchObject({
        changes: [{ repair: 'recreate', cause: 'stranger-replaced' }],
      });
    await fleet.converge();
    expect(fleet.sim.world.container('a-w-1').spec.shares?.[0]?.id).toBe(fleet.sim.world.container('b-w-1').id);
  });

  it('is started before its dependent is restarted', async () => {
    const { sim, planStack, converge } = await deployFleet({ ...vpn(1), ...joining('app', 'vpn') });
    sim.world.stop('vpn-w-1');
    expect(await planStack('app')).toMatchObject({ changes: [{ repair: 'restart', cause: 'namespace-lost' }] });
    await converge();
    expect(sim.world.container('app-w-1').startOrder).toBeGreaterThan(sim.world.container('vpn-w-1').startOrder);
  });

  it('leaves its dependent alone while it is suspended, and when its deploy fails early', async () => {
    const { sim, run, planStack } = await deployFleet({ ...vpn(1), ...joining('app', 'vpn') });
    const { id } = sim.world.container('app-w-1');
    sim.source.push(vpn(2, 'image: windlass-test/missing:1'));
    await run('suspend vpn --reason test');
    expect(await planStack('app')).toMatchObject({ changes: [] });
    await run('resume vpn');
    expect((await run('apply --yes')).code).toBe(1);
    expect(sim.world.container('app-w-1').id).toBe(id);
  });

  it('warns about a dependent that is not selected', async () => {
    const { sim, plan } = await deployFleet({ ...vpn(1), ...joining('app', 'vpn') });
    sim.source.push(vpn(2));
    expect((await plan('vpn')).stacks).toMatchObject([{ warnings: [expect.stringContaining('stack app')] }]);
  });

  it('warns its dependent when it is pruned', async () => {
    const { sim, planStack } = await deployFleet({ ...vpn(1), ...joining('app', 'vpn') });
    sim.source.push({ vpn: null });
    expect(await planStack('app')).toMatchObject({ changes: [], warnings: [expect.stringContaining('vpn-w-1')] });
  });

  it('is followed when its stack is renamed and it keeps its container name', async () => {
    const named = `services:\n  w: { ${IMAGE}, container_name: vpn-w-1 }\n`;
    const { sim, planStack, converge } = await deployFleet({ 'old/compose.yaml': named, ...joining('app', 'vpn') });
    sim.source.push({ old: null, 'new/compose.yaml': named });
    expect(await planStack('app')).toMatchObject({ changes: [{ cause: 'stranger-replaced' }] });
    await converge();
  });

  it('is rejoined under the controller despite `drift: warn`, unless it was restarted manually', async () => {
    const { sim, startController, until, getReady } = await deployFleet({
      ...vpn(1),
      ...joining('app', 'vpn'),
      'app/stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\ndrift: warn\n',
    });
    const { id } = sim.world.container('vpn-w-1');
    await startController();
    sim.source.push(vpn(2));
    await until(() => sim.world.container('app-w-1').spec.shares?.[0]?.id !== id);
    await until(() => ['app', 'vpn'].every((stack) => getReady(stack)?.status === 'True'));
    await sim.run(sim.clock.sleep(5_000));
    sim.world.stop('vpn-w-1');
    sim.world.start('vpn-w-1');
    sim.world.clearCalls();
    await sim.run(sim.clock.sleep(20_000));
    expect(sim.world.mutatingCalls()).toEqual([]);
  });
});
