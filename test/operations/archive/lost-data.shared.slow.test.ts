// Tests that pruning keeps the last backup of data that was lost, from what real backups record.
import { afterEach, beforeEach, expect, it } from 'vitest';
import { ArchiveCatalog } from '../../../src/operations/archive/catalog.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import type { Payloads } from '../../../src/ports/payloads.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const never = new AbortController().signal;
const FILES = {
  'shop/stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\nbackup: { keep: { last: 1 } }\n',
  'shop/compose.yaml':
    'services: { web: { image: "windlass-test/busybox:1", volumes: ["data:/data"] } }\nvolumes: { data: {} }\n',
};

let sim: SimEnvironment;
beforeEach(() => {
  sim = new SimEnvironment();
});
afterEach(() => sim.dispose());

it.each(['the main store', 'a replica'])('keeps it through many backups of a new volume, in %s', async (where) => {
  const disk = new SimArchives(sim);
  let createdAtMs = sim.clock.nowMs();
  const inner = disk.payloads();
  const inspectVolume: Payloads['inspectVolume'] = async (name, signal) => {
    const facts = await inner.inspectVolume(name, signal);
    return facts && { ...facts, createdAt: new Date(createdAtMs).toISOString() };
  };
  disk.open({ payloads: { ...inner, inspectVolume } });
  const snapshot = await sim.ctx.reader.read(sim.source.push(FILES));
  await sim.apply();
  const archives = sim.deps.archives!;
  const catalog =
    where === 'a replica'
      ? new ArchiveCatalog(
          { ...sim.deps, archives: { ...archives, replicas: [{ name: 'far', store: archives.store }] } },
          'far',
        )
      : new ArchiveCatalog(sim.deps);
  const backUpAndPrune = async (rows: string): Promise<string> => {
    disk.volumes.set('shop_data', { schema: 'tables', rows });
    await sim.clock.advance(60_000);
    const { archive } = await sim.run(backup(sim.ctx, 'shop', { signal: never }));
    await catalog.prune(snapshot, 'shop', true);
    return archive;
  };
  const listIds = async () => (await catalog.list()).map(({ listed }) => listed.id);

  await backUpAndPrune('one order');
  const real = await backUpAndPrune('two orders');
  expect(await listIds()).toEqual([real]);
  createdAtMs = sim.clock.nowMs() + 1;
  for (const rows of ['no orders', 'one new order', 'many more new orders than before']) {
    const newest = await backUpAndPrune(rows);
    expect(await listIds()).toEqual([newest, real]);
  }
  await catalog.removeArchive(snapshot, real, true);
  expect(await listIds()).not.toContain(real);
});
