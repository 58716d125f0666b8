// A deployed and archived stack for the restore tests.
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect } from 'vitest';
import { planRestore } from '../../../src/operations/restore/plan/plan-restore.ts';
import { restore } from '../../../src/operations/restore/restore.ts';
import type { RestorePlan, RestoreRequest } from '../../../src/state/records/restore-plan.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';

export const COMPOSE = `services:
  web:
    image: windlass-test/busybox:1
    environment: { PASSWORD: $PASSWORD }
    volumes: [data:/data, ./conf:/conf, cache:/cache]
volumes:
  data: {}
  cache: {}
`;
export const STACK = `apiVersion: windlass/v1
kind: Stack
vars: { PASSWORD: "@secret!" }
hooks:
${['install', 'update', 'restore'].map((operation) => `  pre_${operation}: [{ job: say }]\n  post_${operation}: [{ job: say }]\n`).join('')}  post_deployed: [{ job: say }]
`;
export const QUIET_STACK = STACK.replace(/^ {2}(?:pre|post)_(?:install|update).*\n/gm, '');
const JOB = 'apiVersion: windlass/v1\nkind: Job\nservice: web\nscript: echo hi\n';
const FILES = {
  'stacks/shop/compose.yaml': COMPOSE,
  'stacks/shop/stack.yaml': STACK,
  'stacks/shop/say.job.yaml': JOB,
};

export const worlds: RestoreWorld[] = [];
afterEach(() => {
  for (const world of worlds.splice(0)) world.dispose();
});

/** Deploys and archives the stack, then changes its image, data and secret. */
export async function deployShop(
  change: Parameters<RestoreWorld['archive']>[1]['change'] = {},
  stack = STACK,
): Promise<{ world: RestoreWorld; archive: string }> {
  const world = new RestoreWorld();
  worlds.push(world);
  world.secrets.set('stack/shop PASSWORD', 'old secret');
  world.sim.source.push({ ...FILES, 'stacks/shop/stack.yaml': stack });
  const first = await world.sim.apply();
  expect([...first!.failures.values()].map(String)).toEqual([]);
  const archive = await world.archive('shop', {
    volumes: { data: 'old data' },
    left: ['cache'],
    folders: { 'stacks/shop/conf': 'old conf' },
    secrets: { PASSWORD: 'old secret' },
    ...(change ? { change } : {}),
  });
  world.secrets.set('stack/shop PASSWORD', 'new secret');
  world.sim.source.push({ 'stacks/shop/compose.yaml': COMPOSE.replace('busybox:1', 'web:1') });
  const second = await world.sim.apply();
  expect([...second!.failures.values()].map(String)).toEqual([]);
  world.data.set('shop_data', 'new data');
  world.data.set('shop_cache', 'cache');
  mkdirSync(join(world.sim.dir, 'stacks/shop/tree/stacks/shop/conf'), { recursive: true });
  return { world, archive };
}

export const planned = async (world: RestoreWorld, request: Partial<RestoreRequest> & { archive: string }) => {
  const result = await world.sim.run(planRestore(world.ctx, { stack: 'shop', ...request }, never));
  if (result.kind === 'wait') throw new Error(result.why);
  return result.plan;
};
export const run = (world: RestoreWorld, plan: RestorePlan, id = 'r1') =>
  world.sim.run(restore(world.ctx, plan, { signal: never, backup: world.backup, id }));
export const getImage = (world: RestoreWorld, container: string): string =>
  world.sim.world.container(container).spec.image;
export const volumes = (world: RestoreWorld) => [...world.sim.world.engine.volumes.keys()].sort();

export function expectRestored(world: RestoreWorld, cache = 'cache'): void {
  expect(world.readMount('shop-web-1', '/data')).toBe('old data');
  expect(world.readMount('shop-web-1', '/conf')).toBe('old conf');
  expect(world.readMount('shop-web-1', '/cache')).toBe(cache);
  expect(world.data.get(cache === '' ? 'shop_cache_before_g1' : 'shop_cache')).toBe('cache');
  expect(getImage(world, 'shop-web-1')).toBe('windlass-test/busybox:1');
  expect(world.secrets.get('stack/shop PASSWORD')).toBe('old secret');
  expect([...world.secrets.values()]).toContain('new secret');
  expect(world.data.get('shop_data_before_g1')).toBe('new data');
}
export function expectUnchanged(world: RestoreWorld, keptVolumes: readonly string[] = []): void {
  expect(world.readMount('shop-web-1', '/data')).toBe('new data');
  expect(world.readMount('shop-web-1', '/conf')).toBe('');
  expect(getImage(world, 'shop-web-1')).toBe('windlass-test/web:1');
  expect(world.secrets.get('stack/shop PASSWORD')).toBe('new secret');
  expect(volumes(world)).toEqual(['shop_cache', 'shop_data', ...keptVolumes]);
  expect(world.sim.deps.state.stack.generations.get('shop')).toBeNull();
}

export const DOUBLE = { boot: { kind: 'double' as const, why: 'its jobs rebuild data' }, restoreJobs: ['say'] };
