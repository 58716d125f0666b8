// A renamed stack never starts on empty data and never runs beside its former self.
import { mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { deployFleet, IMAGE } from './cross-stack-fleet.ts';

const STACK = 'apiVersion: windlass/v1\nkind: Stack\n';
const STATELESS = `services:\n  db: { ${IMAGE} }\n`;
const withVolume = (definition = '{}', service = 'db') =>
  `services:\n  ${service}: { ${IMAGE}, volumes: ["data:/data"] }\nvolumes: { data: ${definition} }\n`;
const INVALID = `services:\n  db: { ${IMAGE}, imgae: typo }\n`;
const WITH_FOLDER = `services:\n  db: { ${IMAGE}, volumes: ["./data:/data"] }\n`;
const moved = (compose: string) => ({ old: null, 'new/compose.yaml': compose });

function write(path: string): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, 'orders');
}

describe('a renamed stack with a volume', () => {
  it.each<[string, Record<string, string | null>]>([
    ['a moved folder', moved(withVolume())],
    ['a deeper folder', { old: null, 'stacks/new/compose.yaml': withVolume() }],
    ['a name in the Compose file', { 'old/compose.yaml': `name: new\n${withVolume()}` }],
    ['a name in stack.yaml', { 'old/stack.yaml': `${STACK}name: new\n` }],
    ['a renamed service too', moved(withVolume('{}', 'store'))],
    ['another image too', moved(withVolume().replace('busybox', 'web'))],
    ['more services too', moved(withVolume().replace('\n', `\n  a: { ${IMAGE} }\n  b: { ${IMAGE} }\n`))],
  ])('is refused after %s, and the old stack keeps running', async (_name, change) => {
    const { sim, run, planStack } = await deployFleet({ 'old/compose.yaml': withVolume() });
    sim.source.push(change);
    expect(await planStack('new')).toMatchObject({
      code: 'STACK_RENAMED',
      message: expect.stringContaining('old_data'),
    });
    sim.world.clearCalls();
    expect((await run('apply --yes')).code).toBe(1);
    expect(sim.world.mutatingCalls()).toEqual([]);
  });

  it('is recognised when the commit replaces the other one of two services', async () => {
    const withApp = (image: string) => withVolume().replace('\n', `\n  app: { image: ${image} }\n`);
    const { sim, planStack } = await deployFleet({ 'old/compose.yaml': withApp('windlass-test/web:1') });
    sim.source.push(moved(withApp('windlass-test/other:1')));
    expect(await planStack('new')).toMatchObject({ code: 'STACK_RENAMED' });
  });

  it('keeps its volume under the old name', async () => {
    const { sim, converge, listRunning } = await deployFleet({ 'old/compose.yaml': withVolume() });
    sim.source.push({ ...moved(withVolume()), 'new/stack.yaml': `${STACK}name: old\n` });
    await converge();
    expect(listRunning('old', 'new')).toEqual(['old']);
  });

  it('takes over once it names the old volume, after the old containers are gone', async () => {
    const { sim, converge, plan, listRunning } = await deployFleet({ 'old/compose.yaml': withVolume() });
    sim.source.push(moved(withVolume('{ name: old_data }')));
    expect((await plan()).uninstallBefore).toEqual({ old: { stack: 'new', takes: 'services' } });
    sim.world.clearCalls();
    await converge();
    expect(sim.world.mutatingCalls().map(({ method }) => method)).toEqual(['down', 'up']);
    expect(listRunning('old', 'new')).toEqual(['new']);
  });

  it('starts empty only after the old stack is pruned by name', async () => {
    const { sim, run, plan, prune, converge, listRunning } = await deployFleet({ 'old/compose.yaml': withVolume() });
    sim.source.push(moved(withVolume()));
    expect((await run(`prune --confirm ${(await plan()).pruneDigest}`)).code).toBe(1);
    expect(listRunning('old')).toEqual(['old']);
    await prune('old');
    await converge();
    expect([...sim.world.engine.volumes.keys()].sort()).toEqual(['new_data', 'old_data']);
  });

  it('is not pruned by the controller while the new stack is invalid or refused', async () => {
    const fleet = await deployFleet({ 'old/compose.yaml': withVolume() });
    await fleet.startController();
    fleet.sim.source.push(moved(INVALID));
    await fleet.until(() => fleet.getReady('new')?.status === 'False');
    fleet.sim.source.push({ 'new/compose.yaml': withVolume() });
    await fleet.until(() => fleet.getReady('new')?.reason === 'Conflict');
    expect(fleet.listRunning('old', 'new')).toEqual(['old']);
    expect(fleet.getReady('old')?.reason).toBe('PruneGuarded');
    fleet.sim.source.push({ 'new/compose.yaml': withVolume('{ name: old_data }') });
    await fleet.until(() => fleet.getReady('new')?.status === 'True');
    expect(fleet.listRunning('old', 'new')).toEqual(['new']);
  });

  it('is not pruned while the new stack is invalid, even without its containers', async () => {
    const { sim, run } = await deployFleet({ 'old/compose.yaml': withVolume() });
    for (const { id } of sim.world.containersOf('old')) sim.world.remove(id);
    sim.source.push(moved(INVALID));
    await run('apply --yes');
    expect(sim.deps.store.applied('old')).not.toBeNull();
  });

  it('is not handed over to one half of a split while the other half lacks its data', async () => {
    const web = '  web: { image: windlass-test/web:1 }\n';
    const { sim, run, listRunning } = await deployFleet({ 'old/compose.yaml': withVolume().replace('\n', `\n${web}`) });
    sim.source.push({ ...moved(withVolume()), 'web/compose.yaml': `services:\n${web}` });
    expect((await run('apply --yes')).code).toBe(1);
    expect(listRunning('old', 'new', 'web')).toEqual(['old']);
  });
});

