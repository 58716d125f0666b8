// A command for a stack on another node acts on that node, and draws no conclusion from the controller's own engine.
import { afterEach, beforeEach, expect, it } from 'vitest';
import { listDataNotices } from '../../src/operations/storage/vanished-data.ts';
import { declare } from '../controller/node-fleet.ts';
import type { SimWorld } from '../sim/docker/world.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';
import { windlass } from './fake-terminal.ts';

const STACK = 'shop@attic';
const SETTINGS = 'node: attic\nhooks: { test: [{ job: count }], post_update: [{ job: count }] }';
const compose = (version: number): string =>
  `{ services: { web: { image: "windlass-test/web:${version}", volumes: ["data:/data"] } }, volumes: { data: {} } }`;

let sim: SimEnvironment;
let attic: SimWorld;
const run = (line: string) => windlass(sim, line.replace('STACK', STACK).split(' '));

beforeEach(async () => {
  sim = new SimEnvironment();
  attic = sim.addNode('attic');
  for (const version of [1, 2]) {
    attic.addImage(`windlass-test/web:${version}`);
    sim.source.push({
      ...declare('shop', SETTINGS, compose(version)),
      'stacks/shop/count.job.yaml': 'apiVersion: windlass/v1\nkind: Job\nservice: web\nscript: "true"\n',
    });
    expect(await run('apply --yes')).toMatchObject({ code: 0 });
  }
});
afterEach(() => sim.dispose());

it.each([
  ['stack test STACK'],
  ['hooks run STACK post_update'],
  ['job run STACK count'],
  ['stack restart STACK'],
  ['stack restart STACK --recreate'],
  ['stack stop STACK', 'stack start STACK'],
  ['suspend STACK', 'stack scale STACK web=2'],
  ['rollback STACK --yes'],
])('runs `%s` on the node, and reports no loss of data', async (...lines) => {
  attic.clearCalls();
  sim.world.clearCalls();
  for (const line of lines) {
    const { code, out, err } = await run(line);
    expect(code, out + err).toBe(0);
  }
  expect(attic.calls).not.toEqual([]);
  expect(sim.world.calls.map(({ method }) => method)).toEqual([]);
  expect(listDataNotices(sim.deps, STACK)).toEqual([]);
  expect(sim.deps.store.events({ stack: STACK }).map(({ reason }) => reason)).not.toContain('DataVanished');
});
