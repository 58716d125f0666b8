// Reads the data of a backup with as little downtime as possible. Data that can be copied while the services run is
// only updated while they are quiesced, and is stored after they have restarted. Other data is stored meanwhile.
// Data that is unchanged since the last backup is not read at all.

import type { PayloadRecord } from '../../core/archive/payload.ts';
import { listProjectContainers } from '../../core/diff/containers.ts';
import { Fault, ignoreFault } from '../../core/fault.ts';
import { plural } from '../../core/plural.ts';
import type { Quiesce } from '../../core/spec/kinds/backup.ts';
import type {
  PayloadFingerprint,
  PayloadReading,
  PayloadSource,
  Payloads,
  ReadPayloadOptions,
  StagedPayload,
  StagePayloadOptions,
} from '../../ports/payloads.ts';
import type { TreeCapture, TreeFacts } from '../../ports/trees.ts';
import { publishEvent } from '../../state/event-bus.ts';
import type { ReusablePayload } from '../../state/records/backup.ts';
import type { OperationContext } from '../context.ts';
import { quiesceStack, restartQuiesced } from '../lifecycle/quiesce.ts';
import { observeProjectContainers } from '../runtime/project-containers.ts';
import { isSwarmStack } from '../runtime/swarm/data/cluster-volumes.ts';
import { listActiveServiceKeys } from '../runtime/swarm/data/quiesce-services.ts';
import { type ReportBytes, type TransferListeners, withTransferMeter } from '../transfer-meter.ts';
import type { BackupTurn } from './backup-turn.ts';
import { readLastManifest } from './blob-writer.ts';
import type { ReusablePayloads } from './reusable-payloads.ts';

export interface SourceToRead {
  readonly source: PayloadSource;
  /** For example `volume data`. */
  readonly label: string;
  /** The fields of the payload's record that do not depend on its content. */
  readonly identity: Omit<PayloadRecord, keyof ReusablePayload['stored']>;
  readonly exclude: readonly string[];
  /** The services that can write to it. */
  readonly services: readonly string[];
  /** Whether `store` wants an uncompressed tar. */
  readonly plain: boolean;
  store(reading: PayloadReading): Promise<PayloadRecord>;
  /** Set if restic should walk the data. If `open` names an obstacle, `store` gets a tar instead. */
  readonly tree?: {
    open(signal: AbortSignal): Promise<TreeCapture | { readonly obstacle: string }>;
    record(facts: TreeFacts): Promise<PayloadRecord>;
  };
}

export interface ReadSourcesInput extends TransferListeners {
  readonly stack: string;
  readonly project: string;
  readonly payloads: Payloads;
  readonly sources: readonly SourceToRead[];
  readonly modes: ReadonlyMap<string, Quiesce>;
  /** Names the running containers outside the stack that can write to each source. */
  readonly findOtherWriters: () => Promise<ReadonlyMap<PayloadSource, readonly string[]>>;
  /** Null if this backup neither reuses payloads nor offers its own to the next one. */
  readonly reusable: ReusablePayloads | null;
  /** The ID of a move. The services then stay stopped. */
  readonly move: string | undefined;
  readonly turn: Pick<BackupTurn, 'keepFromHeals' | 'endRead' | 'resumeRead'>;
  /** Called when the services are back, just before other work may change the stack. */
  readonly confirmRead: () => Promise<void>;
  readonly signal: AbortSignal;
  /** Called as soon as other work cannot delay the services. It may be called again. */
  readonly onDowntimeEnd?: () => void;
}

/**
 * Looks at the live stack for the last time, while the services become healthy. The function that it returns builds what
 * the caller makes of the records.
 */
type Finish<T> = () => Promise<(records: readonly PayloadRecord[]) => Promise<T>>;

export interface SourcesRead<T> {
  readonly result: T;
  readonly records: readonly PayloadRecord[];
  /** Why a service did not come back. The data is complete all the same. */
  readonly restartFault: Fault | null;
}

/** The exit codes after SIGILL, SIGABRT, SIGBUS, SIGFPE, SIGKILL and SIGSEGV, none of which lets a program finish. */
const KILLED_EXIT_CODES: ReadonlySet<number | null> = new Set([132, 134, 135, 136, 137, 139]);

/** A payload that was not copied in advance cannot be reused after all. */
class ReuseFailed extends Error {}

