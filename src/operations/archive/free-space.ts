// Frees the space of removed archives, and remembers where retention has not got its space back. The controller tries
// those stores again, and they become a warning after some days.
import { asFault, ignoreCodes } from '../../core/fault.ts';
import { hasElapsed } from '../../core/status/stored-times.ts';
import type { ArchiveStore } from '../../ports/archive-store.ts';
import type { UnfreedSpace } from '../../state/records/backup.ts';
import type { Dependencies } from '../dependencies.ts';

const WARN_AFTER_MS = 2 * 86_400_000;
const MIN_RETRY_MS = 60_000;
const MAX_RETRY_MS = 12 * 3600_000;

export interface UnfreedWarning {
  /** Such as "the archive store" or "replica nas". */
  readonly store: string;
  readonly sinceMs: number;
  readonly message: string;
  readonly help: string;
}

const toId = (replica = '', stack = ''): string => `${replica}/${stack}`;

/** `replica` names the store, unless it is the main one. */
export async function freeSpace(deps: Dependencies, store: ArchiveStore, replica?: string): Promise<void> {
  const id = toId(replica);
  // The attempt is recorded first, so that the controller finishes a prune that was killed.
  record(deps, id, deps.state.archive.unfreedSpace.get(id)?.reason ?? 'a prune has not ended');
  try {
    record(deps, id, (await store.collect()).deferred ?? null);
  } catch (error) {
    record(deps, id, asFault(error, 'ARCHIVE_FAILED').message);
    throw error;
  }
}

/** Whether the last prune of the main store has left space to free. */
export const hasUnfreedSpace = ({ state }: Dependencies): boolean => state.archive.unfreedSpace.get(toId()) !== null;

/** Records why the stack's old archives could not be removed from the main store. */
export function recordRetentionFailure(deps: Dependencies, stack: string, reason: string): void {
  // A failure to free the space has its own record, which the controller's next attempt can end.
  if (deps.state.archive.unfreedSpace.get(toId()) === null) record(deps, toId(undefined, stack), reason);
}

/** Without `stack`, this applies to all stacks. */
export function clearRetentionFailures(deps: Dependencies, stack: string | undefined): void {
  const ids = stack === undefined ? deps.state.archive.unfreedSpace.entries(toId()).keys() : [toId(undefined, stack)];
  for (const id of ids) if (id !== toId()) record(deps, id, null);
}

/** The pause between attempts doubles, because each may read all manifests of a remote store. */
export function isFreeingDue({ state, clock }: Dependencies, replica?: string): boolean {
  const unfreed = state.archive.unfreedSpace.get(toId(replica));
  if (unfreed === null) return false;
  const pauseMs = Math.min(MAX_RETRY_MS, Math.max(MIN_RETRY_MS, unfreed.triedAtMs - unfreed.sinceMs));
  return hasElapsed(unfreed.triedAtMs, pauseMs, clock.nowMs());
}

/** Returns at most one warning for each store. It reads only the state. */
export function listUnfreedWarnings({ state, clock, archives }: Dependencies): readonly UnfreedWarning[] {
  const isOld = ({ sinceMs }: UnfreedSpace): boolean => clock.nowMs() - sinceMs >= WARN_AFTER_MS;
  return [undefined, ...(archives?.replicas ?? []).map(({ name }) => name)].flatMap((replica) => {
    const unfreed = state.archive.unfreedSpace.list(toId(replica)).find(isOld);
    if (!unfreed) return [];
    const [store, flags] = replica
      ? [`replica ${replica}`, `--store ${replica} --yes`]
      : ['the archive store', '--yes'];
    return {
      store,
      sinceMs: unfreed.sinceMs,
      message: `retention has not freed its space in ${store}: ${unfreed.reason}`,
      help: `fix the cause, then run \`windlass backups prune ${flags}\``,
    };
  });
}

function record({ state, clock, redact }: Dependencies, id: string, reason: string | null): void {
  const { unfreedSpace } = state.archive;
  const [before, triedAtMs] = [unfreedSpace.get(id), clock.nowMs()];
  const sinceMs = Math.min(before?.sinceMs ?? triedAtMs, triedAtMs);
  try {
    if (reason !== null) unfreedSpace.put(id, { sinceMs, triedAtMs, reason: redact(reason) });
    else if (before !== null) unfreedSpace.delete(id);
  } catch (error) {
    // The state may be on the full disk that this prune is about to free.
    ignoreCodes('FILES_FAILED')(error);
  }
}
