// Copies a volume, folder or file as a tar. The cheapest way that works is used: the tar of the last backup if the data is
// unchanged, else an advance copy on the data's disk that a stop only has to update, else a read of everything.
import type { PayloadRecord } from '../../../core/archive/payload.ts';
import { Fault, ignoreFault } from '../../../core/fault.ts';
import type {
  PayloadFingerprint,
  PayloadReading,
  ReadPayloadOptions,
  StagedPayload,
  StagePayloadOptions,
} from '../../../ports/payloads.ts';
import type { ReusablePayload } from '../../../state/records/backup.ts';
import { readLastManifest } from '../blob-writer.ts';
import { DowntimeRead } from './downtime-read.ts';
import { type CopyParts, type FormatCopy, type Pass, ReuseFailed } from './format-copy.ts';

export class TarCopy implements FormatCopy {
  readonly isWatched: boolean;
  readonly #parts: CopyParts;
  #reused: ReusablePayload | null = null;
  #staged: StagedPayload | null = null;
  #downtimeRead: DowntimeRead | null = null;
  /** Set once a tar is in the store. */
  #record: PayloadRecord | null = null;
  #hasTriedStaging = false;
  #expectedBytes: number | null = null;

  constructor(parts: CopyParts) {
    this.isWatched = parts.timing === 'while-still';
    this.#parts = parts;
  }

