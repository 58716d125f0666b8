// Stacks that share networks and volumes, or declare `dependsOn`, are deployed in a working order.
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { Controller } from '../../../src/controller/controller.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const project = (service: object, rest: object = {}) =>
  JSON.stringify({ services: { app: { image: 'windlass-test/busybox:1', ...service } }, ...rest });
const onEdge = (key: string, definition: object = {}, service: object = {}) =>
  project({ networks: [key], ...service }, { networks: { [key]: { name: 'edge', ...definition } } });
const withMedia = (definition: object) =>
  project({ volumes: ['media:/media'] }, { volumes: { media: { name: 'media', ...definition } } });
const DEPENDS_ON_Z = 'apiVersion: windlass/v1\nkind: Stack\ndependsOn: [z]\n';
const BROKEN = { image: 'windlass-test/missing:1' };

let sim: SimEnvironment;
beforeEach(() => {
  sim = new SimEnvironment();
});
afterEach(() => sim.dispose());

const ready = (stack: string) => sim.deps.store.conditions(stack).find(({ type }) => type === 'Ready');
const runs = (stack: string) => sim.deps.store.runs({ stack, limit: 10 });
const isPlanEmpty = async () => (await windlass(sim, ['plan', '--detailed-exitcode'])).code === 0;

const schedulers = {
  apply: async () => void (await windlass(sim, ['apply', '--yes'])),
  controller: async () => {
    const controller = new Controller({ deps: sim.deps, pollMs: 1e9, intervalMs: 1e9, log: () => {} });
    await sim.run(controller.start());
    await sim.run(sim.clock.sleep(20_000));
    await sim.run(controller.stop());
  },
};

describe.each(Object.entries(schedulers))('deploy order under %s', (_name, converge) => {
  it.each([
    ['an external network', { 'a/compose.yaml': onEdge('edge', { external: true }), 'z/compose.yaml': onEdge('edge') }],
    ['an external volume', { 'a/compose.yaml': withMedia({ external: true }), 'z/compose.yaml': withMedia({}) }],
    ['dependsOn', { 'a/compose.yaml': project({}), 'a/stack.yaml': DEPENDS_ON_Z, 'z/compose.yaml': project({}) }],
  ])('follows %s without a failed attempt', async (_case, files) => {
    sim.source.push(files);
    await converge();
    expect([...runs('a'), ...runs('z')].map(({ outcome }) => outcome)).toEqual(['succeeded', 'succeeded']);
    expect(runs('a')[0]!.startedAtMs).toBeGreaterThanOrEqual(runs('z')[0]!.startedAtMs);
    expect(await isPlanEmpty()).toBe(true);
  });

  it('updates a dependency first when one commit changes both stacks', async () => {
    sim.source.push({ 'a/compose.yaml': project({}), 'a/stack.yaml': DEPENDS_ON_Z, 'z/compose.yaml': project({}) });
    await converge();
    const changed = project({ environment: { VERSION: '2' } });
    sim.source.push({ 'a/compose.yaml': changed, 'z/compose.yaml': changed });
    await converge();
    expect(runs('a')).toHaveLength(2);
    expect(runs('a')[0]!.startedAtMs).toBeGreaterThanOrEqual(runs('z')[0]!.endedAtMs);
  });

  it('does not start a stack while the creator of its network fails', async () => {
    sim.source.push({ 'a/compose.yaml': onEdge('e', { external: true }), 'z/compose.yaml': onEdge('e', {}, BROKEN) });
    await converge();
    expect([ready('a')?.reason, runs('a')]).toEqual(['DependencyNotReady', []]);
  });

  it('creates a network that two stacks declare from the definition with options, and keeps it for the last user', async () => {
    sim.source.push({ 'a/compose.yaml': onEdge('front'), 'z/compose.yaml': onEdge('proxy', { internal: true }) });
    await converge();
    const network = sim.world.engine.findNetwork('edge');
    expect([ready('a')?.status, ready('z')?.status, network?.internal]).toEqual(['True', 'True', true]);
    expect(await isPlanEmpty()).toBe(true);

    sim.source.push({ z: null });
    await converge();
    expect(runs('z')[0]).toMatchObject({ operation: 'uninstall', outcome: 'succeeded' });
    expect(sim.world.engine.findNetwork('edge')?.id).toBe(network?.id);
    expect(await isPlanEmpty()).toBe(true);
  });

  it('deploys a stack that declares the network itself although the other one fails', async () => {
    sim.source.push({ 'a/compose.yaml': onEdge('edge', {}, BROKEN), 'z/compose.yaml': onEdge('edge') });
    await converge();
    expect(ready('z')?.status).toBe('True');
  });

  it('lets dependsOn decide between two stacks that declare the same network', async () => {
    sim.source.push({ 'a/compose.yaml': onEdge('e'), 'a/stack.yaml': DEPENDS_ON_Z, 'z/compose.yaml': onEdge('e') });
    await converge();
    expect([ready('a')?.status, ready('z')?.status]).toEqual(['True', 'True']);
  });
});

it('keeps a network that its creator now declares as external', async () => {
  sim.source.push({ 'a/compose.yaml': onEdge('edge') });
  await schedulers.apply();
  sim.source.push({ 'a/compose.yaml': onEdge('edge', { external: true }) });
  expect(JSON.parse((await windlass(sim, ['plan', '-o', 'json'])).out).counts).toEqual({});
});
