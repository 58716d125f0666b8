// Frees the space of removed archives in one repository. A snapshot is removed only if this controller has recorded it as
// its own, because a manifest that names it may be in a store that this controller cannot see.

import type { ResticLocation } from '../../../core/archive/payload.ts';
import { ignoreFault } from '../../../core/fault.ts';
import type { KeptSnapshot } from '../../../ports/blob-repository.ts';
import type { RepositoryDriver } from '../repository-driver.ts';
import { OWN_TAG, type ResticSnapshot } from '../restic.ts';
import { formatRunTag, formatStackTag, REBUILT_TAG } from '../snapshot-tags.ts';
import { freeUnusedData } from './free-unused-data.ts';
import { openPruneTarget } from './prune-target.ts';
import { LOW_SPACE_BYTES } from './reserve.ts';

/** A prune does not wait for a backup, which may take hours. The next prune does the work. */
const WAIT_MS = 3_000;
/** How long the data of an interrupted first backup is kept for the next attempt. */
const PROGRESS_KEPT_MS = 14 * 86_400_000;

export interface PruneInput {
  /** Lists the snapshots that the store's manifests name. */
  readonly listReferenced: () => Promise<readonly KeptSnapshot[]>;
  /** Whether a snapshot may belong in this repository. */
  readonly mayHold: (location: ResticLocation) => boolean;
  /** Returns the store's free space, or null if that is unknown. */
  readonly freeBytes: () => Promise<number | null>;
  /** Learns why some space is left for a later prune. */
  readonly onDeferred?: ((reason: string) => void) | undefined;
}

/** Returns how many snapshots it removed. Every step can be repeated after a crash. */
export async function pruneRepository(repository: RepositoryDriver, input: PruneInput): Promise<number> {
  const { records } = repository;
  const isOwed = (await records.list('unneeded')).length > 0 || (await records.read('flag', 'unpruned')) !== null;
  if (!isOwed && (await records.list('running')).length + (await records.list('finished')).length === 0) return 0;
  if (!(await repository.exists())) return 0;
  let count = 0;
  const isDone = await repository.holdAlone(WAIT_MS, undefined, async () => {
    count = await pruneAlone(repository, input);
  });
  if (!isDone && isOwed)
    input.onDeferred?.(`a backup, restore or copy is using the restic repository ${repository.url}`);
  return count;
}

async function pruneAlone(repository: RepositoryDriver, input: PruneInput): Promise<number> {
  const { records } = repository;
  // No backup or copy is running now, because each holds the shared lock until its manifest is stored. So a run that is
  // still recorded as `running` was interrupted.
  const [interrupted, finished] = [await records.list('running'), await records.list('finished')];
  const unneeded = new Set(await records.list('unneeded'));
  const removed = unneeded.union(new Set(await records.list('missed')));
  const referenced = await input.listReferenced();
  const needed = new Set(referenced.map(({ location }) => location.snapshot));
  const snapshots = await repository.listSnapshots();
  const isNeeded = ({ id, original }: ResticSnapshot): boolean => needed.has(id) || needed.has(original);
  const resumable = await listResumableRuns(repository, interrupted, snapshots.filter(isNeeded), input);
  const abandoned = interrupted.filter((run) => !resumable.has(run));
  const endedTags = new Set([...abandoned, ...finished].map(formatRunTag));
  // A snapshot that a manifest has named stays until that archive is removed, even if the manifest is lost.
  const archived = new Set<string>();
  for (const run of finished)
    for (const id of (await records.read('finished', run))?.text.split('\n') ?? []) archived.add(id);
  const isRemoved = ({ id, original }: ResticSnapshot): boolean => removed.has(id) || removed.has(original);
  const isLeftOver = ({ id, tags }: ResticSnapshot): boolean =>
    !archived.has(id) && tags.some((tag) => endedTags.has(tag));
  const obsolete = snapshots.filter((snapshot) => !isNeeded(snapshot) && (isRemoved(snapshot) || isLeftOver(snapshot)));
  // A removed archive leaves its data behind even if its snapshot was lost.
  const hasRemovals = unneeded.values().some((id) => !needed.has(id));
  if (hasRemovals || obsolete.length + abandoned.length > 0) await records.put('flag', 'unpruned');
  const ids = obsolete.map(({ id }) => id);
  const isShared = snapshots.some(({ tags }) => !tags.includes(OWN_TAG));
  const kept = referenced.filter(({ location }) => input.mayHold(location));
  const target = openPruneTarget(repository, { freeBytes: input.freeBytes, isShared, kept });
  // A snapshot file that returned after its data was pruned would otherwise stop all later prunes.
  const seen = new Set(
    snapshots.flatMap(({ id, original, tags }) => (tags.includes(REBUILT_TAG) ? [] : [id, original])),
  );
  for (const id of removed)
    if (needed.has(id)) await records.delete('missed', id);
    else if (unneeded.has(id) && !seen.has(id)) await records.put('missed', id);
  if (ids.length > 0) await target.forget(ids);
  for (const snapshot of unneeded) await records.delete('unneeded', snapshot);
  for (const run of [...abandoned, ...finished])
    for (const kind of ['indexed', 'running', 'finished'] as const) await records.delete(kind, run);
  await records.delete('flag', 'full');
  if (!(await records.read('flag', 'unpruned'))) return obsolete.length;
  // The prune waits while a first backup can be resumed, because restic would delete the packs that it has uploaded.
  const deferred =
    resumable.size > 0
      ? `the restic repository ${repository.url} keeps the progress of an interrupted first backup or copy`
      : await freeUnusedData(target).finally(() => target.finish().catch(ignoreFault));
  if (deferred === null) await records.delete('flag', 'unpruned');
  else input.onDeferred?.(deferred);
  return obsolete.length;
}

/** Selects the interrupted runs of stacks that have no archive in this repository yet. */
async function listResumableRuns(
  { records }: RepositoryDriver,
  runs: readonly string[],
  archived: readonly ResticSnapshot[],
  { freeBytes }: PruneInput,
): Promise<ReadonlySet<string>> {
  const tags = new Set(archived.flatMap((snapshot) => snapshot.tags));
  const resumable = new Set<string>();
  for (const run of runs) {
    const record = await records.read('running', run);
    // A record without a stack is of a run that cannot be resumed, or was left empty by a power cut.
    if (!record?.text || tags.has(formatStackTag(record.text))) continue;
    // The time counts from the first attempt, or a backup that fails every night would keep the space forever.
    if (Math.abs(Date.now() - record.atMs) > PROGRESS_KEPT_MS) return new Set();
    resumable.add(run);
  }
  if (resumable.size === 0) return resumable;
  // A store that is nearly full needs the space more than the next attempt needs the data.
  const assumedBytes = (await records.read('flag', 'full')) ? 0 : LOW_SPACE_BYTES;
  return ((await freeBytes()) ?? assumedBytes) < LOW_SPACE_BYTES ? new Set() : resumable;
}
