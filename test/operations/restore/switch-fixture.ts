// A stack with damaged data and other users of that data, for the tests of the switch.
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterEach, expect } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { planRestore } from '../../../src/operations/restore/plan/plan-restore.ts';
import { restore, resumeRestore } from '../../../src/operations/restore/restore.ts';
import type { RestorePlan, RestoreRequest } from '../../../src/state/records/restore-plan.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';
import type { SimDataMover } from '../../sim/sim-data-mover.ts';

export const SHOP = `services:
  web:
    image: windlass-test/busybox:1
    restart: always
    volumes: [data:/data, ./conf:/conf, ./conf/media:/media]
volumes:
  data: {}
`;
const STACK = 'apiVersion: windlass/v1\nkind: Stack\nbackup: { exclude: { ./conf: [thumbs/*] } }\n';
export const READER = `services:
  app: { image: "windlass-test/busybox:1", restart: always, volumes: ["data:/data"] }
volumes:
  data: { external: true, name: shop_data }
`;
export const OLD = ['damaged data', 'damaged conf', 'media', 'thumbs'];
export const NEW = ['archived data', 'archived conf', 'media', 'thumbs'];

export const worlds: RestoreWorld[] = [];
afterEach(() => {
  for (const world of worlds.splice(0)) world.dispose();
});

export const folderFile = (world: RestoreWorld, folder: string): string =>
  join(world.sim.dir, 'stacks/shop/tree/stacks/shop', folder, 'content');
export const readFile = (path: string): string => (existsSync(path) ? readFileSync(path, 'utf8') : '');
export const readDeclared = (world: RestoreWorld) => [
  world.data.get('shop_data') ?? '',
  readFile(folderFile(world, 'conf')),
  readFile(folderFile(world, 'conf/media')),
  readFile(folderFile(world, 'conf/thumbs')),
];
export const volumes = (world: RestoreWorld) => [...world.sim.world.engine.volumes.keys()].sort();
export const listUsers = (world: RestoreWorld) =>
  [...world.sim.world.engine.containers.values()]
    .filter(({ spec }) => spec.mounts.some(({ name }) => name === 'shop_data'))
    .map(({ name, state, resources }) => `${name} ${state} ${resources.restart}`)
    .sort();
export const RUNNING = ['by-hand running on-failure:3', 'reader-app-1 running always', 'shop-web-1 running always'];

export function addUnmanaged(
  world: RestoreWorld,
  name: string,
  spec: { autoRemove?: true; volume?: string } = {},
): void {
  const { engine } = world.sim.world;
  const web = world.sim.world.container('shop-web-1');
  const mounts = [{ kind: 'volume', name: spec.volume ?? 'shop_data', source: '', destination: '/data' }];
  const resources = { ...web.resources, restart: 'on-failure:3' };
  engine.start(engine.create({ ...web.spec, name, labels: {}, networks: [], mounts, resources, ...spec }));
}

export async function apply(world: RestoreWorld, files: Record<string, string>): Promise<void> {
  world.sim.source.push(files);
  expect([...((await world.sim.apply())?.failures.values() ?? [])].map(String)).toEqual([]);
}

export async function deployShop(method: SimDataMover['method'] = 'rename', { compose = SHOP, isShared = true } = {}) {
  const world = new RestoreWorld();
  worlds.push(world);
  world.mover.method = method;
  await apply(world, { 'stacks/shop/compose.yaml': compose, 'stacks/shop/stack.yaml': STACK });
  if (isShared) {
    await apply(world, { 'stacks/reader/compose.yaml': READER });
    addUnmanaged(world, 'by-hand');
  }
  const archive = await world.archive('shop', {
    volumes: { data: 'archived data' },
    folders: { 'stacks/shop/conf': 'archived conf' },
  });
  world.data.set('shop_data', 'damaged data');
  for (const name of ['media', 'thumbs']) {
    mkdirSync(dirname(folderFile(world, `conf/${name}`)), { recursive: true });
    writeFileSync(folderFile(world, `conf/${name}`), name);
  }
  writeFileSync(folderFile(world, 'conf'), 'damaged conf');
  return { world, archive };
}

type Request = Partial<RestoreRequest> & { archive: string };
export const tryPlan = (world: RestoreWorld, request: Request) =>
  world.sim.run(planRestore(world.ctx, { stack: 'shop', safety: 'none', ...request }, never));
export async function plan(world: RestoreWorld, request: Request): Promise<RestorePlan> {
  const result = await tryPlan(world, request);
  if (result.kind === 'wait') throw new Error(result.why);
  return result.plan;
}
export const run = (world: RestoreWorld, planned: RestorePlan, id = 'r1') =>
  world.sim.run(restore(world.ctx, planned, { signal: never, backup: world.backup, id }));
export const resume = (world: RestoreWorld) =>
  world.sim.run(resumeRestore(world.ctx, 'r1', { signal: never, backup: world.backup }));
export const getRecord = (world: RestoreWorld) => world.sim.deps.state.request.restores.get('r1');
export const failDeploy = (world: RestoreWorld) => world.sim.world.failNext('up', new Fault('COMPOSE_FAILED', 'no'), 1);

/** Lets the restored stack write to its volume and folder, and fails the deploy at its very end. */
export function failAfterWrites(world: RestoreWorld, next: (name: string) => void = () => {}): void {
  world.process.onMutation = (name) => {
    if (name !== 'store.putApplied' || getRecord(world)?.phase !== 'switched') return;
    world.data.set('shop_data', 'late order');
    writeFileSync(folderFile(world, 'conf'), 'late conf');
    world.process.onMutation = next;
    throw new Fault('HOOK_FAILED', 'no');
  };
}
export const undoneFolder = (world: RestoreWorld, stack = 'shop'): string =>
  join(world.sim.dir, 'stacks', stack, 'retained/undone/generation-1/stacks/shop/conf');

/** While the data is partial, a user must neither run nor be one that the engine starts when it boots. */
export function expectNoUserOfMixture(world: RestoreWorld): void {
  const found = readDeclared(world).join();
  if (found === OLD.join() || found === NEW.join()) return;
  expect(listUsers(world).filter((user) => !/ (exited|created) no$/.test(user))).toEqual([]);
}

/** `undone` is the data that a rollback has set aside, because something had started on it. */
export function expectEnd(world: RestoreWorld, phase: 'done' | 'failed', undone?: string): void {
  expect(getRecord(world)?.phase).toBe(phase);
  expect(readDeclared(world)).toEqual(phase === 'done' ? NEW : OLD);
  expect(listUsers(world)).toEqual(RUNNING);
  const kept = undone === undefined ? [] : ['shop_data_undone_g1'];
  expect(volumes(world)).toEqual(['shop_data', ...(phase === 'done' ? ['shop_data_before_g1'] : kept)]);
  expect(world.data.get('shop_data_undone_g1')).toBe(undone);
  if (phase === 'done') expect(world.data.get('shop_data_before_g1')).toBe('damaged data');
  expect(world.sim.deps.state.request.switchLocks.list()).toEqual([]);
  expect(world.sim.deps.state.stack.generations.get('shop')).toBeNull();
}
