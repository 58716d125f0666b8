// Tests on the simulator what a job of a rehearsal's copy gets for the host paths that it mounts.
import { expect, it } from 'vitest';
import { confineJob } from '../../../src/core/hook/confine-job.ts';
import { createSubject } from '../../../src/operations/rehearse/plan-update.ts';
import { rehearse } from '../../../src/operations/rehearse/rehearse.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';
import { worlds } from '../restore/drill-fixture.ts';

const HEAD = 'apiVersion: windlass/v1\n';
const VOLUMES = [
  `${import.meta.dirname}:/folder`,
  `${import.meta.dirname}/:/same:ro`,
  `${import.meta.filename}:/file`,
  '/run/docker.sock:/socket',
];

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

  let mounts: readonly object[] = [];
  const note = (line: string): void => {
    if (line !== 'running the test hooks') return;
    const containers = [...world.node('local').world.engine.containers.values()];
    const job = containers.find(({ name }) => name.includes('migrate'));
    mounts = job?.spec.mounts ?? [];
  };
  const subject = createSubject(world.ctx, 'shop', await world.sim.source.fetch());
  const options = { signal: never, trigger: 'test', turn: 'wait', note } as const;
  const result = await world.sim.run(rehearse(world.ctx, subject, options));

  expect(result.outcome).toBe('passed');
  const volume = { kind: 'volume', name: expect.stringMatching(/^shop-drill_windlass-empty-/) };
  expect(mounts).toMatchObject([
    { ...volume, destination: '/folder' },
    { ...mounts[0], destination: '/same' },
  ]);
  expect([...world.node('local').world.engine.volumes.keys()]).toEqual(['shop_data']);
});

it("keeps a job's read-only folder read-only, unless the engine must create a mount point in it", () => {
  const sandbox = { folders: ['/copy'], images: {}, omitted: [], jobFolders: { '/srv/logs': 'empty' } };
  const confine = (...volumes: string[]) =>
    confineJob({ project: 'shop-drill', projectDir: '/copy', sandbox }, { image: null, volumes }).volumes;
  expect(confine('/srv/logs:/logs:ro')).toEqual(['empty:/logs:ro,nocopy']);
  expect(confine('/srv/logs:/logs:ro', 'data:/logs/db')).toEqual(['empty:/logs:rw,nocopy', 'data:/logs/db']);
});
