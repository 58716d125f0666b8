// Tests on the simulator what a move does with each mount, and what its approvers read.
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import type { Request } from '../../../src/core/spec/kinds/request.ts';
import { checkRequestStorage } from '../../../src/operations/requests/request-storage.ts';
import { getTreeDir } from '../../../src/operations/stack-paths.ts';
import { faultOf, never, type RestoreWorld } from '../../sim/restore-world.ts';
import { COMPOSE, deployShop, planned, run, STACK, tryPlan } from './clone-fixture.ts';

const RENAME = { kind: 'Move' } as const;
const TO_NODE = { kind: 'Move', target: 'shop', node: 'b' } as const;
let host: string;
beforeEach(() => {
  host = mkdtempSync(join(tmpdir(), 'wlt-transfer-'));
});
afterEach(() => rmSync(host, { recursive: true }));

async function deploy(mount: string, backup: object = {}, files: Record<string, string> = {}) {
  const world = await deployShop({
    'stacks/shop/compose.yaml': COMPOSE.replace('[data:/data]', `[data:/data, "${mount}"]`),
    'stacks/shop/stack.yaml': `${STACK}backup: ${JSON.stringify(backup)}\n`,
    ...files,
  });
  world.addNode('b');
  return world;
}

function write(path: string): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, 'data');
}

const waitsFor = (text: string) => ({ kind: 'wait', why: expect.stringContaining(text) });
const review = (world: RestoreWorld, request: object) =>
  world.sim.run(checkRequestStorage(world.ctx, { stack: 'shop', target: 'shop2', ...request } as Request, never));

it('waits for a host folder with data that another node would lack, unless the request leaves it', async () => {
  const world = await deploy(`${host}:/files`);
  expect((await tryPlan(world, TO_NODE)).kind).toBe('plan');
  write(join(host, 'photo'));
  expect(await tryPlan(world, TO_NODE)).toEqual(waitsFor(`--leave '${host}'`));
  expect(await review(world, TO_NODE)).toMatchObject({ obstacles: [expect.stringContaining(host)] });
  expect(await planned(world, { ...TO_NODE, leave: [host] })).toMatchObject({ leave: [host] });
  expect(await review(world, { ...TO_NODE, leave: [host] })).toMatchObject({ obstacles: [], skipped: [host] });
  expect(await planned(world, RENAME)).not.toHaveProperty('leave');
});

it('does not take an exclusion in git for the consent of the approvers', async () => {
  const world = await deploy('./files:/files', { exclude: { './files': ['media/*'] } });
  expect((await tryPlan(world, RENAME)).kind).toBe('plan');
  write(join(getTreeDir(world.sim.dir, 'shop'), 'stacks/shop/files/media/film'));
  expect(await tryPlan(world, RENAME)).toEqual(waitsFor("--leave './files/media/*'"));
  expect(await review(world, { ...RENAME, leave: ['./files/media/*'] })).toMatchObject({ obstacles: [], skipped: [] });
});

it('waits on an entry of `leave` that names nothing', async () => {
  expect(await tryPlan(await deploy('./files:/files'), { ...RENAME, leave: ['dta'] })).toEqual(waitsFor('`dta`'));
});

it.each(['rw', 'ro'])('does not split a volume that another stack mounts as %s', async (mode) => {
  const world = await deploy('./files:/files');
  world.sim.source.push({
    'stacks/other/compose.yaml': `services: { app: { image: "windlass-test/busybox:1", volumes: ["data:/data:${mode}"] } }
volumes: { data: { external: true, name: shop_data } }`,
  });
  await world.sim.apply();
  expect(await tryPlan(world, TO_NODE)).toEqual(waitsFor('other-app-1'));
  expect(await review(world, { ...TO_NODE, leave: ['data'] })).toMatchObject({ obstacles: [], skipped: ['shop_data'] });
});

it('stops nothing if data has appeared since the plan', async () => {
  const world = await deploy(`${host}:/files`);
  const plan = await planned(world, TO_NODE);
  write(join(host, 'photo'));
  world.sim.world.clearCalls();
  expect((await faultOf(run(world, plan))).code).toBe('PAYLOAD_NO_WAY');
  expect(world.sim.world.mutatingCalls().map(({ method }) => method)).not.toContain('stop');
  expect(world.sim.world.container('shop-web-1').state).toBe('running');
});

it('restarts the source if a variable of the request points the new copy to other storage', async () => {
  write(join(host, 'old/photo'));
  const world = await deploy(`${host}/\${FOLDER:-old}:/files`);
  const plan = await planned(world, { ...RENAME, vars: { FOLDER: 'new' } });
  expect(await faultOf(run(world, plan))).toMatchObject({ code: 'PAYLOAD_NO_WAY' });
  expect(world.sim.world.container('shop-web-1').state).toBe('running');
  expect(world.sim.deps.store.applied('shop2')).toBeNull();
});
