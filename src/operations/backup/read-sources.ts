// Reads the data of a backup with as little downtime as possible. Data that can be copied while the services run is
// only updated while they are quiesced, and is stored after they have restarted. Other data is stored meanwhile.

import type { PayloadRecord } from '../../core/archive/payload.ts';
import { Fault } from '../../core/fault.ts';
import { plural } from '../../core/plural.ts';
import type { Quiesce } from '../../core/spec/kinds/backup.ts';
import type {
  PayloadReading,
  PayloadSource,
  Payloads,
  ReadPayloadOptions,
  StagedPayload,
} from '../../ports/payloads.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { readArchive } from '../archive/read-archive.ts';
import type { OperationContext } from '../context.ts';
import { observeProjectContainers } from '../runtime/project-containers.ts';
import { isSwarmStack } from '../runtime/swarm/data/cluster-volumes.ts';
import { listActiveServiceKeys } from '../runtime/swarm/data/quiesce-services.ts';
import { type ReportBytes, type TransferListeners, withTransferMeter } from '../transfer-meter.ts';
import { quiesceStack, restartQuiesced } from './quiesce.ts';

export interface SourceToRead {
  readonly source: PayloadSource;
  /** For example `volume data`. */
  readonly label: string;
  /** The name of the payload in the manifest. */
  readonly name: string;
  readonly exclude: readonly string[];
  /** The services that can write to it. */
  readonly services: readonly string[];
  /** Whether `store` wants an uncompressed tar. */
  readonly plain: boolean;
  store(reading: PayloadReading): Promise<PayloadRecord>;
}

export interface ReadSourcesInput extends TransferListeners {
  readonly stack: string;
  readonly project: string;
  readonly payloads: Payloads;
  readonly sources: readonly SourceToRead[];
  readonly modes: ReadonlyMap<string, Quiesce>;
  /** The ID of a move. The services then stay stopped. */
  readonly move: string | undefined;
  readonly signal: AbortSignal;
}

export interface SourcesRead {
  readonly records: readonly PayloadRecord[];
  /** Why a service did not come back. The data is complete all the same. */
  readonly restartFault: Fault | null;
}

export const readSources = (ctx: OperationContext, input: ReadSourcesInput): Promise<SourcesRead> =>
  withTransferMeter(ctx.deps.clock, input, (report) => new SourceReader(ctx, input, report).run());

class SourceReader {
  readonly #ctx: OperationContext;
  readonly #input: ReadSourcesInput;
  readonly #report: ReportBytes;
  readonly #staged = new Map<SourceToRead, StagedPayload>();
  readonly #expectedBytes = new Map<SourceToRead, number | null>();
  readonly #records = new Map<SourceToRead, PayloadRecord>();
  #running: ReadonlySet<string> = new Set();

  constructor(ctx: OperationContext, input: ReadSourcesInput, report: ReportBytes) {
    this.#ctx = ctx;
    this.#input = input;
    this.#report = report;
  }

  async run(): Promise<SourcesRead> {
    const { stack, project, sources, modes, move, signal, note } = this.#input;
    const started = Promise.withResolvers<void>();
    let restarting: Promise<Fault | null> = Promise.resolve(null);
    try {
      await this.#prepare();
      try {
        await quiesceStack(this.#ctx, stack, project, modes, signal, move, note);
        await this.#updateStaged();
        for (const source of sources) if (!this.#staged.has(source)) await this.#store(source);
      } finally {
        // Use a fresh signal: the services must be restarted even if the backup was cancelled.
        const options = { signal: new AbortController().signal, note, onStarted: started.resolve, cancelWait: signal };
        if (move === undefined) restarting = restartQuiesced(this.#ctx, stack, options);
        await Promise.race([started.promise, restarting]);
      }
      // The services become healthy meanwhile.
      for (const [source, staged] of this.#staged) {
        await this.#store(source);
        await staged.discard();
      }
      return { records: sources.map((source) => this.#records.get(source)!), restartFault: await restarting };
    } finally {
      await Promise.allSettled([restarting, ...this.#staged.values().map((staged) => staged.discard())]);
    }
  }

  /** Does everything that can be done before the services stop. */
  async #prepare(): Promise<void> {
    const { payloads, sources, modes, move, signal } = this.#input;
    const running = await this.#listRunningServices();
    this.#running = new Set(running);
    const hasDowntime = move === undefined && running.some((service) => (modes.get(service) ?? 'none') !== 'none');
    for (const entry of sources) {
      const { source, label, exclude } = entry;
      const options = { signal, exclude, onStall: (detail: string) => this.#warnOfStall(detail) };
      if (hasDowntime && this.#listLiveWriters(entry).length === 0) {
        const onProgress = (doneBytes: number, totalBytes: number) =>
          this.#report(`copying ${label}`, doneBytes, totalBytes);
        const staged = await payloads
          .stage?.(source, { ...options, onProgress })
          .catch((error) => this.#skipStaging(entry, error));
        if (staged) this.#staged.set(entry, staged);
      }
      if (!this.#staged.has(entry))
        this.#expectedBytes.set(
          entry,
          (await payloads.measure?.(source, options)) ?? (await this.#findLastSize(entry)),
        );
    }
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
      allowChanging: services.length > 0,
      onChanged: (path) => void changed.add(path),
      onProgress: (doneBytes) => this.#report(activity, doneBytes, totalBytes),
      onStall: (detail) => this.#warnOfStall(detail, '; quiesced services stay down until the read ends'),
    };
    note?.(activity);
    const record = await entry.store(staged ? staged.read(options) : payloads.read(source, options));
    if (changed.size > 0)
      note?.(
        `warning: ${plural(changed.size, 'file')} of ${label} changed during the read, because ${services.join(', ')} kept running`,
      );
    this.#records.set(
      entry,
      services.length > 0 ? { ...record, live: { services, changedFiles: changed.size } } : record,
    );
  }

  #listLiveWriters({ services }: SourceToRead): string[] {
    const { modes } = this.#input;
    return [...new Set(services)].filter((service) => this.#running.has(service) && modes.get(service) === 'none');
  }

  /** The size in the last backup is the only cheap estimate for data that this process cannot see. */
  async #findLastSize({ name }: SourceToRead): Promise<number | null> {
    const { archives, state } = this.#ctx.deps;
    const last = state.stack.lastBackups.get(this.#input.stack);
    const read = archives && last ? await readArchive(archives, last.archive).catch(() => null) : null;
    return read?.manifest.payloads.find((payload) => payload.name === name)?.plainBytes ?? null;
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
