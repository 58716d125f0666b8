// The copy that a backup makes of one volume, folder or file, and whether that copy still equals the data. The rules here
// hold for tar and restic alike. read-sources.ts decides when each step runs.

import { mayHoldData } from '../../../core/archive/exit-writes.ts';
import type { PayloadRecord } from '../../../core/archive/payload.ts';
import { Fault, ignoreFault } from '../../../core/fault.ts';
import { plural } from '../../../core/plural.ts';
import type { PayloadFingerprint, ReadPayloadOptions } from '../../../ports/payloads.ts';
import { publishEvent } from '../../../state/event-bus.ts';
import { DataWatch } from './data-watch.ts';
import type { CopyContext, CopyParts, CopyTiming, FormatCopy, Pass, SourceToRead } from './format-copy.ts';
import { openResticCopy } from './restic-copy.ts';
import { TarCopy } from './tar-copy.ts';

/**
 * If the first pass over the running data took this long, so much may have changed that a second pass before the stop
 * shortens the downtime.
 */
const SLOW_PASS_MS = 60_000;

export class SourceCopy {
  readonly entry: SourceToRead;
  readonly #context: CopyContext;
  readonly #watch: DataWatch;
  readonly #parts: CopyParts;
  /** A tar, unless `prepare` finds that restic can walk the data. */
  #format: FormatCopy;
  /** How long each copy that was made beside the services took. */
  readonly #passesMs: number[] = [];
  /** The files that were seen to change during the last pass. */
  #changedFiles = new Set<string>();
  /** How many files with data changed between the scans around the last read, beside a writer outside the stack. */
  #changedAround = 0;
  #isScanOutdated = false;
  #extraScan: { readonly since: PayloadFingerprint; readonly scan: PayloadFingerprint | null } | null = null;

  constructor(entry: SourceToRead, timing: CopyTiming, context: CopyContext) {
    const { payloads, signal, soughtNames } = context;
    const onStall = (detail: string): void => this.#warnOfStall(detail);
    this.entry = entry;
    this.#context = context;
    this.#watch = new DataWatch(payloads, entry.source, { signal, exclude: entry.exclude, onStall, soughtNames });
    this.#parts = { entry, context, timing, watch: this.#watch, startPass: (...args) => this.#startPass(...args) };
    this.#format = new TarCopy(this.#parts);
  }

  /** The paths that the scans last saw change. */
  get changedPaths(): readonly string[] {
    return this.#watch.changedPaths;
  }

  get changedDataFiles(): ReadonlySet<string> {
    return this.#watch.changedDataFiles;
  }

  get latestScan(): PayloadFingerprint | null {
    return this.#watch.latest;
  }

  get isWatched(): boolean {
    return this.#format.isWatched;
  }

  /** Whether there is a restic snapshot or an advance copy that still has to take in the latest changes. */
  get needsUpdate(): boolean {
    const { isIncremental, isWatched, hasCopy } = this.#format;
    return isIncremental && !(isWatched && hasCopy && this.#watch.isUnchanged);
  }

  lacksNames(globs: readonly string[]): boolean {
    return !this.#isScanOutdated && globs.every((glob) => this.#watch.latest?.absentNames.includes(glob));
  }

  /**
   * Makes the first scan of a folder on this host that goes to restic, which may overlap with other work. A change
   * between that scan and the copy costs only another pass over what has changed.
   */
  async scanAhead(): Promise<void> {
    if (this.entry.repository?.openNode && this.#parts.timing !== 'directly') await this.#watch.scan(false);
  }

  /** Does what can be done before any service stops. `scanningAhead` is the result of `scanAhead`. */
  async prepare(scanningAhead: Promise<void>): Promise<void> {
    this.#format = (await openResticCopy(this.#parts)) ?? this.#format;
    await scanningAhead;
    const durationMs = await this.#measure(() => this.#format.prepare());
    const { hasCopy, isWatched, isIncremental } = this.#format;
    if (hasCopy && isIncremental) this.#passesMs.push(durationMs);
    if (!hasCopy && isWatched) await this.#copyLive(!isIncremental);
  }

  /** Scans the data, and returns whether the copy has equalled it from before the copy was made until this call. */
  async confirm(): Promise<boolean> {
    const { hasCopy, isWatched, isIncremental } = this.#format;
    if (!hasCopy || this.#watch.baseline === null || (isIncremental && !isWatched)) return false;
    await this.#watch.scan(isWatched);
    if (this.#watch.isUnchanged) this.#format.confirmUnchanged();
    return this.#watch.isUnchanged;
  }

  /**
   * Copies data that has changed again while the services still run. With `mayHoldStill`, it does so if the data has
   * come to rest, and otherwise only if that shortens the stop. Returns whether it made a copy.
   */
  async copyAgain(mayHoldStill: boolean): Promise<boolean> {
    let isReplaced = false;
    const durationMs = await this.#measure(async () => {
      isReplaced = await this.#format.replaceStaleCopy();
    });
    if (isReplaced) {
      this.#passesMs.push(durationMs);
      return true;
    }
    const [firstPassMs = 0, ...later] = this.#passesMs;
    if (this.needsUpdate && firstPassMs >= SLOW_PASS_MS && later.length === 0) return this.#copyLive(false);
    return mayHoldStill && this.#copyLive(true);
  }

  /**
   * Returns the scan that has followed `since`. If the copy needed none, `mayScan` allows one, which has no effect on the
   * copy.
   */
  async scanAfter(since: PayloadFingerprint, mayScan: boolean): Promise<PayloadFingerprint | null> {
    const { latest, options } = this.#watch;
    if (latest !== since) return latest;
    if (mayScan && this.#extraScan?.since !== since) {
      const scanning = this.#context.payloads.fingerprint(this.entry.source, { ...options, mayUseHelper: true, since });
      this.#extraScan = { since, scan: await scanning.catch(ignoreFault) };
    }
    return this.#extraScan?.since === since ? this.#extraScan.scan : null;
  }

  /** Reads the SQLite files of the live data. It has no effect on the copy. */
  async digestDatabases(paths: readonly string[]): Promise<ReadonlyMap<string, string>> {
    const { payloads, signal } = this.#context;
    return paths.length === 0 ? new Map() : await payloads.digestSqliteFiles(this.entry.source, paths, signal);
  }

  /** Throws if the data cannot be read, so that no service is stopped for a read that is bound to fail. */
  async assertReadable(): Promise<void> {
    if (!this.#format.hasCopy) await this.#context.payloads.assertReadable(this.entry.source, this.#watch.options);
  }

  /** Call this if `confirm` has rejected the copy while the services are stopped. It may throw ReuseFailed. */
  assertWorthReading(): void {
    this.#format.assertWorthReading();
  }

  /** Brings the copy up to date, or reads the data if there is none. */
  async complete(isDowntime: boolean): Promise<void> {
    this.#isScanOutdated = true;
    // The read itself notices only a file that changes while that same file is open.
    const scan = (since?: PayloadFingerprint): Promise<PayloadFingerprint | null> =>
      this.#context.payloads.fingerprint(this.entry.source, {
        ...this.#watch.options,
        mayUseHelper: true,
        isBestEffort: true,
        since,
      });
    const before = this.#hasOtherWriters() ? await scan() : null;
    await this.#format.copy(isDowntime ? 'downtime' : 'final');
    const after = before && (await scan(before));
    const isChanged = after !== null && after.dataFiles.digest !== before?.dataFiles.digest;
    // No file shows a removal.
    this.#changedAround = isChanged ? Math.max(after.dataFiles.changed.length, 1) : 0;
  }

  /** Stores the copy. It needs nothing more of the live data. */
  async store(): Promise<PayloadRecord> {
    const record = await this.#format.store();
    await this.close();
    const services = this.#context.listLiveWriters(this.entry);
    const changedFiles = this.#countChangedFiles();
    if (services.length === 0) return record;
    if (changedFiles > 0)
      this.#context.note(
        `warning: ${plural(changedFiles, 'file')} of ${this.entry.label} changed during the read, because ${services.join(', ')} kept running`,
      );
    return { ...record, live: { services, changedFiles } };
  }