export const readSources = <T>(
  ctx: OperationContext,
  input: ReadSourcesInput,
  finish: Finish<T>,
): Promise<SourcesRead<T>> =>
  withTransferMeter(ctx.deps.clock, input, async (report) => {
    const first = new SourceReader(ctx, input, report, true);
    try {
      return await first.run(finish);
    } catch (error) {
      if (!(error instanceof ReuseFailed)) throw error;
      // A second short stop costs less than a whole read during the first. Every source is read again, because they
      // must all be from the same moment.
      const restartFault = await first.restarting;
      input.note?.(`${error.message}, so the backup starts over and reads all data`);
      await input.turn.resumeRead();
      const read = await new SourceReader(ctx, input, report, false).run(finish);
      return { ...read, restartFault: read.restartFault ?? restartFault };
    }
  });

class SourceReader {
  readonly #ctx: OperationContext;
  readonly #input: ReadSourcesInput;
  readonly #report: ReportBytes;
  readonly #mayReuse: boolean;
  readonly #reused = new Map<SourceToRead, ReusablePayload>();
  /** The fingerprints that were taken before a write barrier, which in turn came before the read. */
  readonly #fingerprints = new Map<SourceToRead, string>();
  readonly #staged = new Map<SourceToRead, StagedPayload>();
  readonly #expectedBytes = new Map<SourceToRead, number | null>();
  readonly #records = new Map<SourceToRead, PayloadRecord>();
  #running: ReadonlySet<string> = new Set();
  readonly #otherWriters = new Map<PayloadSource, readonly string[]>();
  #killed: ReadonlySet<string> = new Set();
  #hasDowntime = false;
  /** Resolves to the reason why a service did not come back. */
  restarting: Promise<Fault | null> = Promise.resolve(null);

  constructor(ctx: OperationContext, input: ReadSourcesInput, report: ReportBytes, mayReuse: boolean) {
    this.#ctx = ctx;
    this.#input = input;
    this.#report = report;
    this.#mayReuse = mayReuse;
  }

