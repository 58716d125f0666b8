// Tells which of the snapshots that a store's archives name can be restored from one restic repository.
import type { ResticLocation } from '../../../core/archive/payload.ts';
import { ignoreCodes } from '../../../core/fault.ts';
import { withCache } from '../cached-files.ts';
import type { NodeRepository } from '../in-store/node-repository.ts';

/** Returns whether each snapshot is whole, by its ID in the manifest. It leaves out those that the repository lacks. */
export async function judgeSnapshots(
  repository: NodeRepository,
  locations: readonly ResticLocation[],
  signal: AbortSignal,
): Promise<ReadonlyMap<string, boolean>> {
  const { health } = repository;
  const key = await health.openKey().catch(ignoreCodes('ARCHIVE_DAMAGED'));
  if (key === null) {
    // The loss of the whole repository explains any damage that restic has met.
    await repository.records.delete('flag', 'damaged');
    return new Map();
  }
  const lock = await repository.share(signal);
  try {
    // A check has just listed the packs to mend the repository, and that takes many requests over SFTP.
    await health.examine(key, signal, withCache(repository.options.files));
    const trees = new Map<string, string>();
    for (const { id, original, tree } of await repository.listSnapshots(signal))
      trees.set(id, tree).set(original, tree);
    const listed = locations.filter(({ snapshot, tree }) => trees.get(snapshot) === tree);
    const roots = listed.map(({ tree }) => tree);
    const broken = await health.selectBroken(key, roots, signal);
    await health.markBroken(broken);
    return new Map(listed.map(({ snapshot, tree }) => [snapshot, !broken.has(tree)]));
  } finally {
    lock.release();
  }
}
