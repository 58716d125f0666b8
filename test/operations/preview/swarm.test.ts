// The plan of a pull request that changes a Swarm stack, on the simulator.
import { expect, it } from 'vitest';
import { previewMerge } from '../../../src/operations/preview/preview-merge.ts';
import { compose, deployFleet, SECRET, stackFile } from './preview-fixture.ts';

const [COMPOSE, STACK] = ['stacks/shop/compose.yaml', 'stacks/shop/stack.yaml'];
const withEnvironment = (variables: string): string => compose(`environment: { ${variables} }`);
const FLEET = {
  [STACK]: stackFile('runtime: swarm\nvars: { PASSWORD: "ref+env://PASSWORD" }'),
  [COMPOSE]: withEnvironment('DB: "$PASSWORD", MODE: a'),
};

it('shows the changed field, and takes a secret that it cannot read as unchanged', async () => {
  const { open, secretReads } = await deployFleet(FLEET);
  const report = await previewMerge(await open({ [COMPOSE]: withEnvironment('A: b, DB: "$PASSWORD", MODE: a') })());
  expect(report?.stacks[0]?.diff?.changes).toMatchObject([{ service: 'web', fields: [{ before: null, after: 'b' }] }]);
  expect(secretReads).toEqual([]);
});

it('does not confirm a guess of a secret', async () => {
  const { open } = await deployFleet(FLEET);
  const guess = async (value: string) =>
    (await previewMerge(await open({ [COMPOSE]: withEnvironment(`DB: ${value}, MODE: a`) })()))?.stacks;
  const right = await guess(SECRET);
  expect(right?.[0]?.outcome).toBe('changed');
  expect(await guess('wrong-guess')).toEqual(right);
});

it('does not publish a value that was set manually', async () => {
  const { sim, open } = await deployFleet(FLEET);
  sim.world.swarm.updateService('shop_web', (spec) => {
    const { ContainerSpec } = spec.TaskTemplate;
    const Env = [...(ContainerSpec.Env ?? []), 'EXTRA=manual-value'];
    return { ...spec, TaskTemplate: { ...spec.TaskTemplate, ContainerSpec: { ...ContainerSpec, Env } } };
  });
  const report = await previewMerge(await open({ [COMPOSE]: withEnvironment('DB: "$PASSWORD", MODE: b') })());
  expect(report?.stacks[0]?.outcome).toBe('changed');
  expect(JSON.stringify(report)).not.toMatch(/manual-value|canary/);
});

it('reports a change of runtime as blocked', async () => {
  const { open } = await deployFleet({ [STACK]: stackFile('runtime: swarm'), [COMPOSE]: compose() });
  const report = await previewMerge(await open({ [STACK]: stackFile('runtime: compose') })());
  expect(report?.stacks).toMatchObject([{ outcome: 'blocked', diagnostics: [{ code: 'RUNTIME_CHANGED' }] }]);
});