  offerForReuse(hasHeldStill: boolean): Promise<void> {
    return this.#format.offerForReuse(hasHeldStill);
  }

  /** Frees the disk space and the helper container. It is idempotent. */
  close(): Promise<void> {
    return this.#format.close();
  }

  /**
   * Copies the data once while the services run, and returns whether that worked. With `mustBeAtRest`, it does not try
   * if the data changes even between two scans just before, because the next scan would reject that copy.
   */
  async #copyLive(mustBeAtRest: boolean): Promise<boolean> {
    const watch = this.#watch;
    if (!mustBeAtRest) await watch.passBarrier();
    else if (!(await watch.passBarrierAtRest())) return false;
    const copy = (): Promise<void> =>
      this.#format.copy('live').catch(async (error: unknown) => {
        // Files that change under a reader can fail it in many ways. If the data is unreadable, a later read says so.
        const mayBeTorn = error instanceof Fault && error.code === 'PAYLOAD_FAILED' && watch.baseline !== null;
        if (!mayBeTorn || (await watch.scan(true))?.digest === watch.baseline) throw error;
      });
    this.#passesMs.push(await this.#measure(copy));
    return this.#format.hasCopy;
  }

  #hasOtherWriters(): boolean {
    return this.#context.listLiveWriters(this.entry).some((writer) => !this.entry.services.includes(writer));
  }

  /** What a container outside the stack writes to logs and caches does not make the archive partial. */
  #countChangedFiles(): number {
    if (!this.#hasOtherWriters()) return this.#changedFiles.size;
    if (this.entry.isExpendable) return 0;
    return Math.max(this.#changedAround, [...this.#changedFiles].filter((path) => mayHoldData(path, 1)).length);
  }

  async #measure(work: () => Promise<void>): Promise<number> {
    const { clock } = this.#context.deps;
    const startedAtMs = clock.nowMs();
    await work();
    return clock.nowMs() - startedAtMs;
  }

  /** A `live` pass counts no changed files, because the next scan decides whether its result is valid. */
  #startPass(activity: string, pass: Pass, totalBytes: number | null): ReadPayloadOptions {
    const { signal, note, onStep = note, report, listLiveWriters } = this.#context;
    const { exclude, identity } = this.entry;
    const changedFiles = new Set<string>();
    this.#changedFiles = changedFiles;
    onStep(activity);
    return {
      signal,
      exclude,
      // Changes are also expected in a folder that a restore rebuilds from a database dump. Its contents are left out,
      // but the database server keeps running and changes the folder itself.
      allowChanging: pass === 'live' || listLiveWriters(this.entry).length > 0 || identity.rebuilt !== undefined,
      onChanged: (path) => void (pass === 'live' || changedFiles.add(path)),
      onProgress: (doneBytes) => report(activity, doneBytes, totalBytes),
      onStall: (detail) =>
        this.#warnOfStall(detail, pass === 'downtime' ? '; quiesced services stay down until the read ends' : ''),
    };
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
