// Decides which of a backup's database dumps need a proof, which is a trial replay into an empty server. It runs those
// proofs, and reports the dumps that could not be proven.
//
// A proof uses the same isolated server as an upgrade. Starting the database as a restore does would need a finished
// archive, the node's drill lease and the database's dependencies.

import type { DatabaseRecord, Manifest } from '../../core/archive/manifest.ts';
import type { PayloadRecord } from '../../core/archive/payload.ts';
import { describeLostTable } from '../../core/databases/extension-tables.ts';
import type { Database } from '../../core/databases/recipes.ts';
import { oneLine } from '../../core/escape-text.ts';
import { Fault, ignoreFault } from '../../core/fault.ts';
import { plural } from '../../core/plural.ts';
import {
  describeDumpProblem,
  hasFailed,
  isProven,
  listDumpProofs,
  readDumpProofs,
  recordDumpProblem,
  recordFailedReplay,
  recordReplay,
} from '../../state/dump-proofs.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { isLeaseLost } from '../../state/lease-scope.ts';
import type { DumpProblem, DumpProofs, ReplayedDump } from '../../state/records/dump-proof.ts';
import { requireArchivedFiles, requireArchiveTools } from '../archive/read-archive.ts';
import { getMainStore } from '../archive/store-presence.ts';
import type { OperationContext } from '../context.ts';
import { findLostTables } from '../databases/check-extensions.ts';
import { type LocatedServer, observeServer } from '../databases/find-server.ts';
import { removeAbandonedProofs } from '../databases/proof-containers.ts';
import { describeProofServer } from '../databases/proof-server.ts';
import { type ProofInput, proveDump, type Verdict } from '../databases/prove-dump.ts';
import type { Dependencies } from '../dependencies.ts';
import type { Resolved } from '../resolve/resolved.ts';
import { findResticRepository } from './restic-writer.ts';

const MAX_NAMED_TABLES = 20;

export interface TakenDump extends Pick<ProofInput, 'settings' | 'sizeBytes'> {
  readonly database: DatabaseRecord;
  readonly payload: PayloadRecord;
  readonly schema: string;
}

interface ProofsOptions {
  readonly signal: AbortSignal;
  readonly onStep?: ((line: string) => void) | undefined;
  readonly note?: ((line: string) => void) | undefined;
  /**
   * Set for a backup inside another operation. Its notes may be published, so they leave out the output of the
   * database's tools, which names tables.
   */
  readonly isNested: boolean;
  /** When the hook action that takes this backup times out. */
  readonly untilMs?: number | undefined;
}

interface PendingProof {
  readonly dump: ReplayedDump;
  run(): Promise<Verdict>;
}

type Outcome =
  | { readonly kind: 'replayed'; readonly dump: ReplayedDump }
  | (Pick<DumpProblem, 'reason'> & { readonly kind: 'files' | 'unproven'; readonly untried?: ReplayedDump });

/** The proofs of one attempt to write an archive. */
export class BackupProofs {
  readonly #ctx: OperationContext;
  readonly #resolved: Resolved;
  readonly #options: ProofsOptions;
  readonly #pending = new Map<string, PendingProof>();
  /** The outcome for each service. There is none for a dump that needs no replay because an earlier one has passed. */
  readonly #outcomes = new Map<string, Outcome>();

  constructor(ctx: OperationContext, resolved: Resolved, options: ProofsOptions) {
    this.#ctx = ctx;
    this.#resolved = resolved;
    this.#options = options;
  }

  #identify(service: string): { readonly stack: string; readonly service: string } {
    return { stack: this.#resolved.desired.stack, service };
  }