describe('a removed stack with a volume', () => {
  it('is pruned when an unrelated stack is added', async () => {
    const { sim, converge, listRunning } = await deployFleet({ 'old/compose.yaml': withVolume() });
    sim.source.push(moved('services:\n  site: { image: windlass-test/web:1 }\n'));
    await converge();
    expect(listRunning('old', 'new')).toEqual(['new']);
  });

  it('is pruned although a stack that was declared beside it is invalid', async () => {
    const { sim, run, listRunning } = await deployFleet({ 'old/compose.yaml': withVolume() });
    sim.source.push({ 'broken/compose.yaml': INVALID });
    await run('apply --yes');
    sim.source.push({ old: null });
    await run('apply --yes');
    expect(listRunning('old')).toEqual([]);
  });
});

describe('a renamed stack with a mounted folder', () => {
  it.each(['state directory', 'overlay'])('is refused until its data in the %s is moved', async (place) => {
    const sim = new SimEnvironment();
    const locate = (stack: string): string =>
      place === 'overlay'
        ? join(sim.dir, 'host', stack, 'data')
        : join(sim.dir, 'stacks', stack, 'tree', stack, 'data');
    if (place === 'overlay') {
      write(join(locate('old'), 'db'));
      sim.useOverlay(join(sim.dir, 'host'));
    }
    const { planStack, run, converge } = await deployFleet({ 'old/compose.yaml': WITH_FOLDER }, sim);
    write(join(locate('old'), 'db'));
    sim.source.push(moved(WITH_FOLDER));
    expect(await planStack('new')).toMatchObject({ code: 'STACK_RENAMED' });
    expect((await run('plan')).out).toContain(`${locate('old')} to ${locate('new')}`);
    mkdirSync(dirname(locate('new')), { recursive: true });
    renameSync(locate('old'), locate('new'));
    await converge();
    expect(sim.world.container('new-db-1').spec.mounts.map(({ source }) => source)).toEqual([locate('new')]);
  });

  it('is refused when it returns in another folder after it was pruned', async () => {
    const { sim, planStack, converge } = await deployFleet({ 'old/compose.yaml': WITH_FOLDER });
    const tree = join(sim.dir, 'stacks/old/tree');
    write(join(tree, 'old/data/db'));
    sim.source.push({ old: null });
    await converge();
    sim.source.push({ 'stacks/old/compose.yaml': WITH_FOLDER });
    expect(await planStack('old')).toMatchObject({ code: 'DATA_LEFT_BEHIND' });
    mkdirSync(join(tree, 'stacks/old'), { recursive: true });
    renameSync(join(tree, 'old/data'), join(tree, 'stacks/old/data'));
    await converge();
  });

  it('is followed if the folder holds only tracked files', async () => {
    const { sim, converge, listRunning } = await deployFleet({ 'old/compose.yaml': WITH_FOLDER, 'old/data/a': 'a' });
    sim.source.push({ ...moved(WITH_FOLDER), 'new/data/a': 'a' });
    await converge();
    expect(listRunning('old', 'new')).toEqual(['new']);
  });
});

describe('a renamed stack without data', () => {
  it.each<[string, Record<string, string>, Record<string, null>]>([
    ['`prune: false`', { 'old/stack.yaml': `${STACK}prune: false\n` }, {}],
    ['the prune guard', { 'other/compose.yaml': 'services:\n  w: { image: windlass-test/web:1 }\n' }, { other: null }],
  ])('waits while %s keeps the old one', async (_name, files, removed) => {
    const { sim, run, planStack, prune, converge, listRunning } = await deployFleet({
      'old/compose.yaml': STATELESS,
      ...files,
    });
    sim.source.push({ ...moved(STATELESS), ...removed });
    expect(await planStack('new')).toMatchObject({ code: 'STACK_RENAMED' });
    await run('apply --yes');
    expect(listRunning('old', 'new')).toEqual(['old']);
    await prune('old');
    await converge();
    expect(listRunning('old', 'new')).toEqual(['new']);
  });
});