  get hasCopy(): boolean {
    return (this.#reused ?? this.#staged ?? this.#record) !== null;
  }

  get isIncremental(): boolean {
    return this.#staged !== null;
  }

  async prepare(): Promise<void> {
    const { watch, context } = this.#parts;
    const scan = await watch.scan(this.isWatched);
    this.#expectedBytes = scan?.sizeBytes ?? (await this.#findLastSize());
    const isReusable = scan !== null && this.#isReusable(scan);
    if (isReusable && context.mayReuse) this.#reused = (await context.reusable?.retain(scan.digest)) ?? null;
    if (this.#reused) watch.baseline = this.#reused.fingerprint;
    else if (!(await this.#stage()) && !this.isWatched && isReusable) await watch.passBarrier();
  }

  replaceStaleCopy(): Promise<boolean> {
    this.#dropReused();
    return this.#stage();
  }

  async copy(pass: Pass): Promise<void> {
    const { entry, context } = this.#parts;
    this.#dropReused();
    this.#record = null;
    if (this.#staged) {
      const isUpdated = await this.#updateStaged(this.#staged, pass);
      if (isUpdated || pass === 'live') return;
    }
    const reading = context.payloads.read(entry.source, this.#startPass(`reading ${entry.label}`, pass));
    if (pass !== 'downtime') {
      this.#record = await this.#storeTar(reading);
      return;
    }
    this.#downtimeRead = new DowntimeRead(this.#parts, reading, (relayed) => this.#storeTar(relayed));
    await this.#downtimeRead.read();
  }

  confirmUnchanged(): void {
    // An advance copy finds the changed files by their metadata at each update.
  }

  /** An advance copy and a second short stop cost less downtime than reading everything now. */
  assertWorthReading(): void {
    if (this.#reused && this.#gainsFromStaging())
      throw new ReuseFailed(`${this.#parts.entry.label} changed just before the stop`);
  }

  async store(): Promise<PayloadRecord> {
    const { label } = this.#parts.entry;
    if (this.#reused) return this.#verifyReused(this.#reused);
    if (this.#staged)
      this.#record = await this.#storeTar(this.#staged.read(this.#startPass(`storing the copy of ${label}`, 'final')));
    else if (this.#downtimeRead) this.#record = await this.#downtimeRead.finish();
    if (!this.#record) throw new Error(`${label} is stored before it was read`);
    return this.#record;
  }

  /**
   * The tar is offered only if the data stayed the same across the stop and the restart. A service that writes whenever
   * it stops would otherwise make every backup start over, and the read of a disk that was unmounted meanwhile would be
   * reused.
   */
  async offerForReuse(hasHeldStill: boolean): Promise<void> {
    const { watch, context } = this.#parts;
    const { baseline, latest } = watch;
    if (this.#reused) return context.reusable?.keep(this.#reused);
    if (!this.#record || baseline === null || !latest || !this.#isReusable(latest)) return;
    // A restore or a deploy may have taken the data away since the read.
    if (hasHeldStill || (await watch.scan(this.isWatched).catch(ignoreFault))?.digest === baseline)
      context.reusable?.add(baseline, this.#record);
  }

  async close(): Promise<void> {
    await Promise.allSettled([this.#staged?.discard(), this.#downtimeRead?.close()]);
  }

  #startPass(activity: string, pass: Pass): ReadPayloadOptions {
    const options = this.#parts.startPass(activity, pass, this.#staged?.sizeBytes ?? this.#expectedBytes);
    // restic compresses and deduplicates by itself.
    return { ...options, plain: this.#parts.entry.repository !== null };
  }

  async #storeTar({ stream, done }: PayloadReading): Promise<PayloadRecord> {
    const { identity, repository } = this.#parts.entry;
    const { stack, writer, signal } = this.#parts.context;
    if (!repository) return { ...identity, format: 'tar+zstd', blob: await writer.put(stream), ...(await done) };
    return { ...identity, format: 'tar', ...(await repository.put(stream, { stack, signal })), ...(await done) };
  }

  /** A tar that goes to restic never reuses the last backup, because each archive gets a restic snapshot of its own. */
  #isReusable({ isReusable }: PayloadFingerprint): boolean {
    const { entry, context } = this.#parts;
    return isReusable && context.reusable !== null && entry.repository === null;
  }

  #dropReused(): void {
    if (!this.#reused) return;
    this.#reused = null;
    this.#parts.watch.baseline = null;
  }

  async #verifyReused(payload: ReusablePayload): Promise<PayloadRecord> {
    const { reusable, signal, note, onStep = note, report } = this.#parts.context;
    const { label, identity } = this.#parts.entry;
    const activity = `verifying the last backup of ${label}`;
    onStep(`${label} is unchanged; verifying its last backup`);
    const onBytes = (doneBytes: number) => report(activity, doneBytes, payload.stored.blob.sizeBytes);
    if (!(await reusable?.isIntact(payload, signal, onBytes)))
      throw new ReuseFailed(`the last backup of ${label} is damaged or unreadable`);
    return { ...identity, ...payload.stored };
  }

  /** The size in the last backup is the only cheap estimate for data that this process cannot see. */
  async #findLastSize(): Promise<number | null> {
    const { deps, stack, waits } = this.#parts.context;
    const last = await waits.waitFor(readLastManifest(deps, stack));
    return last?.payloads.find(({ name }) => name === this.#parts.entry.identity.name)?.plainBytes ?? null;
  }

  #gainsFromStaging(): boolean {
    const { timing, entry, context } = this.#parts;
    return (timing === 'before-stop' || timing === 'while-still') && context.listLiveWriters(entry).length === 0;
  }

  /**
   * Makes the advance copy, which includes a write barrier. Returns false if the copy has been tried before, or is of no
   * use.
   */
  async #stage(): Promise<boolean> {
    const { entry, context, watch } = this.#parts;
    if (this.#hasTriedStaging || !this.#gainsFromStaging()) return false;
    this.#hasTriedStaging = true;
    const options: StagePayloadOptions = {
      ...watch.options,
      scanned: watch.latest,
      onProgress: (doneBytes, totalBytes) => context.report(`copying ${entry.label}`, doneBytes, totalBytes),
    };
    this.#staged = await context.payloads.stage(entry.source, options).catch((error) => this.#skipStaging(error));
    watch.baseline = this.#staged && (watch.latest?.digest ?? null);
    return this.#staged !== null;
  }

  /** Returns false if the update failed and the advance copy was given up. */
  async #updateStaged(staged: StagedPayload, pass: Pass): Promise<boolean> {
    const { signal } = this.#parts.context;
    try {
      await (pass === 'live' ? staged.refresh(signal) : staged.update(signal));
      return true;
    } catch (error) {
      this.#staged = null;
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
    const { signal, note } = this.#parts.context;
    if (signal.aborted || !(error instanceof Fault) || error.code === 'PAYLOAD_STALLED') throw error;
    const consequence = this.isWatched
      ? 'a stop would have to read all of it'
      : 'all of it is read during the downtime';
    note(`cannot copy ${this.#parts.entry.label} in advance, so ${consequence}: ${error.message}`);
    return null;
  }
}
