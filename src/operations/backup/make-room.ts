// Lets a backup that finds the archive store full apply retention, and try once more. Retention otherwise follows only
// a successful backup, so a full store would stay full.
import { raceAbort } from '../../core/async/race.ts';
import { getErrorMessage, ignoreCodes } from '../../core/fault.ts';
import { ArchiveCatalog } from '../archive/catalog.ts';
import type { OperationContext } from '../context.ts';
import { checkRevision } from '../source/check-revision.ts';
import { readCurrentFleet } from '../source/current-fleet.ts';
import type { BackupOptions } from './backup-options.ts';

/** `attempt` must hold nothing of the store once it has failed, because a prune needs the repository alone. */
export async function retryWithRoom<T>(
  ctx: OperationContext,
  stack: string,
  { signal, note }: BackupOptions,
  attempt: (isRepeat: boolean) => Promise<T>,
): Promise<T> {
  try {
    return await attempt(false);
  } catch (error) {
    ignoreCodes('ARCHIVE_NO_SPACE')(error);
  }
  note?.('the archive store is full; applying retention and trying again');
  // A prune that has failed in one repository may still have made room in another.
  await raceAbort(applyRetention(ctx, stack, note), signal).catch((error: unknown) => {
    if (signal.aborted) throw error;
    note?.(`warning: cannot apply retention: ${ctx.deps.redact(getErrorMessage(error))}`);
  });
  return await attempt(true);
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
  // A damaged manifest fails each prune at its end, when restic has already freed the space.
  for (const stack of new Set([ownStack, ...others]))
    for (const { id, why } of (await listExpired(stack, true).catch(ignoreCodes('ARCHIVE_DAMAGED'))) ?? [])
      note?.(`removed archive ${id.slice(0, 12)} of ${stack}: ${why.join(', ')}`);
}
