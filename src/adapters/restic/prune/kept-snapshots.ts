// Lets a prune run only if the repository has all that the kept archives need. A file that is away may return, and what
// only that file leads to would look unused. restic refuses by itself if data is missing, but not if a snapshot is.
import { Fault } from '../../../core/fault.ts';
import type { KeptSnapshot } from '../../../ports/blob-repository.ts';
import type { RepositoryFiles } from '../../../ports/trees.ts';
import { rebuildSnapshots } from '../health/rebuild-snapshots.ts';
import { toPackPath } from '../health/repository-health.ts';
import type { RunOnView } from '../health/set-aside-packs.ts';
import { listSizes } from '../health/stored-file.ts';
import type { NodeRepository } from '../in-store/node-repository.ts';
import type { RepositoryDriver } from '../repository-driver.ts';
import { RepositoryKey } from '../repository-key.ts';
import type { ResticSnapshot } from '../restic.ts';

export async function listLostSnapshots(
  listed: readonly ResticSnapshot[],
  kept: readonly KeptSnapshot[],
): Promise<readonly KeptSnapshot[]> {
  const ids = new Set(listed.flatMap(({ id, original }) => [id, original]));
  const lost: KeptSnapshot[] = [];
  for (const snapshot of kept)
    if (!ids.has(snapshot.location.snapshot) && !(await snapshot.isElsewhere())) lost.push(snapshot);
  return lost;
}

export function assertNoneLost({ url }: RepositoryDriver, lost: readonly KeptSnapshot[]): void {
  const archives = [...new Set(lost.map(({ archive }) => archive))];
  const [archive] = archives;
  if (archive === undefined) return;
  const others = archives.length > 1 ? ` and ${archives.length - 1} more` : '';
  const message = `the restic repository ${url} is not pruned while it lacks data of archive ${archive.slice(0, 12)}${others}`;
  throw new Fault('ARCHIVE_DAMAGED', message, { data: { archive, archives } });
}

/** Stops restic if its own listing leaves out one of the snapshots. */
export const requireSnapshots = (files: RepositoryFiles, snapshots: readonly ResticSnapshot[]): RepositoryFiles => ({
  ...files,
  async list(folder) {
    const listed = await files.list(folder);
    if (folder !== 'snapshots/') return listed;
    const names = new Set(listed.map(({ name }) => name));
    const lost = snapshots.find(({ id }) => !names.has(id));
    if (lost) throw new Fault('ARCHIVE_DAMAGED', `${files.url}snapshots/${lost.id} disappeared during the prune`);
    return listed;
  },
});

export const isInDoubt = async ({ health, records }: NodeRepository): Promise<boolean> =>
  (await health.isDamaged()) || (await records.read('flag', 'older-packs')) !== null;

/**
 * Repairs what needs no other store, and returns the repository's snapshots. Throws ARCHIVE_DAMAGED unless they are all
 * whole without the files that read wrong, which may then be deleted. The caller must be inside `holdAlone`.
 */
export async function assertWhole(
  repository: NodeRepository,
  kept: readonly KeptSnapshot[],
  run: RunOnView,
  isRepeat = false,
): Promise<readonly ResticSnapshot[]> {
  const { health, options, url } = repository;
  const { signal } = new AbortController();
  await health.retryStrayPacks(signal);
  await repository.mend(signal, run);
  const known = (await health.readRecord()).damaged;
  await rebuildSnapshots(repository, await listLostSnapshots(await repository.listSnapshots(), kept), signal);
  const snapshots = await repository.listSnapshots();
  const roots = snapshots.map(({ tree }) => tree);
  const broken = await health.selectBroken(await RepositoryKey.open(options.files), roots, signal);
  // Reading the index and the trees may have shown more damage, which a repair can perhaps get round.
  if (!isRepeat && (await health.readRecord()).damaged.length > known.length)
    return await assertWhole(repository, kept, run, true);
  await health.markBroken(broken);
  const lacking = kept.filter(({ location }) => broken.has(location.tree));
  assertNoneLost(repository, [...lacking, ...(await listLostSnapshots(snapshots, kept))]);
  const unnamed = snapshots.find(({ tree }) => broken.has(tree));
  if (unnamed)
    throw new Fault(
      'ARCHIVE_DAMAGED',
      `the restic repository ${url} is not pruned while it lacks data of a snapshot that no archive names; to give that snapshot up, delete its file snapshots/${unnamed.id}`,
    );
  await readBackNewPacks(repository);
  await health.discardDamaged('index/');
  // In the folder of `archives.restic`, an unreadable snapshot may be the operator's own.
  if (!repository.isExternal) await health.discardDamaged('snapshots/');
  return snapshots;
}

/** Reads the packs that may replace one that was set aside, because restic deletes the old pack without looking. */
async function readBackNewPacks({ health, records, options, url }: NodeRepository): Promise<void> {
  const record = await records.read('flag', 'older-packs');
  const older = new Set(record?.text.split('\n'));
  if (record)
    for (const id of (await listSizes(options.files, 'data/')).keys())
      if (!older.has(id)) await health.checkFile(toPackPath(id));
  const [damaged] = await health.listDamaged('data/');
  if (damaged)
    throw new Fault(
      'ARCHIVE_DAMAGED',
      `the restic repository ${url} is not pruned while ${damaged} is missing or damaged`,
    );
  await records.delete('flag', 'older-packs');
}
