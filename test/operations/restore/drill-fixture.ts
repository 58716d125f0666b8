// Deployed and archived stacks for the drill tests.
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect } from 'vitest';
import { drill } from '../../../src/operations/restore/drill/drill.ts';
import { pluggedApp, uses } from '../../sim/plugged-app.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';

const HEAD = 'apiVersion: windlass/v1\n';
/** A fixed container name and a published port, which would conflict if the drill kept them. */
const conflictingSettings = (name: string): string =>
  `    container_name: the-${name}\n    ports: ["127.0.0.1:${name.length}080:80"]\n`;
export const JOB = `${HEAD}kind: Job\nservice: api\nscript: echo hi\n`;
export const FILES: Record<string, string> = {
  ...pluggedApp('pg', { service: conflictingSettings('pg') }),
  ...pluggedApp('api', {
    more: 'plugs: { db: { interface: it } }\nhooks: { test: [{ job: look }] }\n',
    environment: uses('db'),
    service: conflictingSettings('api'),
  }),
  'apps/api/look.job.yaml': JOB,
  'stacks/pg.yaml': `${HEAD}kind: Stack\napp: pg\n`,
  'stacks/api.yaml': `${HEAD}kind: Stack\napp: api\nintegrate: { db: pg }\nbackup: { keep: { last: 1 }, drill: { schedule: "0 5 * * *" } }\n`,
};

export const worlds: RestoreWorld[] = [];
afterEach(() => {
  for (const world of worlds.splice(0)) world.dispose();
});

/** Deploys and archives the stacks, then changes their data and secrets. */
export async function deployShop(files = FILES, stacks = ['pg', 'api']) {
  const world = new RestoreWorld();
  worlds.push(world);
  world.sim.source.push(files);
  const first = await world.sim.apply();
  expect([...first!.failures.values()].map(String)).toEqual([]);
  const archiveIds: Record<string, string> = {};
  for (const stack of stacks) {
    const secret = world.secrets.get(`stack/${stack} secret`)!;
    archiveIds[stack] = await world.archive(stack, { volumes: { data: `old ${stack}` }, secrets: { secret } });
  }
  for (const stack of ['pg', 'api']) {
    world.secrets.set(`stack/${stack} secret`, `new ${stack}`);
    world.data.set(`${stack}_data`, `new ${stack}`);
  }
  const second = await world.sim.apply();
  expect([...second!.failures.values()].map(String)).toEqual([]);
  return { world, archiveIds };
}

const IGNORED_KEYS = /^(?:archive-drilled|last-drill|last-verified|drill-schedule|rehearsals|answers|memory|salt)\b/;
/** Captures the engine, vault, folders and stored state, except for drill results. */
export function captureState(world: RestoreWorld) {
  const { engine } = world.sim.world;
  const { store } = world.sim.deps;
  return {
    containers: [...engine.containers.values()].map((container) => JSON.stringify(container)).sort(),
    volumes: [...engine.volumes.keys()].sort(),
    networks: [...engine.networks.keys()].sort(),
    data: Object.fromEntries([...world.data].sort()),
    secrets: Object.fromEntries([...world.secrets].sort()),
    folders: readdirSync(join(world.sim.dir, 'stacks')).sort(),
    applied: store.allApplied(),
    holds: [...store.allHolds()].filter(([, list]) => list.length > 0),
    values: [...store.values('').entries()]
      .filter(([key]) => !IGNORED_KEYS.test(key))
      .sort(([a], [b]) => (a < b ? -1 : 1)),
  };
}

export const run = (world: RestoreWorld, note: (line: string) => void = () => {}) =>
  world.sim.run(drill(world.ctx, 'api', { signal: never, note }));
