// Copies archives to the replicas in the background, and prunes those that have their own `keep`. Each replica has its
// own backoff and never delays or fails a backup.
import { asFault, ignoreFault } from '../../core/fault.ts';
import { isBackingOff } from '../../core/status/backoff.ts';
import type { EventReason } from '../../core/status/event.ts';
import type { Log } from '../../core/status/log-entry.ts';
import { hasElapsed } from '../../core/status/stored-times.ts';
import { freeSpace } from '../../operations/archive/free-space.ts';
import { pruneReplicaIfDue } from '../../operations/archive/prune-replica.ts';
import { hasOwnRetention, type RetainingReplica } from '../../operations/archive/replica-retention.ts';
import { canRepairMainStore, isReplicaBehind, listReplicaStatuses } from '../../operations/archive/replica-status.ts';
import { replicateAndRecord } from '../../operations/archive/replicate.ts';
import { probeStore } from '../../operations/archive/store-presence.ts';
import type { Dependencies } from '../../operations/dependencies.ts';
import type { FleetSnapshot } from '../../operations/source/fleet-reader.ts';
import type { ArchiveBackend, Replica } from '../../ports/archive-backend.ts';
import type { ArchiveStoreEntry } from '../../ports/archive-store.ts';
import { hasSeveralDisks } from '../../state/store-places.ts';
import type { Failure } from '../pass-failures.ts';
import type { DueRun, DueWork } from './due-loop.ts';

/** How often the controller checks whether a replica lacks an archive. */
const REPLICA_CHECK_MS = 30_000;
/** How often each replica's actual contents are listed, even if the stored status says that it is complete. */
const FULL_CHECK_MS = 6 * 3600_000;
/** How long a listing of a remote main store is reused. Only another host can change that store unnoticed. */
const LISTING_VALID_MS = FULL_CHECK_MS;
const PRUNABLE_FAILURES: readonly string[] = ['ARCHIVE_NO_SPACE', 'ARCHIVE_FAILED'];

export interface ReplicationOptions {
  readonly deps: Dependencies;
  readonly emit: (level: 'info' | 'error', reason: EventReason, message: string) => void;
  readonly log: Log;
  readonly reportFailure: (failure: Failure) => void;
  readonly signal: AbortSignal;
  /** Nothing is pruned without an accepted commit, which tells which stacks are declared and what requests need. */
  readonly revision?: { readonly snapshot: FleetSnapshot | null };
}

export class Replication implements DueWork {
  readonly listMs = REPLICA_CHECK_MS;
  readonly #options: ReplicationOptions;
  #listing: { readonly mark: string; readonly atMs: number; readonly entries: readonly ArchiveStoreEntry[] } | null =
    null;

  constructor(options: ReplicationOptions) {
    this.#options = options;
  }

  /** Each replica has its own lane, because an upload under a rate limit can take days and must not delay the others. */
  async listDue(): Promise<readonly DueRun[]> {
    return (this.#options.deps.archives?.replicas ?? []).map(({ name }) => ({
      id: `replicating to ${name}`,
      lane: `replica ${name}`,
      mayStart: () => true,
      run: () => this.runDue(name),
    }));
  }

  /** Replicates to each replica that is due, or only to the named one. Never throws. */
  async runDue(only?: string): Promise<void> {
    const { deps, signal } = this.#options;
    const replicas = (deps.archives?.replicas ?? []).filter(({ name }) => only === undefined || name === only);
    if (!deps.archives || replicas.length === 0 || signal.aborted) return;
    try {
      const listed = await this.#listMainStore(deps.archives);
      // If another disk answers, its own records take effect, and show what it lacks.
      for (const { name, store } of replicas)
        if (hasSeveralDisks(deps.state, name)) await probeStore(store).catch(ignoreFault);
      const nowMs = deps.clock.nowMs();
      for (const status of listReplicaStatuses(deps)) {
        const replica = replicas.find((candidate) => candidate.name === status.name);
        const isDue =
          status.failing === null
            ? isReplicaBehind(deps.state, status, listed) ||
              canRepairMainStore(deps.state, status, listed) ||
              hasElapsed(status.lastMs ?? 0, FULL_CHECK_MS, nowMs)
            : !isBackingOff(status.failing.nextMs, nowMs);
        if (replica && isDue && !signal.aborted) await this.#replicate(replica);
        if (hasOwnRetention(replica) && !signal.aborted) await this.#prune(replica, listed);
      }
    } catch (error) {
      if (!signal.aborted)
        this.#options.reportFailure({
          message: `replicas: ${deps.redact(asFault(error, 'ARCHIVE_FAILED').message)}; will retry`,
        });
    }
  }

  /**
   * A provider may charge for each request. Every process on this host records in the state which archives it has
   * added, so a remote store is listed again when that record changes.
   */
  async #listMainStore({ store, isRemote }: ArchiveBackend): Promise<readonly ArchiveStoreEntry[]> {
    const { state, clock } = this.#options.deps;
    if (!isRemote) return await store.list();
    const mark = state.archive.storeArchives.list().join(' ');
    const atMs = clock.nowMs();
    const last = this.#listing;
    if (last?.mark === mark && !hasElapsed(last.atMs, LISTING_VALID_MS, atMs)) return last.entries;
    const entries = await store.list();
    this.#listing = { mark, atMs, entries };
    return entries;
  }

  async #prune(replica: RetainingReplica, listed: readonly ArchiveStoreEntry[]): Promise<void> {
    const { deps, log, revision } = this.#options;
    const failure = deps.state.archive.replicaFailures.get(replica.name);
    // An unusable replica is skipped, because its failure is reported already. A replica that is full, or that lacks a
    // single archive, is still pruned.
    if (!revision?.snapshot || (failure && !PRUNABLE_FAILURES.includes(failure.code))) return;
    await pruneReplicaIfDue(deps, replica, revision.snapshot, listed, (message) => log({ level: 'info', message }));
  }

  async #replicate(replica: Replica): Promise<void> {
    const { deps, emit, log, signal } = this.#options;
    const {
      done,
      fault,
      shouldReport: isNews,
    } = await replicateAndRecord(deps, replica, { signal, note: (message) => log({ level: 'info', message }) });
    // The listing may name an archive that has been removed or repaired, and would then keep the replica due.
    this.#listing = null;
    if (fault === null) {
      const count = done?.archives.length ?? 0;
      const message = `replica ${replica.name} is up to date${count > 0 ? `; archives copied: ${count}` : ''}`;
      if (isNews) emit('info', 'Replicated', message);
      else if (count > 0) log({ level: 'info', message });
      return;
    }
    if (signal.aborted || fault.code === 'CANCELLED') return;
    const message = `replica ${replica.name}: ${deps.redact(fault.message)}`;
    if (isNews) emit('error', 'ReplicationFailed', message);
    else this.#options.reportFailure({ reason: 'ReplicationFailed', message });
    if (fault.code === 'ARCHIVE_NO_SPACE') await this.#makeRoom(replica);
  }

  /** Frees what the failed copy has sent, and makes a prune of all stacks due unless the replica refuses deletions. */
  async #makeRoom({ name, store }: Replica): Promise<void> {
    const { deps } = this.#options;
    const { replicaPrunes } = deps.state.archive;
    if (!replicaPrunes.get(name)?.failure) replicaPrunes.delete(name);
    await freeSpace(deps, store, name).catch(ignoreFault);
  }
}
