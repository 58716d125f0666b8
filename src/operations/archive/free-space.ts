// Frees the space of removed archives, and remembers where retention has not got its space back. The controller tries
// those stores again, and they become a warning after some days, or at once if a damaged archive is the cause.
import { asFault, Fault, ignoreCodes } from '../../core/fault.ts';
import { hasElapsed } from '../../core/status/stored-times.ts';
import type { ArchiveStore } from '../../ports/archive-store.ts';
import type { UnfreedSpace } from '../../state/records/backup.ts';
import type { Dependencies } from '../dependencies.ts';

const WARN_AFTER_MS = 2 * 86_400_000;
const MAX_NAMED = 10;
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
  const last = deps.state.archive.unfreedSpace.get(id);
  record(deps, id, last?.reason ?? 'a prune has not ended', last?.cure);
  try {
    record(deps, id, (await store.collect()).deferred ?? null);
  } catch (error) {
    const fault = asFault(error, 'ARCHIVE_FAILED');
    const cure = describeCure(fault, replica);
    record(deps, id, fault.message, cure);
    throw cure ? new Fault(fault.code, fault.message, { data: { ...fault.data, cure }, cause: error }) : error;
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
  const isDue = ({ sinceMs, cure }: UnfreedSpace): boolean =>
    cure !== undefined || clock.nowMs() - sinceMs >= WARN_AFTER_MS;
  return [undefined, ...(archives?.replicas ?? []).map(({ name }) => name)].flatMap((replica) => {
    const unfreed = state.archive.unfreedSpace.list(toId(replica)).find(isDue);
    if (!unfreed) return [];
    const [store, flags] = replica
      ? [`replica ${replica}`, `--store ${replica} --yes`]
      : ['the archive store', '--yes'];
    return {
      store,
      sinceMs: unfreed.sinceMs,
      message: `retention has not freed its space in ${store}: ${unfreed.reason}`,
      help: unfreed.cure ?? `fix the cause, then run \`windlass backups prune ${flags}\``,
    };
  });
}

/** Returns undefined unless the fault names a damaged archive. */
function describeCure({ code, data: { archive, archives, cure } }: Fault, replica?: string): string | undefined {
  if (code !== 'ARCHIVE_DAMAGED' || typeof archive !== 'string') return undefined;
  if (typeof cure === 'string') return cure;
  const ids = (Array.isArray(archives) ? archives : [archive]).slice(0, MAX_NAMED).map((id) => String(id).slice(0, 12));
  const command = `windlass backups remove ${ids.join(' ')}${replica ? ` --store ${replica}` : ''} --yes`;
  return `bring the files back, run \`windlass backups check\` and prune again, or give up what is damaged with \`${command}\``;
}

function record({ state, clock, redact }: Dependencies, id: string, reason: string | null, cure?: string): void {
  const { unfreedSpace } = state.archive;
  const [before, triedAtMs] = [unfreedSpace.get(id), clock.nowMs()];
  const sinceMs = Math.min(before?.sinceMs ?? triedAtMs, triedAtMs);
  try {
    if (reason !== null) unfreedSpace.put(id, { sinceMs, triedAtMs, reason: redact(reason), ...(cure && { cure }) });
    else if (before !== null) unfreedSpace.delete(id);
  } catch (error) {
    // The state may be on the full disk that this prune is about to free.
    ignoreCodes('FILES_FAILED')(error);
  }
}