  async run<T>(finish: Finish<T>): Promise<SourcesRead<T>> {
    const { stack, project, sources, modes, move, turn, signal, note } = this.#input;
    const started = Promise.withResolvers<void>();
    let endingRead: Promise<void> | undefined;
    try {
      await this.#prepare();
      await turn.keepFromHeals([...modes].flatMap(([service, mode]) => (mode === 'none' ? [] : service)));
      await this.#addHealedServices();
      try {
        await quiesceStack(this.#ctx, stack, project, modes, signal, move, note);
        this.#killed = await this.#findKilledServices();
        await this.#confirmUnchanged();
        await this.#updateStaged();
        for (const source of sources)
          if (!this.#staged.has(source) && !this.#reused.has(source)) await this.#store(source);
      } finally {
        // Use a fresh signal: the services must be restarted even if the backup was cancelled.
        const options = { signal: new AbortController().signal, note, onStarted: started.resolve, cancelWait: signal };
        if (move === undefined) this.restarting = restartQuiesced(this.#ctx, stack, options);
        await Promise.race([started.promise, this.restarting]);
      }
      this.#input.onDowntimeEnd?.();
      // A container may have started during the read.
      await this.#addOtherWriters();
      await this.#addHealedServices();
      const describe = await finish();
      endingRead = this.restarting.then(this.#input.confirmRead).then(() => turn.endRead());
      endingRead.catch(() => {});
      // The services become healthy meanwhile.
      for (const [source, payload] of this.#reused) await this.#reuse(source, payload);
      for (const [source, staged] of this.#staged) {
        await this.#store(source);
        await staged.discard();
      }
      await this.#offerForReuse();
      const records = sources.map((source) => this.#markWriters(source));
      const result = await describe(records);
      await endingRead;
      return { result, records, restartFault: await this.restarting };
    } finally {
      await Promise.allSettled([
        this.restarting,
        endingRead,
        ...this.#staged.values().map((staged) => staged.discard()),
      ]);
    }
  }

  /** Does everything that can be done before the services stop. */
  async #prepare(): Promise<void> {
    const { sources, modes, move } = this.#input;
    const running = await this.#listRunningServices();
    this.#running = new Set(running);
    this.#hasDowntime = move === undefined && running.some((service) => (modes.get(service) ?? 'none') !== 'none');
    if (!this.#hasDowntime) this.#input.onDowntimeEnd?.();
    await this.#addOtherWriters();
    for (const entry of sources) await this.#prepareSource(entry);
    if (this.#hasDowntime || move !== undefined) await this.#assertReadable();
  }

  /** No service is stopped for a read that is bound to fail. */
  async #assertReadable(): Promise<void> {
    const { payloads, sources } = this.#input;
    for (const entry of sources)
      if (!this.#staged.has(entry) && !this.#reused.has(entry))
        await payloads.assertReadable?.(entry.source, this.#buildScanOptions(entry));
  }

  async #addOtherWriters(): Promise<void> {
    for (const [source, names] of await this.#input.findOtherWriters())
      this.#otherWriters.set(source, [...(this.#otherWriters.get(source) ?? []), ...names]);
  }

  /** A heal may start a service that the backup does not stop, which then writes during the read. */
  async #addHealedServices(): Promise<void> {
    const { modes, sources } = this.#input;
    const isDown = (service: string): boolean => modes.get(service) === 'none' && !this.#running.has(service);
    if (sources.some(({ services }) => services.some(isDown)))
      this.#running = new Set([...this.#running, ...(await this.#listRunningServices())]);
  }

  /** The engine kills a service that outlasts its `stop_grace_period`. Swarm keeps no record of a task that it stopped. */
  async #findKilledServices(): Promise<ReadonlySet<string>> {
    const { stack, project, sources } = this.#input;
    if (isSwarmStack(this.#ctx, stack) || sources.every(({ services }) => services.length === 0)) return new Set();
    const containers = listProjectContainers(await this.#ctx.observer.observe([project]), project);
    return new Set(
      containers.flatMap(({ service, oneOff, exitCode }) =>
        !oneOff && KILLED_EXIT_CODES.has(exitCode) ? service : [],
      ),
    );
  }

  #markWriters(entry: SourceToRead): PayloadRecord {
    const killed = entry.services.filter((service) => this.#killed.has(service));
    const record = { ...this.#records.get(entry)!, ...(killed.length > 0 && { killed }) };
    const services = this.#listLiveWriters(entry);
    return services.length > 0 ? { ...record, live: { changedFiles: 0, ...record.live, services } } : record;
  }

  async #prepareSource(entry: SourceToRead): Promise<void> {
    const { payloads, reusable } = this.#input;
    const { source, label } = entry;
    const fingerprint = await this.#takeFingerprint(entry);
    const previous = fingerprint && this.#mayReuse ? await reusable?.retain(fingerprint.digest) : null;
    if (previous) {
      this.#reused.set(entry, previous);
      this.#expectedBytes.set(entry, previous.stored.plainBytes);
      return;
    }
    const options = this.#buildScanOptions(entry);
    if (this.#gainsFromStaging(entry)) {
      const onProgress = (doneBytes: number, totalBytes: number) =>
        this.#report(`copying ${label}`, doneBytes, totalBytes);
      const staged = await payloads
        .stage?.(source, { ...options, onProgress })
        .catch((error) => this.#skipStaging(entry, error));
      if (staged) this.#staged.set(entry, staged);
    }
    if (fingerprint && (this.#staged.has(entry) || (await fingerprint.awaitBarrier())))
      this.#fingerprints.set(entry, fingerprint.digest);
    if (!this.#staged.has(entry))
      this.#expectedBytes.set(
        entry,
        fingerprint?.sizeBytes ?? (await payloads.measure?.(source, options)) ?? (await this.#findLastSize(entry)),
      );
  }

  #gainsFromStaging(entry: SourceToRead): boolean {
    return this.#hasDowntime && this.#listLiveWriters(entry).length === 0;
  }

  #buildScanOptions({ exclude }: SourceToRead): StagePayloadOptions {
    return { signal: this.#input.signal, exclude, onStall: (detail) => this.#warnOfStall(detail) };
  }

  /** restic gets a snapshot of its own for each archive, so its sources are always read. */
  async #takeFingerprint(entry: SourceToRead): Promise<PayloadFingerprint | null> {
    const { payloads, reusable } = this.#input;
    if (!reusable || entry.plain) return null;
    const found = await payloads.fingerprint?.(entry.source, this.#buildScanOptions(entry));
    return found?.isReusable ? found : null;
  }

  /** Only this scan counts, because a service may write when it stops. */
  async #confirmUnchanged(): Promise<void> {
    for (const [entry, { fingerprint }] of this.#reused) {
      if ((await this.#takeFingerprint(entry))?.digest === fingerprint) continue;
      if (this.#gainsFromStaging(entry)) throw new ReuseFailed(`${entry.label} changed just before the stop`);
      this.#reused.delete(entry);
    }
  }

  async #reuse(entry: SourceToRead, payload: ReusablePayload): Promise<void> {
    const { reusable, signal, note } = this.#input;
    const { label, identity } = entry;
    const activity = `verifying the last backup of ${label}`;
    note?.(`${label} is unchanged; verifying its last backup`);
    const onBytes = (doneBytes: number) => this.#report(activity, doneBytes, payload.stored.blob.sizeBytes);
    if (!(await reusable?.isIntact(payload, signal, onBytes)))
      throw new ReuseFailed(`the last backup of ${label} is damaged or unreadable`);
    this.#setRecord(entry, { ...identity, ...payload.stored }, this.#listLiveWriters(entry), 0);
  }

  /**
   * Offers only data that stayed the same across the stop and the restart. A service that writes whenever it stops would
   * otherwise make every backup start over, and the read of a disk that was unmounted meanwhile would be reused.
   */
  async #offerForReuse(): Promise<void> {
    const { reusable } = this.#input;
    for (const payload of this.#reused.values()) reusable?.keep(payload);
    // A restore or a deploy may have taken the data away since the read.
    for (const [entry, fingerprint] of this.#fingerprints)
      if ((await this.#takeFingerprint(entry).catch(ignoreFault))?.digest === fingerprint)
        reusable?.add(fingerprint, this.#records.get(entry)!);
  }

  async #listRunningServices(): Promise<readonly string[]> {
    const { stack, project, signal } = this.#input;
    if (isSwarmStack(this.#ctx, stack)) return listActiveServiceKeys(this.#ctx, project, signal);
    const containers = await observeProjectContainers(this.#ctx, project);
    return containers.flatMap(({ state, service }) => (state === 'running' || state === 'restarting' ? service : []));
  }

  async #updateStaged(): Promise<void> {
    for (const [source, staged] of this.#staged)
      try {
        await staged.update(this.#input.signal);
      } catch (error) {
        this.#expectedBytes.set(source, staged.sizeBytes);
        this.#staged.delete(source);
        await staged.discard();
        this.#skipStaging(source, error);
      }
  }

  /** The copy only saves time. If the data itself cannot be read, the direct read reports that. */
  #skipStaging({ label }: SourceToRead, error: unknown): null {
    const { signal, note } = this.#input;
    if (signal.aborted || !(error instanceof Fault) || error.code === 'PAYLOAD_STALLED') throw error;
    note?.(`cannot copy ${label} in advance, so all of it is read during the downtime: ${error.message}`);
    return null;
  }

  async #store(entry: SourceToRead): Promise<void> {
    const { payloads, signal, note } = this.#input;
    const { source, label, exclude, plain } = entry;
    const staged = this.#staged.get(entry);
    const services = staged ? [] : this.#listLiveWriters(entry);
    const activity = `${staged ? 'storing the copy of' : 'reading'} ${label}`;
    const totalBytes = staged?.sizeBytes ?? this.#expectedBytes.get(entry) ?? null;
    const changed = new Set<string>();
    const options: ReadPayloadOptions = {
      signal,
      exclude,
      plain,
      // A running server changes the folder whose contents are left out.
      allowChanging: services.length > 0 || entry.identity.rebuilt !== undefined,
      onChanged: (path) => void changed.add(path),
      onProgress: (doneBytes) => this.#report(activity, doneBytes, totalBytes),
      onStall: (detail) => this.#warnOfStall(detail, '; quiesced services stay down until the read ends'),
    };
    note?.(activity);
    const record = await entry.store(staged ? staged.read(options) : payloads.read(source, options));
    if (changed.size > 0 && services.length > 0)
      note?.(
        `warning: ${plural(changed.size, 'file')} of ${label} changed during the read, because ${services.join(', ')} kept running`,
      );
    this.#setRecord(entry, record, services, changed.size);
  }

  #setRecord(entry: SourceToRead, record: PayloadRecord, services: readonly string[], changedFiles: number): void {
    this.#records.set(entry, services.length > 0 ? { ...record, live: { services, changedFiles } } : record);
  }

  #listLiveWriters({ source, services }: SourceToRead): string[] {
    const { modes } = this.#input;
    const own = services.filter((service) => this.#running.has(service) && modes.get(service) === 'none');
    return [...new Set([...own, ...(this.#otherWriters.get(source) ?? [])])];
  }

  /** The size in the last backup is the only cheap estimate for data that this process cannot see. */
  async #findLastSize({ identity: { name } }: SourceToRead): Promise<number | null> {
    const last = await readLastManifest(this.#ctx.deps, this.#input.stack);
    return last?.payloads.find((payload) => payload.name === name)?.plainBytes ?? null;
  }

  /** Emits an event, because services may be down during the stall and nobody watches a scheduled backup. */
  #warnOfStall(detail: string, consequence = ''): void {
    const { stack, note } = this.#input;
    note?.(`${detail}${consequence}`);
    try {
      const message = `backup of ${stack}: ${detail}`;
      publishEvent(this.#ctx.deps, { stack, level: 'warning', reason: 'BackupStands', message, revision: '' });
    } catch {
      // The warning is best effort. If the stall continues, the backup fails with its own error.
    }
  }
}
