// Lets a backup that finds the archive store full apply retention, and try once more. Retention otherwise follows only
// a successful backup, so a full store would stay full. If that fails, automatic backups wait for room. The
// backup of a deploy also waits after other failures, so that the deploy's retries do not keep stopping services.
import { raceAbort } from '../../core/async/race.ts';
import { judgeDisk } from '../../core/disk-space.ts';
import { Fault, getErrorMessage, ignoreCodes, ignoreFault } from '../../core/fault.ts';
import { LOCAL_NODE } from '../../core/state/placement.ts';
import { backoffMs, DISRUPTIVE_BACKOFF, isBackingOff } from '../../core/status/backoff.ts';
import { isLeaseLost } from '../../state/lease-scope.ts';
import { describeUndoneSpace } from '../../state/undone-writes.ts';
import { ArchiveCatalog } from '../archive/catalog.ts';
import { freeSpace, hasUnfreedSpace } from '../archive/free-space.ts';
import { requireArchiveTools } from '../archive/read-archive.ts';
import { getMainStore } from '../archive/store-presence.ts';
import type { OperationContext } from '../context.ts';
import { withRemarks } from '../hooks/end-open-phases.ts';
import { checkRevision } from '../source/check-revision.ts';
import { readCurrentFleet } from '../source/current-fleet.ts';
import type { BackupOptions } from './backup-options.ts';
import { findScheduledMs } from './backup-schedule.ts';

/** The free space of a disk that is in use always varies a little. */
const MIN_GAIN_BYTES = 1024 * 1024;
const MEASURE_TIMEOUT_MS = 30_000;
const MAX_HOOK_WAIT_MS = 3600_000;
const PROMPT_RETRIES = 2;

/** Returns the main store's free space, or null if the store does not tell. */
async function measureRoom({ deps: { archives } }: OperationContext, signal: AbortSignal): Promise<number | null> {
  if (!archives) return null;
  const limited = AbortSignal.any([signal, AbortSignal.timeout(MEASURE_TIMEOUT_MS)]);
  return await raceAbort(getMainStore(archives).freeBytes(), limited).catch((error: unknown) =>
    limited.aborted ? null : ignoreFault(error),
  );
}

const hasGainedRoom = (beforeBytes: number | null, nowBytes: number | null): boolean =>
  beforeBytes !== null && nowBytes !== null && nowBytes - beforeBytes >= Math.max(MIN_GAIN_BYTES, beforeBytes / 100);

const findCommit = async (ctx: OperationContext): Promise<string | null> =>
  (await readCurrentFleet(ctx).catch(ignoreFault))?.revision.commit ?? null;

/**
 * Whether an automatic backup must not stop the stack again, because the full store has gained no room. Every wait
 * ends by itself, since the data may shrink and some stores do not tell their free space.
 */
export async function isWaitingForRoom(
  ctx: OperationContext,
  stack: string,
  { trigger, signal }: BackupOptions,
): Promise<boolean> {
  if (trigger !== 'schedule' && trigger !== 'hook') return false;
  const last = ctx.deps.state.stack.futileStops.get(stack);
  if (last === null || last.failure) return false;
  const nowMs = ctx.deps.clock.nowMs();
  const untilMs = trigger === 'hook' ? last.atMs + MAX_HOOK_WAIT_MS : findScheduledMs(ctx.deps, stack, last.atMs);
  if (nowMs < last.atMs || nowMs >= untilMs) return false;
  // A new commit may be a fix, whose deploy must not wait.
  if (trigger === 'hook' && (await findCommit(ctx)) !== last.commit) return false;
  return !hasGainedRoom(last.freeBytes, await measureRoom(ctx, signal));
}

/** Throws while a deploy's backup must wait after its failures. A new commit may be a fix, and never waits. */
async function assertRetryIsDue(ctx: OperationContext, stack: string): Promise<void> {
  const last = ctx.deps.state.stack.futileStops.get(stack);
  if (!last?.failure || last.failure.count <= PROMPT_RETRIES || (await findCommit(ctx)) !== last.commit) return;
  const { count, message } = last.failure;
  const retryAtMs = last.atMs + backoffMs(count - PROMPT_RETRIES, 0.5, DISRUPTIVE_BACKOFF);
  if (isBackingOff(retryAtMs, ctx.deps.clock.nowMs(), DISRUPTIVE_BACKOFF))
    throw new Fault(
      'ARCHIVE_FAILED',
      `${message}; after ${count} failed backups, the services are not stopped again yet; run \`windlass backup ${stack}\` to try now`,
    );
}

