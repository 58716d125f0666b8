// A deployed stack for the tests of clones and moves.
import { afterEach, expect } from 'vitest';
import { backup } from '../../../src/operations/backup/backup.ts';
import { runClone } from '../../../src/operations/restore/clone/clone.ts';
import type { CloneRequest } from '../../../src/operations/restore/clone/clone-obstacles.ts';
import type { CloneOptions } from '../../../src/operations/restore/clone/clone-options.ts';
import { planClone } from '../../../src/operations/restore/clone/plan-clone.ts';
import type { ClonePlan } from '../../../src/state/records/clone.ts';
import { CrashingProcess, never, RestoreWorld } from '../../sim/restore-world.ts';

export const COMPOSE = `services:
  web:
    image: windlass-test/busybox:1
    environment: { PASSWORD: $PASSWORD }
    volumes: [data:/data]
volumes: { data: {} }
`;
const HOOKS = `hooks:
  pre_clone: [{ job: say }]
  post_clone: [{ job: say }]
  pre_move: [{ job: say }]
  post_move: [{ job: say }]
`;
export const STACK = `apiVersion: windlass/v1
kind: Stack
vars: { PASSWORD: "@secret(20,hex)!" }
`;
export const FILES = {
  'stacks/shop/compose.yaml': COMPOSE,
  'stacks/shop/stack.yaml': STACK + HOOKS,
  'stacks/shop/say.job.yaml': 'apiVersion: windlass/v1\nkind: Job\nservice: web\nscript: echo hi\n',
};

/** The crash tests use every nth mutating call. */
export const STRIDE = 7;
export const worlds: RestoreWorld[] = [];
afterEach(() => {
  for (const world of worlds.splice(0)) world.dispose();
});

export async function deployShop(files: Record<string, string> = FILES) {
  const world = new RestoreWorld();
  worlds.push(world);
  world.secrets.set('stack/shop PASSWORD', 'its secret');
  world.sim.source.push(files);
  const first = await world.sim.apply();
  expect([...first!.failures.values()].map(String)).toEqual([]);
  world.data.set('shop_data', 'live data');
  return world;
}

export const archiveOf = async (world: RestoreWorld, data = 'old data') => {
  const snapshot = await world.ctx.reader.read(await world.sim.source.fetch());
  const { vars, hooks } = snapshot.fleet.stacks.get('shop')!;
  const spec = { apiVersion: 'windlass/v1', kind: 'Stack', vars, hooks };
  return world.archive('shop', { volumes: { data }, secrets: { PASSWORD: 'its secret' }, change: { spec } });
};
export const tryPlan = (world: RestoreWorld, request: Partial<CloneRequest>) =>
  world.sim.run(planClone(world.ctx, { kind: 'Clone', stack: 'shop', target: 'shop2', ...request }, never));
export const planned = async (world: RestoreWorld, request: Partial<CloneRequest> = {}): Promise<ClonePlan> => {
  const result = await tryPlan(world, request);
  if (result.kind === 'wait') throw new Error(result.why);
  return result.plan;
};
export const backups: string[] = [];
export const run = (world: RestoreWorld, plan: ClonePlan, more: Partial<CloneOptions> = {}) =>
  world.sim.run(
    runClone(world.ctx, plan, {
      signal: never,
      backup: world.backup,
      id: 'q1',
      backUpSource: async (stack) => {
        backups.push(stack);
        return archiveOf(world, world.data.get('shop_data'));
      },
      ...more,
    }),
  );
/** Crashes a clone at the given call, then resumes it in a new process. */
export async function crashAndResume(
  call: number,
  files: Record<string, string> = FILES,
  request: Partial<CloneRequest> = {},
): Promise<RestoreWorld> {
  const world = await deployShop(files);
  const plan = await planned(world, request);
  const crashing = new CrashingProcess(call, Math.floor(call / STRIDE) % 2 === 0 ? 'before' : 'after');
  world.restart(crashing);
  backups.length = 0;
  await run(world, plan).catch(() => {});
  world.restart();
  await run(world, plan).catch((error) => {
    throw new Error(`at ${call} (${crashing.callLog.at(-1)}): ${error}`, { cause: error });
  });
  expect(backups, `at ${call}`).toEqual(['shop']);
  return world;
}
/** Takes a real backup, as a request does. */
export const realBackup = (world: RestoreWorld) => async (stack: string, move?: string) =>
  (await backup(world.ctx, stack, { signal: never, ...(move === undefined ? {} : { move }) })).archive;
export const getSourceState = (world: RestoreWorld): string =>
  world.sim.world.containersOf('shop').find(({ name }) => name === 'shop-web-1')?.state ?? 'gone';
/** Lists the remaining quiesce and move records. */
export const listQuiesceKeys = (world: RestoreWorld): readonly string[] =>
  ['quiesced/', 'moving/'].flatMap((prefix) => [...world.sim.deps.store.values(prefix).keys()]);
export const listPhases = (world: RestoreWorld) => world.sim.deps.state.request.clones.get('q1')?.phases;
