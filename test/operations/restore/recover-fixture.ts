// A deployed and archived group of stacks for the recovery tests.
import { afterEach, expect } from 'vitest';
import { encodeGroup } from '../../../src/core/archive/manifest.ts';
import { planRecover, type RecoverRequest } from '../../../src/operations/restore/recover/plan-recover.ts';
import { recover } from '../../../src/operations/restore/recover/recover.ts';
import type { RecoverPlan } from '../../../src/state/records/recover.ts';
import { pluggedApp, uses } from '../../sim/plugged-app.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';

export const APPS: Record<string, string> = {
  ...pluggedApp('pg'),
  ...pluggedApp('api', { more: 'plugs: { db: { interface: it } }\n', environment: uses('db') }),
  ...pluggedApp('site', { more: 'plugs: { backend: { interface: it, optional: true } }\n', environment: ', A: b' }),
  'stacks/pg.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: pg\ngroup: shop\n',
  'stacks/api.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: api\ngroup: shop\nintegrate: { db: pg }\n',
  'stacks/site.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: site\ngroup: shop\nintegrate: { backend: api }\n',
  'stacks/mail.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: pg\ngroup: shop\n',
};
export const STACKS = ['pg', 'api', 'site', 'mail'];
export const service = (stack: string): string => (stack.startsWith('mail') ? 'pg' : stack.replace(/\d$/, ''));
export const container = (stack: string): string => `${stack}-${service(stack)}-1`;

export const worlds: RestoreWorld[] = [];
afterEach(() => {
  for (const world of worlds.splice(0)) world.dispose();
});

/** Deploys and archives the group, then changes its data and secrets. */
export async function deployShop(
  files: Record<string, string> = APPS,
  stacks = STACKS,
  specs: Record<string, Record<string, unknown>> = {},
) {
  const world = new RestoreWorld();
  worlds.push(world);
  world.sim.source.push(files);
  const first = await world.sim.apply();
  expect([...first!.failures.values()].map(String)).toEqual([]);
  const members: { stack: string; archive: string }[] = [];
  const old: Record<string, string> = {};
  for (const stack of stacks) {
    const secret = world.secrets.get(`stack/${stack} secret`)!;
    old[stack] = secret;
    members.push({
      stack,
      archive: await world.archive(stack, {
        volumes: { data: `old ${stack}` },
        secrets: { secret },
        ...(specs[stack] ? { change: { spec: specs[stack] } } : {}),
      }),
    });
  }
  const edges = [
    { consumer: 'api', plug: 'db', provider: 'pg' },
    { consumer: 'site', plug: 'backend', provider: 'api' },
  ];
  const { bytes } = encodeGroup({
    format: 'windlass-group',
    version: 1,
    madeAtMs: world.sim.clock.nowMs(),
    group: 'shop',
    members,
    edges: edges.filter((edge) => stacks.includes(edge.consumer)),
    windlass: '0.0.0',
  });
  const archive = await world.archives.putManifest(bytes, 'signed\n');
  for (const stack of stacks) {
    world.secrets.set(`stack/${stack} secret`, `new ${stack}`);
    world.data.set(`${stack}_data`, `new ${stack}`);
  }
  const second = await world.sim.apply();
  expect([...second!.failures.values()].map(String)).toEqual([]);
  return { world, archive, old, members };
}

export const planned = async (world: RestoreWorld, request: Partial<RecoverRequest> & { archive: string }) => {
  const result = await world.sim.run(planRecover(world.ctx, { stacks: STACKS, ...request }, never));
  if (result.kind === 'wait') throw new Error(result.why);
  return result.plan;
};
export const run = (world: RestoreWorld, plan: RecoverPlan, signal = never) =>
  world.sim.run(recover(world.ctx, plan, { signal, backup: world.backup, id: 'q1' }));
export const listHoldReasons = (world: RestoreWorld, stack: string) =>
  world.sim.deps.store.holds(stack).map((hold) => hold.reason);
