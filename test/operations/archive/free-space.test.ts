// Tests that a backup makes room in a full store, and that space which does not come back becomes a warning.
import { expect, it, onTestFinished, vi } from 'vitest';
import { localDiskFullFault } from '../../../src/adapters/archive/archive-fault.ts';
import { Fault } from '../../../src/core/fault.ts';
import { ArchiveCatalog } from '../../../src/operations/archive/catalog.ts';
import { isFreeingDue, listUnfreedWarnings } from '../../../src/operations/archive/free-space.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { getProtection } from '../../../src/operations/protection/protection.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const DAY_MS = 86_400_000;
const signal = new AbortController().signal;
const declare = (name: string, last = 1): Record<string, string> => ({
  [`stacks/${name}/stack.yaml`]: `apiVersion: windlass/v1\nkind: Stack\nbackup: { keep: { last: ${last} } }\n`,
  [`stacks/${name}/compose.yaml`]:
    'services: { web: { image: "windlass-test/busybox:1", volumes: ["data:/data"] } }\nvolumes: { data: {} }\n',
});

async function setUp(last = 1) {
  const sim = new SimEnvironment();
  onTestFinished(() => sim.dispose());
  const disk = new SimArchives(sim);
  for (const name of ['shop', 'wiki']) disk.volumes.set(`${name}_data`, { 'rows.txt': 'rows' });
  const snapshot = await sim.ctx.reader.read(sim.source.push({ ...declare('shop', last), ...declare('wiki') }));
  await sim.apply();
  const backUp = async (name: string): Promise<string> => {
    await sim.clock.advance(60_000);
    return (await sim.run(backup(sim.ctx, name, { signal }))).archive;
  };
  return { sim, snapshot, backUp, store: sim.deps.archives!.store, catalog: new ArchiveCatalog(sim.deps) };
}

it('applies retention and tries again when a backup finds no room, and spares other unscheduled stacks', async () => {
  const { sim, store, catalog, backUp } = await setUp();
  await backUp('shop');
  const kept = [await backUp('shop'), await backUp('wiki'), await backUp('wiki')];
  vi.spyOn(store, 'putManifest').mockRejectedValueOnce(new Fault('ARCHIVE_NO_SPACE', 'full'));
  kept.push(await backUp('shop'));
  expect((await catalog.list()).map(({ listed }) => listed.id).sort()).toEqual(kept.sort());
  expect(sim.deps.store.runs({ outcome: 'failed', limit: 1 })).toEqual([]);
});

it.each([
  ['has room', 2 ** 30, 'FILES_FAILED', 2],
  ['is on the same disk', 0, 'ARCHIVE_NO_SPACE', 1],
])(
  'answers a full disk of the state with retention only if the store is full too: it %s',
  async (_, freeBytes, code, left) => {
    const { sim, store, catalog, backUp } = await setUp();
    await backUp('shop');
    await backUp('shop');
    const all = [{ kind: 'store', name: '', measure: async () => ({ freeBytes, totalBytes: 2 ** 31 }) }];
    Object.assign(sim.ctx.deps, { disks: { all, engines: new Map(), isStateFull: () => false } });
    vi.spyOn(store, 'putManifest').mockRejectedValue(localDiskFullFault('/state', 'cannot write a record'));
    await expect(backUp('shop')).rejects.toMatchObject({ code });
    expect(await catalog.list()).toHaveLength(left);
  },
);

it('gives a lowered `keep` its grace period in a full store, also without a schedule', async () => {
  const { sim, store, catalog, backUp } = await setUp(5);
  const backUpIntoFullStore = (): Promise<string> => {
    vi.spyOn(store, 'putManifest').mockRejectedValueOnce(new Fault('ARCHIVE_NO_SPACE', 'full'));
    return backUp('shop');
  };
  await backUp('shop');
  await backUp('shop');
  sim.source.push({ ...declare('shop', 1), ...declare('wiki') });
  await sim.apply();
  // No room was made, so the service is not stopped for a second attempt.
  await expect(backUpIntoFullStore()).rejects.toMatchObject({ code: 'ARCHIVE_NO_SPACE' });
  expect(await catalog.list()).toHaveLength(2);
  await sim.clock.advance(8 * DAY_MS);
  await backUpIntoFullStore();
  expect(await catalog.list()).toHaveLength(2);
});

it('repeats the backup of a hook in a full store only after a commit, an hour or a backup by command', async () => {
  const { sim, store, backUp } = await setUp();
  vi.spyOn(store, 'freeBytes').mockResolvedValue(null);
  const putManifest = vi.spyOn(store, 'putManifest').mockRejectedValue(new Fault('ARCHIVE_NO_SPACE', 'full'));
  const runHook = () => sim.run(backup(sim.ctx, 'shop', { signal, trigger: 'hook' }));
  const countAttempts = async (): Promise<number> => {
    await expect(runHook()).rejects.toMatchObject({ code: 'ARCHIVE_NO_SPACE' });
    return putManifest.mock.calls.length;
  };
  expect(await countAttempts()).toBe(1);
  expect(await countAttempts()).toBe(1);
  sim.source.push(declare('wiki', 2));
  await sim.apply();
  expect(await countAttempts()).toBe(2);
  await sim.clock.advance(3600_000);
  expect(await countAttempts()).toBe(3);
  putManifest.mockRestore();
  await backUp('shop');
  await expect(runHook()).resolves.toHaveProperty('archive');
});

it('warns once prunes have failed or given way for two days, and until one frees the space', async () => {
  const { sim, snapshot, store, catalog, backUp } = await setUp();
  const prune = () => catalog.prune(snapshot, undefined, true);
  await backUp('shop');
  vi.spyOn(store, 'collect')
    .mockRejectedValueOnce(new Fault('REPOSITORY_LOCKED', 'locked'))
    .mockResolvedValueOnce({ blobs: 0, sizeBytes: 0, deferred: 'in use' });
  await expect(prune()).rejects.toMatchObject({ code: 'REPOSITORY_LOCKED' });
  expect(isFreeingDue(sim.deps)).toBe(false);
  await sim.clock.advance(DAY_MS);
  expect(isFreeingDue(sim.deps)).toBe(true);
  await prune();
  expect(getProtection(sim.deps, 'shop')?.state).toBe('ok');
  await sim.clock.advance(DAY_MS);
  expect(getProtection(sim.deps, 'shop')?.state).toBe('not-pruned');
  await prune();
  expect(getProtection(sim.deps, 'shop')?.state).toBe('ok');
  expect(isFreeingDue(sim.deps)).toBe(false);
});

it('warns at once, with the command that gives it up, if a damaged archive stops a prune', async () => {
  const { sim, snapshot, store, catalog, backUp } = await setUp();
  const archive = await backUp('shop');
  const cure = expect.stringContaining(`windlass backups remove ${archive.slice(0, 12)} --yes`);
  vi.spyOn(store, 'collect').mockRejectedValueOnce(new Fault('ARCHIVE_DAMAGED', 'lacks data', { data: { archive } }));
  await expect(catalog.prune(snapshot, undefined, true)).rejects.toMatchObject({ data: { cure } });
  expect(listUnfreedWarnings(sim.deps)).toMatchObject([{ help: cure }]);
  await catalog.removeArchive(snapshot, archive, true);
  expect(listUnfreedWarnings(sim.deps)).toEqual([]);
});
