// Removes the replaced data, safety archive pins and records of past restores once they expire.
import { isWithin, listServiceMounts } from '../../core/state/bind-mounts.ts';
import type { Store } from '../../ports/store.ts';
import {
  deleteRetainedRecord,
  GENERATION_FOLDER,
  getGeneration,
  listRetainedData,
  NO_GENERATION,
} from '../../state/data-generations.ts';
import type { RetainedData } from '../../state/records/volume.ts';
import type { OperationContext } from '../context.ts';

/** How long the data that a restore replaced is kept. */
export const RESTORE_GRACE_MS = 7 * 24 * 60 * 60_000;

const SAFETY_PIN = /^safety archive of the restore (.+)$/;
export const safetyPin = (restore: string): string => `safety archive of the restore ${restore}`;

/** A safety archive stays pinned as long as the replaced data is kept. After that, normal retention applies. */
function releaseSafetyArchives(store: Store, nowMs: number): void {
  for (const [key, reason] of store.values('archive-pin/')) {
    const [, restore] = SAFETY_PIN.exec(String(reason)) ?? [];
    if (restore === undefined) continue;
    const record = store.value(`restore/${restore}`) as { readonly endedAtMs: number } | undefined;
    if (!record || (record.endedAtMs > 0 && record.endedAtMs + RESTORE_GRACE_MS <= nowMs)) store.deleteValue(key);
  }
}

/** How long the detailed result of a request is kept. Its receipt is kept forever. */
const RECORD_RETENTION_MS = 90 * 24 * 60 * 60_000;

/** Records are large because they contain plans. They expire unless they are unfinished or still have retained data. */
function deleteExpiredRecords(store: Store, nowMs: number): void {
  const needed = new Set(listRetainedData(store).map((retained) => retained.restore));
  for (const prefix of ['restore/', 'recover/', 'clone/', 'discards/'])
    for (const [key, value] of store.values(prefix)) {
      const { id, endedAtMs } = value as { readonly id: string; readonly endedAtMs: number };
      if (endedAtMs > 0 && endedAtMs + RECORD_RETENTION_MS <= nowMs && !needed.has(id)) store.deleteValue(key);
    }
}

/** Returns true unless it is certain that the stack no longer uses this data. */
function mayBeInUse({ deps: { store, settings } }: OperationContext, retained: RetainedData): boolean {
  const applied = store.applied(retained.stack);
  // Without applied state, only the operator can tell which copy of the data matters.
  if (applied === null) return true;
  const generation = getGeneration(store, retained.stack) ?? NO_GENERATION;
  if (retained.kind === 'volume') {
    if (Object.values(generation.volumes).includes(retained.name)) return true;
    return store.allApplied().some(({ desired }) => desired.volumes.some((volume) => volume.name === retained.name));
  }
  // A restore does not move a mount that the archive lacks, such as an excluded subfolder or a single file.
  const mounts = applied.desired.services.flatMap(listServiceMounts);
  if (mounts.some(({ source }) => source !== null && isWithin(source, retained.name))) return true;
  const path = retained.name.slice(`${settings.stateDir}/stacks/${retained.stack}/tree/`.length);
  if (Object.values(generation.folders).includes(path)) return true;
  return !GENERATION_FOLDER.test(path) && generation.folders[path] === undefined;
}

/** Removes unused data whose grace period has ended. Data that cannot be removed stays listed for a retry. */
export async function removeExpiredData(ctx: OperationContext, signal: AbortSignal): Promise<readonly string[]> {
  const { store, clock, payloads, files, engine: runtime } = ctx.deps;
  releaseSafetyArchives(store, clock.nowMs());
  deleteExpiredRecords(store, clock.nowMs());
  const expired = listRetainedData(store).filter((retained) => retained.untilMs <= clock.nowMs());
  if (expired.length === 0 || payloads === null) return [];
  const { containers } = (await ctx.observer.observe('known')).observed;
  const removed: string[] = [];
  const remove = async (retained: RetainedData): Promise<void> => {
    if (mayBeInUse(ctx, retained)) return;
    const users = containers.filter((container) =>
      container.mounts.some((mount) => mount.name === retained.name || isWithin(mount.source, retained.name)),
    );
    // Finished job containers are kept only for their logs, so they do not count as users.
    if (users.some((user) => !user.oneOff || user.state === 'running')) return;
    for (const user of users) await runtime.remove(user.id, signal);
    if (retained.kind === 'volume') await payloads.removeVolume(retained.name, signal);
    else await files.removeFolder(retained.name);
    store.deleteValue(`owned/${retained.name}`);
    deleteRetainedRecord(store, retained.name);
    removed.push(retained.name);
  };
  let failed: { readonly error: unknown } | null = null;
  for (const retained of expired)
    try {
      await remove(retained);
    } catch (error) {
      // Continue with the remaining items and report the first error at the end.
      failed ??= { error };
    }
  if (failed !== null) throw failed.error;
  return removed;
}