  /**
   * Returns when a replay must end, so that the hook's timeout leaves time to store the archive. After an earlier
   * failed replay, it also leaves time to read the server's files.
   */
  #getDeadline(proofs: DumpProofs): number | undefined {
    const { untilMs } = this.#options;
    const nowMs = this.#ctx.deps.clock.nowMs();
    return untilMs === undefined
      ? undefined
      : nowMs + Math.floor((untilMs - nowMs) * (hasFailed(proofs) ? 0.25 : 0.75));
  }

  /** Says why the replay of an earlier dump failed, unless a backup has taken the server's files since. */
  findFailure(service: string): string | null {
    const { problem } = readDumpProofs(this.#ctx.deps.state, this.#identify(service));
    return problem?.kind === 'failed' ? problem.reason : null;
  }

  /** Notes that the server's files take the place of a dump that has failed. */
  reject(service: string, reason: string): void {
    this.#outcomes.set(service, { kind: 'files', reason });
  }

  noteOutput(output: readonly string[]): void {
    const { note, isNested } = this.#options;
    if (!isNested) for (const line of output) note?.(`  ${this.#ctx.deps.redact(line)}`);
  }

  /** Returns why a dump would not bring back the tables of the server's extensions, or null. */
  async checkExtensions(live: LocatedServer, database: Database): Promise<string | null> {
    const proofs = readDumpProofs(this.#ctx.deps.state, this.#identify(database.service));
    const options = { ...this.#options, untilMs: this.#getDeadline(proofs) };
    const lost = await findLostTables({ ...live, database, resolved: this.#resolved }, options);
    if (lost.length === 0) return null;
    const extensions = [...new Set(lost.map(({ extension }) => extension))].sort().join(', ');
    const reason = `a dump would not bring back ${plural(lost.length, 'table')} of its extensions (${oneLine(extensions)})`;
    this.#options.note?.(`database ${database.service}: ${reason}`);
    this.noteOutput(lost.slice(0, MAX_NAMED_TABLES).map(describeLostTable).map(oneLine));
    this.reject(database.service, reason);
    return reason;
  }

  /**
   * Returns why the dump cannot be used, or null. Usually a dump passes, so its replay waits for `replayPending`. After
   * a failure it is replayed at once, because a second failure would otherwise stop the other services twice.
   */
  async admit(live: LocatedServer, taken: TakenDump): Promise<string | null> {
    const { service } = taken.database;
    const { signal } = this.#options;
    // A container that cannot be removed now stays recorded, and is no reason to fail this backup.
    await removeAbandonedProofs(live.ctx, signal).catch(ignoreFault);
    const container = await observeServer(live.server, signal);
    if (!container) throw new Fault('DUMP_FAILED', `cannot dump database ${service}: its container is gone`);
    const dump = { dump: taken.payload.blob.digest, schema: taken.schema, image: container.imageId };
    const proofs = readDumpProofs(this.#ctx.deps.state, this.#identify(service));
    if (isProven(proofs, dump)) return null;
    const described = { ...taken.database, server: live.server, container };
    const run = await describeProofServer(this.#resolved, described, signal).then(
      (container): PendingProof['run'] => {
        const input: ProofInput = {
          ...taken,
          container,
          readDump: (signal) => readDump(this.#ctx.deps, taken, signal),
        };
        return () => proveDump(live.ctx.unrouted, input, { ...this.#options, untilMs: this.#getDeadline(proofs) });
      },
      (error: unknown): PendingProof['run'] => {
        if (signal.aborted || !(error instanceof Fault) || isLeaseLost(error)) throw error;
        return async () => ({ kind: 'unproven', reason: error.message });
      },
    );
    if (!hasFailed(proofs)) {
      this.#pending.set(service, { dump, run });
      return null;
    }
    const verdict = await this.#replay(service, { dump, run });
    if (verdict.kind === 'replayed') return null;
    const reason = verdict.kind === 'failed' ? verdict.reason : `an earlier dump did not replay, and ${verdict.reason}`;
    this.reject(service, reason);
    return reason;
  }

  /**
   * Runs the postponed replays, which need nothing of the live stack. Returns false if one has failed, in which case
   * the backup must start over.
   */
  async replayPending(): Promise<boolean> {
    for (const [service, proof] of this.#pending) {
      const verdict = await this.#replay(service, proof);
      if (verdict.kind === 'failed') return false;
      if (verdict.kind === 'unproven') this.#outcomes.set(service, { ...verdict, untried: proof.dump });
    }
    return true;
  }

  async #replay(service: string, { dump, run }: PendingProof): Promise<Verdict> {
    const { state, clock, redact } = this.#ctx.deps;
    const { note, onStep = note } = this.#options;
    onStep?.(`replaying the dump of database ${service} in an isolated server`);
    const verdict = await run();
    if (verdict.kind === 'failed') {
      const reason = redact(verdict.reason);
      note?.(reason);
      this.noteOutput(verdict.output);
      recordFailedReplay(state, this.#identify(service), { dump: dump.dump, reason, atMs: clock.nowMs() });
    }
    if (verdict.kind === 'replayed') {
      onStep?.(`the dump of database ${service} can be restored`);
      this.#outcomes.set(service, { ...verdict, dump });
    }
    return verdict;
  }

  /** Call it once the archive is stored. Publishes each new problem, and returns a warning for each unproven dump. */
  conclude(declared: readonly Database[], { databases: dumped = [] }: Manifest): readonly string[] {
    const services = declared.map(({ service }) => service);
    const { deps } = this.#ctx;
    const { stack } = this.#resolved.desired;
    const warnings: string[] = [];
    for (const service of new Set([...services, ...listDumpProofs(deps.state, stack).keys()])) {
      const database = this.#identify(service);
      const proofs = readDumpProofs(deps.state, database);
      let outcome = this.#outcomes.get(service);
      if (outcome?.kind === 'replayed') recordReplay(deps.state, database, outcome.dump);
      if (outcome?.kind === 'unproven') warnings.push(describeDumpProblem(service, outcome));
      if (hasFailed(proofs) && services.includes(service) && outcome?.kind !== 'replayed') {
        // This backup did dump the database, so the recorded failure comes from a drill that ran meanwhile. It must
        // stay on record for the next backup.
        if (dumped.some((other) => other.service === service)) continue;
        outcome ??= { kind: 'files', reason: proofs.problem?.reason ?? '' };
      }
      if (!outcome || outcome.kind === 'replayed') {
        recordDumpProblem(deps.state, database, null);
        continue;
      }
      const problem = { kind: outcome.kind, reason: deps.redact(outcome.reason), sinceMs: deps.clock.nowMs() };
      if (!recordDumpProblem(deps.state, database, problem, outcome.untried)) continue;
      const reason = problem.kind === 'files' ? 'DumpReplaced' : 'DumpUnproven';
      const message = describeDumpProblem(service, problem);
      publishEvent(deps, { stack, level: 'warning', reason, message, revision: '' });
    }
    return warnings;
  }
}

/**
 * Reads the dump back from the store, as a restore would. A dump in restic is read from the repository directly,
 * because the store finds it only through the manifest, which is not written yet.
 */
function readDump(deps: Dependencies, { payload }: TakenDump, signal: AbortSignal): AsyncIterable<Uint8Array> {
  const { archives } = requireArchiveTools(deps);
  const { restic, blob } = payload;
  const [store, repository] = [getMainStore(archives), findResticRepository(archives)];
  const stored = restic && repository ? repository.read(restic, blob, signal) : store.readBlob(blob.digest, signal);
  return requireArchivedFiles(deps).decode(stored, payload);
}
