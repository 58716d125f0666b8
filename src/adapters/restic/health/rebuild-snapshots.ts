// Writes lost snapshot files again. Such a file only names a tree, whose ID the archive's manifest has too.
import { sha256Hex } from '../../../core/archive/canonical-json.ts';
import { STREAM_FILE } from '../../../core/archive/payload.ts';
import type { SnapshotReference } from '../../../ports/blob-repository.ts';
import { TREE_ROOT } from '../../../ports/trees.ts';
import type { NodeRepository } from '../in-store/node-repository.ts';
import { RepositoryKey } from '../repository-key.ts';
import { OWN_TAG } from '../restic.ts';
import { formatStackTag, REBUILT_TAG } from '../snapshot-tags.ts';
import { writeAndReadBack } from './stored-file.ts';

/** Rebuilds the snapshots whose data the repository has, and returns them. The caller holds the repository's lock. */
export async function rebuildSnapshots(
  { health, options: { files }, isExternal }: NodeRepository,
  lost: readonly SnapshotReference[],
  signal: AbortSignal,
): Promise<readonly SnapshotReference[]> {
  // A tar of `archives.restic` is looked up only by the ID of its first snapshot.
  const wanted = lost.filter(({ location }) => !isExternal || location.node !== undefined);
  if (wanted.length === 0) return [];
  const key = await RepositoryKey.open(files);
  const roots = wanted.map(({ location }) => location.tree);
  const broken = await health.selectBroken(key, roots, signal);
  const whole = wanted.filter(({ location }) => !broken.has(location.tree));
  for (const { location, payload, stack, madeAtMs } of whole) {
    const bytes = key.seal({
      time: new Date(madeAtMs).toISOString(),
      tree: location.tree,
      paths: [payload.format === 'restic' ? TREE_ROOT : `/${STREAM_FILE}`],
      hostname: OWN_TAG,
      tags: [OWN_TAG, REBUILT_TAG, formatStackTag(stack)],
      original: location.snapshot,
    });
    await writeAndReadBack(files, `snapshots/${sha256Hex(bytes)}`, bytes);
    await health.markUnreported([`snapshots/${location.snapshot}`]);
  }
  return whole;
}
