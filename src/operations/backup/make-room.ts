// Lets a backup that finds the archive store full apply retention, and try once more. Retention otherwise follows only
// a successful backup, so a full store would stay full.
import { raceAbort } from '../../core/async/race.ts';
import { getErrorMessage, ignoreCodes, ignoreFault } from '../../core/fault.ts';
import { ArchiveCatalog } from '../archive/catalog.ts';
import { hasUnfreedSpace } from '../archive/free-space.ts';
import { requireArchiveTools } from '../archive/read-archive.ts';
import { getMainStore } from '../archive/store-presence.ts';
import type { OperationContext } from '../context.ts';
import { checkRevision } from '../source/check-revision.ts';
import { readCurrentFleet } from '../source/current-fleet.ts';
import type { BackupOptions } from './backup-options.ts';

/** The free space of a disk that is in use always varies a little. */
const MIN_GAIN_BYTES = 1024 * 1024;
const MEASURE_TIMEOUT_MS = 30_000;

/** Returns the main store's free space, or null if the store does not tell. */
export async function measureRoom(
  { deps: { archives } }: OperationContext,
  signal: AbortSignal,
): Promise<number | null> {
  if (!archives) return null;
  const limited = AbortSignal.any([signal, AbortSignal.timeout(MEASURE_TIMEOUT_MS)]);
  return await raceAbort(getMainStore(archives).freeBytes(), limited).catch((error: unknown) =>
    limited.aborted ? null : ignoreFault(error),
  );
}

export const hasGainedRoom = (beforeBytes: number | null, nowBytes: number | null): boolean =>
  beforeBytes !== null && nowBytes !== null && nowBytes - beforeBytes >= Math.max(MIN_GAIN_BYTES, beforeBytes / 100);

/**
 * An attempt that has stopped a service is repeated only if retention has made room. `attempt` must hold nothing of
 * the store once it has failed, because a prune needs the repository alone.
 */
export async function retryWithRoom<T>(
  ctx: OperationContext,
  stack: string,
  options: BackupOptions,
  attempt: (options: BackupOptions, isRepeat: boolean) => Promise<T>,
): Promise<T> {
  let hadDowntime = false;
  const onDowntime = (): void => {
    hadDowntime = true;
    options.onDowntime?.();
  };
  try {
    return await attempt({ ...options, onDowntime }, false);
  } catch (error) {
    ignoreCodes('ARCHIVE_NO_SPACE')(error);
    options.note?.('the archive store is full; applying retention');
    if (!(await makeRoom(ctx, stack, options)) && hadDowntime) throw error;
  }
  options.note?.('trying again');
  return await attempt(options, true);
}

/** Returns whether the space of removed archives was freed. That of the failed attempt alone is no gain. */
async function makeRoom(ctx: OperationContext, stack: string, { signal, note }: BackupOptions): Promise<boolean> {
  const store = getMainStore(requireArchiveTools(ctx.deps).archives);
  const beforeBytes = await measureRoom(ctx, signal);
  const hadUnfreedSpace = hasUnfreedSpace(ctx.deps);
  const countArchives = async (): Promise<number> =>
    (await raceAbort(store.list(), signal).catch(ignoreFault))?.length ?? Number.NaN;
  const countBefore = await countArchives();
  await raceAbort(applyRetention(ctx, stack, note), signal).catch((error: unknown) => {
    if (signal.aborted) throw error;
    note?.(`warning: cannot apply retention: ${ctx.deps.redact(getErrorMessage(error))}`);
  });
  // A prune that fails does not say what it has removed.
  const hasRemoved = (await countArchives()) < countBefore;
  if (!hasUnfreedSpace(ctx.deps)) return hasRemoved || hadUnfreedSpace;
  // A prune that has failed in one repository may still have made room in another.
  return hasRemoved && hasGainedRoom(beforeBytes, await measureRoom(ctx, signal));
}

/** Nobody has confirmed this prune, so it has the safeguards of a scheduled one, and spares other unscheduled stacks. */
async function applyRetention(ctx: OperationContext, ownStack: string, note: BackupOptions['note']): Promise<void> {
  const snapshot = await readCurrentFleet(ctx);
  if (snapshot === null) return;
  const rejection = await checkRevision(ctx, snapshot.revision.commit);
  if (rejection) throw rejection;
  const catalog = new ArchiveCatalog(ctx.deps);
  const listExpired = async (stack: string | undefined, remove: boolean) =>
    (await catalog.prune(snapshot, stack, remove, { isScheduled: true })).filter(({ isKept }) => !isKept);
  const isScheduled = (stack: string): boolean => ctx.deps.state.stack.backupSchedules.get(stack) !== null;
  const others = (await listExpired(undefined, false)).map(({ stack }) => stack).filter(isScheduled);
  // Damage in one repository fails each prune at its end, when the other repositories have freed their space.
  for (const stack of new Set([ownStack, ...others]))
    for (const { id, why } of (await listExpired(stack, true).catch(ignoreCodes('ARCHIVE_DAMAGED'))) ?? [])
      note?.(`removed archive ${id.slice(0, 12)} of ${stack}: ${why.join(', ')}`);
}