/** Runs a whole backup unless it must wait, and records a stop that a failure has made futile. */
export async function avoidFutileStops<T>(
  ctx: OperationContext,
  stack: string,
  options: BackupOptions,
  backUp: (options: BackupOptions) => Promise<T>,
): Promise<T> {
  const { archives, state } = ctx.deps;
  if (await isWaitingForRoom(ctx, stack, options))
    throw new Fault(
      'ARCHIVE_NO_SPACE',
      `the last backup of ${stack} found the archive store full, so its services are not stopped again yet; make room, then run \`windlass backup ${stack}\``,
    );
  if (options.trigger === 'hook') await assertRetryIsDue(ctx, stack);
  let hadDowntime = false;
  const onDowntime = (): void => {
    hadDowntime = true;
    options.onDowntime?.();
  };
  try {
    const result = await backUp({ ...options, onDowntime });
    if (state.stack.futileStops.get(stack) !== null) state.stack.futileStops.delete(stack);
    return result;
  } catch (error) {
    if (!(error instanceof Fault) || error.code === 'CANCELLED' || isLeaseLost(error)) throw error;
    const isFull = error.code === 'ARCHIVE_NO_SPACE';
    // restic keeps what a failed backup has uploaded, which would leave the disk full for the stacks too.
    if (isFull && archives)
      await raceAbort(freeSpace(ctx.deps, getMainStore(archives)), options.signal).catch(() => {});
    // The state may be on the full disk too.
    if (hadDowntime && (isFull || options.trigger === 'hook'))
      await recordFutileStop(ctx, stack, error, options.signal).catch(ignoreCodes('FILES_FAILED'));
    throw withRemarks(error, isFull && archives?.directory ? describeUndoneSpace(state, LOCAL_NODE) : []);
  }
}

async function recordFutileStop(
  ctx: OperationContext,
  stack: string,
  fault: Fault,
  signal: AbortSignal,
): Promise<void> {
  const { futileStops } = ctx.deps.state.stack;
  const stop = { atMs: ctx.deps.clock.nowMs(), commit: await findCommit(ctx) };
  if (fault.code === 'ARCHIVE_NO_SPACE')
    return futileStops.put(stack, { ...stop, freeBytes: await measureRoom(ctx, signal) });
  const last = futileStops.get(stack);
  const count = last?.failure && last.commit === stop.commit ? last.failure.count + 1 : 1;
  futileStops.put(stack, { ...stop, freeBytes: null, failure: { count, message: ctx.deps.redact(fault.message) } });
}

/** A full disk outside the store, such as that of the state, is a full store only if the store has no room either. */
async function rethrowFullDisk(ctx: OperationContext, error: unknown, signal: AbortSignal): Promise<never> {
  if (!(error instanceof Fault) || error.code !== 'FILES_FAILED' || error.data['reason'] !== 'disk-full') throw error;
  const disks = (ctx.deps.disks?.all ?? []).filter(({ kind }) => kind === 'store' || kind === 'restic');
  const limited = AbortSignal.any([signal, AbortSignal.timeout(MEASURE_TIMEOUT_MS)]);
  const spaces = await Promise.all(disks.map((disk) => raceAbort(disk.measure(), limited).catch(() => null)));
  if (!spaces.some((space) => space && judgeDisk(space) === 'full')) throw error;
  throw new Fault('ARCHIVE_NO_SPACE', error.message, { cause: error });
}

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
  const rethrow = (error: unknown): Promise<never> => rethrowFullDisk(ctx, error, options.signal);
  try {
    return await attempt({ ...options, onDowntime }, false).catch(rethrow);
  } catch (error) {
    ignoreCodes('ARCHIVE_NO_SPACE')(error);
    options.note?.('the archive store is full; applying retention');
    if (!(await makeRoom(ctx, stack, options)) && hadDowntime) throw error;
  }
  options.note?.('trying again');
  return await attempt(options, true).catch(rethrow);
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
