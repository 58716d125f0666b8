// A deployed and backed up stack of several programs, for the tests of partial restores.
import { expect } from 'vitest';
import { jobLabels } from '../../../src/adapters/docker/jobs/container-spec.ts';
import type { Request } from '../../../src/core/spec/kinds/request.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { executeRequestOperation, planRequestOperation } from '../../../src/operations/requests/request-operation.ts';
import type { RequestOperation } from '../../../src/state/records/request-intent.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';
import { worlds } from './restore-fixture.ts';

export const COMPOSE = `services:
  db: { image: windlass-test/busybox:1, restart: always, volumes: [rows:/rows] }
  web:
    image: windlass-test/busybox:1
    restart: always
    environment: { PASSWORD: $PASSWORD, VERSION: one }
    depends_on: [db]
    volumes: [uploads:/uploads]
  radio: { image: windlass-test/busybox:1, volumes: [radio:/radio, songs:/songs] }
volumes: { rows: {}, uploads: {}, radio: {}, songs: {} }
`;
export const STACK = 'apiVersion: windlass/v1\nkind: Stack\nvars: { PASSWORD: "@secret!" }\n';
export const TODAY = { rows: 'new rows', uploads: 'new uploads', radio: 'new radio', songs: 'new songs' };

export async function deploy(world: RestoreWorld, files: Record<string, string>): Promise<void> {
  world.sim.source.push(Object.fromEntries(Object.entries(files).map(([path, text]) => [`stacks/shop/${path}`, text])));
  expect([...((await world.sim.apply())?.failures.values() ?? [])].map(String)).toEqual([]);
}

/** Backs the stack up, and then changes all of its data. */
export async function deployPrograms(files: Record<string, string> = {}, world = new RestoreWorld()) {
  worlds.push(world);
  await deploy(world, { 'compose.yaml': COMPOSE, 'stack.yaml': STACK, ...files });
  for (const key of Object.keys(TODAY)) world.data.set(`shop_${key}`, `old ${key}`);
  const { archive } = await world.sim.run(backup(world.ctx, 'shop', { signal: never }));
  for (const [key, text] of Object.entries(TODAY)) world.data.set(`shop_${key}`, text);
  return { world, archive };
}

export const HOOK_PHASES = ['pre_restore', 'pre_update', 'post_update', 'post_restore'];

/** Deploys a version after the archived one, whose `pre_update` changes the uploads. `jobs` lists the later hook jobs. */
export async function deployWithHooks() {
  const hooks = Object.fromEntries(HOOK_PHASES.map((phase): [string, object[]] => [phase, [{ job: 'work' }]]));
  hooks['pre_update'] = [{ job: 'work', once: 'revision' }];
  const { world, archive } = await deployPrograms({
    'stack.yaml': `${STACK}hooks: ${JSON.stringify(hooks)}\n`,
    'work.job.yaml': 'apiVersion: windlass/v1\nkind: Job\nservice: web\nscript: echo hi\n',
  });
  await deploy(world, { 'compose.yaml': COMPOSE.replace('one', 'two') });
  const jobs: { phase: string; running: string[] }[] = [];
  // A resumed hook asks for its job again, so only the engine can tell how often a job ran.
  const { engine } = world.sim.world;
  const start = engine.start.bind(engine);
  engine.start = (container, ...rest) => {
    if (container.spec.labels[jobLabels.owner]) {
      const { phase } = world.sim.deps.state.hookJournal.all()[0]!.run;
      const running = [...engine.containers.values()].filter(({ state }) => state === 'running');
      jobs.push({ phase, running: running.map(({ name }) => name.split('-')[1]!).sort() });
      if (phase === 'pre_update') world.data.set('shop_uploads', 'migrated');
    }
    return start(container, ...rest);
  };
  return { world, archive, jobs };
}

export const toRequest = (fields: object): Request => ({ kind: 'Restore', stack: 'shop', ...fields }) as Request;

export const plan = (world: RestoreWorld, fields: object) =>
  world.sim.run(planRequestOperation(world.ctx, toRequest(fields), never));

export async function planWork(world: RestoreWorld, fields: object): Promise<RequestOperation> {
  const planned = await plan(world, fields);
  if (planned.kind === 'wait') throw new Error(planned.why);
  return planned.work;
}

export const execute = (world: RestoreWorld, work: RequestOperation, id = 'r1') =>
  world.sim.run(executeRequestOperation(world.ctx, id, work, { signal: never }));

/** Returns the safety archive. */
export async function restoreOnly(
  world: RestoreWorld,
  archive: string,
  only: readonly string[],
  id = 'r1',
): Promise<string> {
  await execute(world, await planWork(world, { archive, only }), id);
  return world.sim.deps.state.request.restores.get(id)?.safetyArchive ?? '';
}

export const readData = (world: RestoreWorld) => ({
  rows: world.readMount('shop-db-1', '/rows'),
  uploads: world.readMount('shop-web-1', '/uploads'),
  radio: world.readMount('shop-radio-1', '/radio'),
  songs: world.readMount('shop-radio-1', '/songs'),
});

/** Tells a container that has kept running from one that was restarted or replaced. */
export async function observe(world: RestoreWorld, service: string) {
  const { containers } = (await world.sim.run(world.ctx.observer.observe('all'))).observed;
  const { id, state, detail } = containers.find(({ name }) => name === `shop-${service}-1`) ?? {};
  return { id, state, startedAtMs: Date.parse(detail!.startedAt), restart: detail?.resources.restart };
}
