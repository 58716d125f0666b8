// Tests on the simulator what a job of a rehearsal's copy gets for the host paths that it mounts.
import { expect, it } from 'vitest';
import { createSubject } from '../../../src/operations/rehearse/plan-update.ts';
import { rehearse } from '../../../src/operations/rehearse/rehearse.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';
import { worlds } from '../restore/drill-fixture.ts';

const HEAD = 'apiVersion: windlass/v1\n';
const VOLUMES = [`${import.meta.dirname}:/folder`, `${import.meta.filename}:/file`, '/run/docker.sock:/socket'];

const declare = (version: number) => ({
  'shop/compose.yaml': `services:\n  db:\n    image: windlass-test/busybox:1\n    environment: { VERSION: "${version}" }\n    volumes: ["data:/data"]\nvolumes: { data: {} }\n`,
  'shop/stack.yaml': `${HEAD}kind: Stack\nhooks: { pre_update: [{ job: migrate }], test: [{ job: migrate }] }\n`,
  'shop/migrate.job.yaml': `${HEAD}kind: Job\nservice: db\nscript: echo migrated\nvolumes: ${JSON.stringify(VOLUMES)}\n`,
});

it('gives a job of the copy an empty volume for a host folder, and nothing for a file or socket', async () => {
  const world = new RestoreWorld();
  worlds.push(world);
  world.sim.source.push(declare(1));
  expect([...(await world.sim.apply()).failures.values()]).toEqual([]);
  world.data.set('shop_data', 'rows');
  await world.archive('shop', { volumes: { data: 'rows' } });
  world.sim.source.push(declare(2));

  let mounts: readonly string[] = [];
  const note = (line: string): void => {
    if (line !== 'running the test hooks') return;
    const containers = [...world.node('local').world.engine.containers.values()];
    const job = containers.find(({ name }) => name.includes('migrate'));
    mounts = job?.spec.mounts.map(({ kind, destination }) => `${kind} ${destination}`) ?? [];
  };
  const subject = createSubject(world.ctx, 'shop', await world.sim.source.fetch());
  const options = { signal: never, trigger: 'test', turn: 'wait', note } as const;
  const result = await world.sim.run(rehearse(world.ctx, subject, options));

  expect(result.outcome).toBe('passed');
  expect(mounts).toEqual(['volume /folder']);
});
