// The copy that a backup makes of one volume, folder or file, and whether that copy still equals the data. A copy is a
// restic snapshot, an advance copy on the data's disk, the tar of the last backup, or a tar that is read in one go. A
// scan gives a fingerprint of the data, by which changes are found. A write barrier makes sure that every later write
// changes that fingerprint. read-sources.ts decides when each step runs.

import type { PayloadRecord } from '../../core/archive/payload.ts';
import { Fault, ignoreFault } from '../../core/fault.ts';
import { plural } from '../../core/plural.ts';
import type {
  HeldPayload,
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
import type { Dependencies } from '../dependencies.ts';
import type { ReportBytes } from '../transfer-meter.ts';
import { readLastManifest } from './blob-writer.ts';
import type { ReusablePayloads } from './reusable-payloads.ts';

/**
 * If the first pass over the running data took this long, so much may have changed that a second pass before the stop
 * shortens the downtime.
 */
const SLOW_PASS_MS = 60_000;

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

/** What the sources of one backup share. */
export interface CopyContext {
  readonly deps: Dependencies;
  readonly stack: string;
  readonly payloads: Payloads;
  /** Null if this backup neither reuses payloads nor offers its own to the next one. */
  readonly reusable: ReusablePayloads | null;
  readonly mayReuse: boolean;
  readonly signal: AbortSignal;
  readonly note: (line: string) => void;
  readonly report: ReportBytes;
  /** Names the running services and other containers that can write to the data and that the backup never stops. */
  listLiveWriters(entry: SourceToRead): readonly string[];
}

/**
 * When the data is read. `directly` means in one go. The others copy it while the services run: `before-move` and
 * `before-stop` to shorten a stop that is certain, and `while-still` in the hope that the data does not change, so that
 * no service has to stop.
 */
export type CopyTiming = 'directly' | 'before-move' | 'before-stop' | 'while-still';

/**
 * Thrown when the last backup of a volume or folder turns out not to be reusable, and the data was not copied ahead of
 * the stop either. The backup then starts over.
 */
export class ReuseFailed extends Error {}

export class SourceCopy {
  readonly entry: SourceToRead;
  /** The paths that the scans last saw change. */
  changedPaths: readonly string[] = [];
  readonly #context: CopyContext;
  readonly #timing: CopyTiming;
  #tree: TreeCapture | null = null;
  #staged: StagedPayload | null = null;
  #reused: ReusablePayload | null = null;
  #held: HeldPayload | null = null;
  #record: PayloadRecord | null = null;
  #hasTriedStaging = false;
  #expectedBytes: number | null = null;
  /** The newest fingerprint. Null if the data was not scanned, or if a scan proves nothing about it. */
  #latest: PayloadFingerprint | null = null;
  /**
   * The data's fingerprint from before the last write barrier, the step after which every write changes the
   * fingerprint. Whatever was read since is valid while the data keeps this digest.
   */
  #baseline: string | null = null;
  #hasCopy = false;
  /** How long each pass that ran beside the services took. */
  readonly #passesMs: number[] = [];
  /** The files that were seen to change during the last read. */
  #changedFiles = new Set<string>();

  constructor(entry: SourceToRead, timing: CopyTiming, context: CopyContext) {
    this.entry = entry;
    this.#timing = timing;
    this.#context = context;
  }

  /**
   * Whether scans decide if the data must be copied again. Data that is not watched is read, or its advance copy is
   * updated, whether or not it has changed.
   */
  get isWatched(): boolean {
    return this.#timing === 'while-still' || (this.#tree !== null && this.#timing !== 'directly');
  }

  /** Whether the copy equalled the data at the last scan. */
  get isCurrent(): boolean {
    return this.#hasCopy && this.#baseline !== null && this.#baseline === this.#latest?.digest;
  }

  /** Whether there is a restic snapshot or an advance copy that still has to take in the latest changes. */
  get needsUpdate(): boolean {
    return (this.#tree ?? this.#staged) !== null && !(this.isWatched && this.isCurrent);
  }

  /**
   * Makes the first scan of a folder on this host that goes to restic, which may overlap with other work. A change
   * between that scan and the copy costs only another pass over what has changed.
   */
  async scanAhead(): Promise<void> {
    if (this.entry.tree && this.#timing !== 'directly') await this.#scan(false);
  }

  /** Does what can be done before any service stops. `scanningAhead` is the result of `scanAhead`. */
  async prepare(scanningAhead: Promise<void>): Promise<void> {
    const { reusable, mayReuse, signal, note } = this.#context;
    const { tree, source, label } = this.entry;
    const opened = await tree?.open(signal);
    if (opened && !('obstacle' in opened)) this.#tree = opened;
    else if (opened && source.kind !== 'file')
      note(`restic cannot walk ${label}, so all of it is read: ${opened.obstacle}`);
    await scanningAhead;
    if (this.#tree && !this.isWatched) return;
    const scan = (this.#tree && this.#latest) || (await this.#scan());
    this.#expectedBytes = scan?.sizeBytes ?? (this.#tree ? null : await this.#findLastSize());
    this.#reused = (scan && this.#isReusable(scan) && mayReuse && (await reusable?.retain(scan.digest))) || null;
    if (this.#reused) {
      this.#baseline = this.#reused.fingerprint;
      this.#hasCopy = true;
    } else if (await this.#stage()) return;
    else if (this.isWatched) await this.#copyLive(this.#tree === null);
    else if (scan && this.#isReusable(scan)) await this.#passBarrier();
  }

  /** Scans the data, and returns whether the copy has equalled it from before the copy was made until this call. */
  async confirm(): Promise<boolean> {
    if (!this.#hasCopy || this.#baseline === null || !(this.isWatched || this.#reused)) return false;
    await this.#scan();
    if (this.isCurrent) this.#tree?.confirmUnchanged();
    return this.isCurrent;
  }

  /**
   * Copies data that has changed again while the services still run. With `mayHoldStill`, it does so if the data has
   * come to rest, and otherwise only if that shortens the stop. Returns whether it made a copy.
   */
  async copyAgain(mayHoldStill: boolean): Promise<boolean> {
    this.#dropReused();
    if (await this.#stage()) return true;
    const [firstPassMs = 0, ...later] = this.#passesMs;
    if (this.needsUpdate && firstPassMs >= SLOW_PASS_MS && later.length === 0) return this.#copyLive(false);
    return mayHoldStill && this.#copyLive(true);
  }

  /** Throws if the data cannot be read, so that no service is stopped for a read that is bound to fail. */
  async assertReadable(): Promise<void> {
    if (!this.#hasCopy) await this.#context.payloads.assertReadable?.(this.entry.source, this.#buildScanOptions());
  }

  /**
   * Call this if `confirm` has rejected the copy while the services are stopped. If the copy was the last backup, it
   * throws ReuseFailed, because an advance copy and a second short stop cost less downtime than reading everything now.
   */
  assertWorthReading(): void {
    if (this.#reused && this.#gainsFromStaging())
      throw new ReuseFailed(`${this.entry.label} changed just before the stop`);
  }

  /** Brings the copy up to date, or reads the data if there is none. During a downtime, nothing is uploaded. */
  async complete(isDowntime: boolean): Promise<void> {
    const { deps, payloads, signal, note } = this.#context;
    const { source, label, plain } = this.entry;
    this.#dropReused();
    this.#record = null;
    if (await this.#useStaged((staged) => staged.update(signal))) return;
    const activity = this.#tree && this.#hasCopy ? `reading the changes of ${label}` : `reading ${label}`;
    const options = this.#startRead(activity, { isLive: false, isDowntime });
    const countsChanges = this.#context.listLiveWriters(this.entry).length > 0;
    if (this.#tree) await this.#copyTree(this.#tree, activity, options, { isDowntime, countsChanges });
    // The store or the operator's own restic repository may be far away, so keep the tar on disk and upload it later.
    else if (isDowntime && payloads.hold && (deps.archives?.isRemote || plain)) {
      this.#held = await payloads.hold(source, options);
      if (this.#held.isComplete) return;
      note(`warning: the state directory has no room for ${label}, so it is uploaded during the downtime`);
      this.#record = await this.entry.store(this.#held.reading);
    } else this.#record = await this.entry.store(payloads.read(source, options));
  }

  /** Stores the copy. It needs nothing more of the live data. */
  async store(): Promise<PayloadRecord> {
    const { label } = this.entry;
    this.#record ??= await this.#storeCopy();
    await this.close();
    const services = this.#context.listLiveWriters(this.entry);
    const changedFiles = this.#changedFiles.size;
    if (services.length === 0) return this.#record;
    if (changedFiles > 0)
      this.#context.note(
        `warning: ${plural(changedFiles, 'file')} of ${label} changed during the read, because ${services.join(', ')} kept running`,
      );
    return { ...this.#record, live: { services, changedFiles } };
  }

  /**
   * Lets the next backup reuse this copy, but only if the data stayed the same across the stop and the restart. A
   * service that writes whenever it stops would otherwise make every backup start over, and the read of a disk that was
   * unmounted meanwhile would be reused.
   */
  async offerForReuse(hasHeldStill: boolean): Promise<void> {
    const { reusable } = this.#context;
    if (this.#reused) return reusable?.keep(this.#reused);
    if (!this.#record || this.#baseline === null || !this.#latest || !this.#isReusable(this.#latest)) return;
    // A restore or a deploy may have taken the data away since the read.
    if (hasHeldStill || (await this.#scan().catch(ignoreFault))?.digest === this.#baseline)
      reusable?.add(this.#baseline, this.#record);
  }

  /** Frees the disk space and the helper container. It is idempotent. */
  async close(): Promise<void> {
    await Promise.allSettled([this.#staged?.discard(), this.#held?.discard(), this.#tree?.close()]);
  }

  async #scan(mayUseHelper = this.isWatched): Promise<PayloadFingerprint | null> {
    const options = { ...this.#buildScanOptions(), mayUseHelper, since: this.#latest ?? undefined };
    this.#latest = (await this.#context.payloads.fingerprint?.(this.entry.source, options)) ?? null;
    if (this.#latest?.changedPaths.length) this.changedPaths = this.#latest.changedPaths;
    return this.#latest;
  }

  /** Data that goes to restic never reuses the last backup, because each archive gets a restic snapshot of its own. */
  #isReusable({ isReusable }: PayloadFingerprint): boolean {
    return isReusable && this.#context.reusable !== null && !this.#tree && !this.entry.plain;
  }

  #dropReused(): void {
    if (!this.#reused) return;
    this.#reused = null;
    this.#baseline = null;
    this.#hasCopy = false;
  }

  /**
   * Makes sure that every later write changes the fingerprint, and takes the latest scan as the new baseline. Only call
   * this right before a read, because an earlier copy is not valid for the new baseline.
   */
  async #passBarrier(): Promise<void> {
    const scan = this.#latest;
    this.#baseline = scan && (await scan.awaitBarrier()) ? scan.digest : null;
  }

  #gainsFromStaging(): boolean {
    const hasDowntime = this.#timing === 'before-stop' || this.#timing === 'while-still';
    return hasDowntime && !this.#tree && this.#context.listLiveWriters(this.entry).length === 0;
  }

  /**
   * Makes the advance copy, a temporary copy on the data's disk that is taken while the services run. This includes a
   * write barrier. Returns false if the copy has been tried before, or is of no use.
   */
  async #stage(): Promise<boolean> {
    const { payloads, report } = this.#context;
    const { source, label } = this.entry;
    if (this.#hasTriedStaging || !this.#gainsFromStaging()) return false;
    this.#hasTriedStaging = true;
    const options: StagePayloadOptions = {
      ...this.#buildScanOptions(),
      scanned: this.#latest,
      onProgress: (doneBytes, totalBytes) => report(`copying ${label}`, doneBytes, totalBytes),
    };
    await this.#timePass(async () => {
      this.#staged = (await payloads.stage?.(source, options).catch((error) => this.#skipStaging(error))) ?? null;
    });
    this.#hasCopy = this.#staged !== null;
    this.#baseline = this.#staged && (this.#latest?.digest ?? null);
    return this.#hasCopy;
  }

  /** Returns false if there is no advance copy, or if the work failed and the copy was given up. */
  async #useStaged(work: (staged: StagedPayload) => Promise<void>): Promise<boolean> {
    const staged = this.#staged;
    if (!staged) return false;
    try {
      await work(staged);
      return true;
    } catch (error) {
      this.#staged = null;
      this.#hasCopy = false;
      await staged.discard();
      this.#skipStaging(error);
      return false;
    }
  }

  /**
   * Notes that the data could not be copied ahead of the stop, and lets the backup go on, because that copy only saves
   * time. If the data itself cannot be read, the direct read reports that.
   */
  #skipStaging(error: unknown): null {
    const { signal, note } = this.#context;
    if (signal.aborted || !(error instanceof Fault) || error.code === 'PAYLOAD_STALLED') throw error;
    const consequence = this.isWatched
      ? 'a stop would have to read all of it'
      : 'all of it is read during the downtime';
    note(`cannot copy ${this.entry.label} in advance, so ${consequence}: ${error.message}`);
    return null;
  }

  /**
   * Copies the data once while the services run, and returns whether that worked. With `mustBeAtRest`, it does not try
   * if the data changes even between two scans just before, because the next scan would reject that copy.
   */
  async #copyLive(mustBeAtRest: boolean): Promise<boolean> {
    const { payloads, signal } = this.#context;
    const { source, label } = this.entry;
    if (mustBeAtRest) {
      const scan = this.#latest;
      const isAtRest = scan && (await scan.awaitBarrier()) && (await this.#scan())?.digest === scan.digest;
      if (!isAtRest) return false;
      this.#baseline = scan.digest;
    } else await this.#passBarrier();
    this.#hasCopy = false;
    this.#record = null;
    await this.#timePass(async () => {
      if (this.#staged) {
        const { refresh } = this.#staged;
        this.#hasCopy = refresh !== undefined && (await this.#useStaged(() => refresh(signal)));
        return;
      }
      const activity = this.#tree && this.#passesMs.length > 0 ? `reading the changes of ${label}` : `reading ${label}`;
      const options = this.#startRead(activity, { isLive: true, isDowntime: false });
      try {
        if (this.#tree)
          await this.#copyTree(this.#tree, activity, options, { isDowntime: false, countsChanges: false });
        else this.#record = await this.entry.store(payloads.read(source, options));
        this.#hasCopy = true;
      } catch (error) {
        // Files that change under a reader can fail it in many ways. If the data is unreadable, a later read says so.
        const mayBeTorn = error instanceof Fault && error.code === 'PAYLOAD_FAILED' && this.#baseline !== null;
        if (!mayBeTorn || (await this.#scan())?.digest === this.#baseline) throw error;
      }
    });
    return this.#hasCopy;
  }

  async #timePass(pass: () => Promise<void>): Promise<void> {
    const { clock } = this.#context.deps;
    const startedAtMs = clock.nowMs();
    await pass();
    this.#passesMs.push(clock.nowMs() - startedAtMs);
  }

  /**
   * Announces a read and returns its options. A read beside the running services (`isLive`) counts no changed files,
   * because the next scan decides whether its result is valid.
   */
  #startRead(
    activity: string,
    { isLive, isDowntime }: { readonly isLive: boolean; readonly isDowntime: boolean },
  ): ReadPayloadOptions {
    const { signal, note, report, listLiveWriters } = this.#context;
    const { exclude, plain, identity } = this.entry;
    const totalBytes = this.#staged?.sizeBytes ?? this.#expectedBytes;
    const changedFiles = new Set<string>();
    this.#changedFiles = changedFiles;
    note(activity);
    return {
      signal,
      exclude,
      plain,
      // Changes are also expected in a folder that a restore rebuilds from a database dump. Its contents are left out,
      // but the database server keeps running and changes the folder itself.
      allowChanging: isLive || listLiveWriters(this.entry).length > 0 || identity.rebuilt !== undefined,
      onChanged: (path) => void (isLive || changedFiles.add(path)),
      onProgress: (doneBytes) => report(activity, doneBytes, totalBytes),
      onStall: (detail) =>
        this.#warnOfStall(detail, isDowntime ? '; quiesced services stay down until the read ends' : ''),
    };
  }

  #copyTree(
    tree: TreeCapture,
    activity: string,
    options: ReadPayloadOptions,
    { isDowntime, countsChanges }: { readonly isDowntime: boolean; readonly countsChanges: boolean },
  ): Promise<void> {
    const { signal, allowChanging = false, onChanged, onStall } = options;
    const { report } = this.#context;
    return tree.copy({
      signal,
      isDowntime,
      allowChanging,
      // Finding the changed files costs a scan, so ask for them only if writers keep running and the archive records
      // the count.
      ...(onChanged && countsChanges && { onChanged }),
      ...(onStall && { onStall }),
      onProgress: (doneBytes, totalBytes) => report(activity, doneBytes, totalBytes),
    });
  }

  async #storeCopy(): Promise<PayloadRecord> {
    const { signal, note, report } = this.#context;
    const { label, tree } = this.entry;
    const activity = `storing the copy of ${label}`;
    if (this.#reused) return this.#verifyReused(this.#reused);
    if (tree && this.#tree)
      return tree.record(
        await this.#tree.finish(signal, (doneBytes, totalBytes) => report(activity, doneBytes, totalBytes)),
      );
    if (this.#staged)
      return this.entry.store(this.#staged.read(this.#startRead(activity, { isLive: false, isDowntime: false })));
    if (!this.#held) throw new Error(`${label} is stored before it was read`);
    note(activity);
    return this.entry.store(this.#held.reading);
  }

  async #verifyReused(payload: ReusablePayload): Promise<PayloadRecord> {
    const { reusable, signal, note, report } = this.#context;
    const { label, identity } = this.entry;
    const activity = `verifying the last backup of ${label}`;
    note(`${label} is unchanged; verifying its last backup`);
    const onBytes = (doneBytes: number) => report(activity, doneBytes, payload.stored.blob.sizeBytes);
    if (!(await reusable?.isIntact(payload, signal, onBytes)))
      throw new ReuseFailed(`the last backup of ${label} is damaged or unreadable`);
    return { ...identity, ...payload.stored };
  }

  #buildScanOptions(): StagePayloadOptions {
    return {
      signal: this.#context.signal,
      exclude: this.entry.exclude,
      onStall: (detail) => this.#warnOfStall(detail),
    };
  }

  /** The size in the last backup is the only cheap estimate for data that this process cannot see. */
  async #findLastSize(): Promise<number | null> {
    const { deps, stack } = this.#context;
    const last = await readLastManifest(deps, stack);
    return last?.payloads.find(({ name }) => name === this.entry.identity.name)?.plainBytes ?? null;
  }

  /** Emits an event, because services may be down during the stall and nobody watches a scheduled backup. */
  #warnOfStall(detail: string, consequence = ''): void {
    const { deps, stack, note } = this.#context;
    note(`${detail}${consequence}`);
    try {
      const message = `backup of ${stack}: ${detail}`;
      publishEvent(deps, { stack, level: 'warning', reason: 'BackupStands', message, revision: '' });
    } catch {
      // The warning is best effort. If the stall continues, the backup fails with its own error.
    }
  }
}
