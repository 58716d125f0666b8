// Removes old archives from a replica that has its own `keep` setting, on the controller's behalf. A failure is only a
// warning, and does not mark the replica as failing, because many off-site stores refuse deletions on purpose.

import { canonicalText } from '../../core/archive/canonical-json.ts';
import { asFault } from '../../core/fault.ts';
import { FLEET } from '../../core/state/stack-id.ts';
import { hasElapsed, isInFuture } from '../../core/status/stored-times.ts';
import type { ArchiveStoreEntry } from '../../ports/archive-store.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { toCopyId } from '../../state/store-memory.ts';
import type { Dependencies } from '../dependencies.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import { ArchiveCatalog } from './catalog.ts';
import { findUnfinishedRecovery, type RetainingReplica } from './replica-retention.ts';

/**
 * How often all stacks are pruned, even those without a new archive. By then a grace period may have ended, an archive
 * may no longer be in use, or a store that refused a deletion may allow it.
 */
const FULL_PRUNE_MS = 6 * 3600_000;

/** Prunes the stacks that got a new copy, and all stacks from time to time. `main` lists the main store. */
export async function pruneReplicaIfDue(
  deps: Dependencies,
  replica: RetainingReplica,
  snapshot: FleetSnapshot,
  main: readonly ArchiveStoreEntry[],
  note: (line: string) => void,
): Promise<void> {
  const { state, clock } = deps;
  const { name, keep } = replica;
  if (findUnfinishedRecovery(deps, snapshot.fleet) !== null) return;
  const atMs = clock.nowMs();
  const last = state.archive.replicaPrunes.get(name);
  const isCurrent =
    last !== null &&
    !hasElapsed(last.fullAtMs, FULL_PRUNE_MS, atMs) &&
    !isInFuture(last.atMs, atMs) &&
    canonicalText(last.keep) === canonicalText(keep);
  const isNewCopy = (id: string): boolean => {
    const copiedAtMs = state.archive.replicaCopies.get(toCopyId(name, id));
    return copiedAtMs !== null && copiedAtMs >= (last?.atMs ?? 0) && !isInFuture(copiedAtMs, atMs);
  };
  const stacks = new Set(main.flatMap((entry) => (entry.kind === 'archive' && isNewCopy(entry.id) ? entry.stack : [])));
  if (isCurrent && (last.failure || stacks.size === 0)) return;
  const record = { keep, atMs, fullAtMs: isCurrent ? last.fullAtMs : atMs };
  try {
    const only = isCurrent && stacks.size === 1 ? [...stacks][0] : undefined;
    const decisions = await new ArchiveCatalog(deps, name).prune(snapshot, only, true, { isScheduled: true });
    for (const { id, stack, isKept, why } of decisions)
      if (!isKept) note(`${name}: removed archive ${id.slice(0, 12)} of ${stack}: ${why.join(', ')}`);
    state.archive.replicaPrunes.put(name, record);
  } catch (error) {
    const fault = asFault(error, 'ARCHIVE_FAILED');
    if (fault.code === 'CANCELLED') return;
    const failure = { code: fault.code, message: deps.redact(fault.message) };
    const message = `cannot prune replica ${name}, which still gets new archives: ${failure.message}`;
    if (!last?.failure)
      publishEvent(deps, { stack: FLEET, level: 'warning', reason: 'ReplicaNotPruned', message, revision: '' });
    note(message);
    state.archive.replicaPrunes.put(name, { ...record, failure });
  }
}
