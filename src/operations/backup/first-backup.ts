// Decides when a stack that has data and a schedule, but no archive, is backed up ahead of that schedule.

import { ignoreFault } from '../../core/fault.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { DISRUPTIVE_BACKOFF, isBackingOff } from '../../core/status/backoff.ts';
import { checkDeployWindows, selectWindows } from '../../core/status/deploy-window.ts';
import { isInFuture } from '../../core/status/stored-times.ts';
import type { ArchiveStore } from '../../ports/archive-store.ts';
import { requireArchiveTools } from '../archive/read-archive.ts';
import { getMainStore } from '../archive/store-presence.ts';
import type { Dependencies } from '../dependencies.ts';
import { selectActiveHold } from '../guards/active-holds.ts';

/**
 * The default of `firstBackupAfter`. A backup may stop services, and a database or an installer that is stopped during its
 * first start may not recover.
 */
const SETTLE_MS = 5 * 60_000;
/** Each attempt may stop services at a time that nobody chose, so further ones are left to the schedule. */
const MAX_ATTEMPTS = 3;

/** Reads only the stored state. Ask `findReasonToSkip` before the backup starts. */
export const isFirstBackupDue = (deps: Dependencies, stack: LoadedStack): boolean =>
  (findFirstBackupMs(deps, stack) ?? Infinity) <= deps.clock.nowMs();

/** Returns from when the first backup is due, or null if it is left to the schedule as things stand. */
export function findFirstBackupMs(deps: Dependencies, stack: LoadedStack): number | null {
  const { state, store, clock, settings } = deps;
  const { name } = stack;
  if (state.stack.firstBackups.get(name) !== 'wanted' || state.stack.lastBackups.get(name) !== null) return null;
  const schedule = state.stack.backupSchedules.get(name);
  const applied = store.applied(name);
  if (!schedule || !applied || !state.stack.backupNeeds.get(name)?.hasData) return null;
  const nowMs = clock.nowMs();
  const deployedAtMs = isInFuture(applied.atMs, nowMs) ? 0 : applied.atMs;
  const settledMs = Math.max(schedule.sinceMs, deployedAtMs) + (stack.firstBackupAfterMs ?? SETTLE_MS);
  const failing = state.stack.backupFailures.get(name);
  if (failing && failing.failures >= MAX_ATTEMPTS) return null;
  const retryMs = failing && isBackingOff(failing.nextMs, nowMs, DISRUPTIVE_BACKOFF) ? failing.nextMs : 0;
  // The data that a restore is about to replace must not become the stack's latest archive.
  if (state.request.awaitedStacks.list().some((targets) => targets.includes(name))) return null;
  if (selectActiveHold(stack, store.holds(name), nowMs)?.kind === 'suspended') return null;
  const dueMs = Math.max(settledMs, retryMs);
  const window = checkDeployWindows(selectWindows(stack.windows, settings.windows), Math.max(dueMs, nowMs));
  return window.open ? dueMs : window.nextOpenMs;
}

export const skipFirstBackup = ({ state }: Dependencies, stack: string): void =>
  state.stack.firstBackups.put(stack, 'skipped');

/**
 * Says why the stack must not be backed up ahead of its schedule, or returns null. After the loss of the state or the
 * host, a stack may run empty while its real data is in archives that the state does not know. A new archive would then
 * become `latest`, and count against `keep`. Throws if the main store cannot be listed.
 */
export async function findReasonToSkip(deps: Dependencies, stack: string): Promise<string | null> {
  const { archives } = requireArchiveTools(deps);
  const hasArchive = async (store: ArchiveStore): Promise<boolean> =>
    (await store.list()).some(
      (entry) => entry.kind === 'archive' && entry.stack === stack && entry.purpose === 'backup',
    );
  if (await hasArchive(getMainStore(archives))) return 'the archive store already has archives of the stack';
  for (const { name, store } of archives.replicas ?? []) {
    const isFound = await hasArchive(store).catch(ignoreFault);
    if (isFound === null) return `replica ${name} cannot be read, and may have archives of the stack`;
    if (isFound) return `replica ${name} already has archives of the stack`;
  }
  return null;
}
