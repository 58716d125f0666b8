// Tells whether a volume or folder has changed since it was copied. A scan gives a fingerprint of the data, by which
// changes are found. A write barrier makes sure that every later write changes that fingerprint.
import type {
  FingerprintPayloadOptions,
  PayloadFingerprint,
  PayloadSource,
  Payloads,
} from '../../../ports/payloads.ts';

export class DataWatch {
  /** The paths that the scans last saw change. */
  changedPaths: readonly string[] = [];
  /** The files that may hold data, and that any scan saw change. */
  readonly changedDataFiles = new Set<string>();
  /** The newest fingerprint. Null if the data was not scanned, or if a scan proves nothing about it. */
  latest: PayloadFingerprint | null = null;
  /**
   * The data's fingerprint from before the last write barrier. Whatever was read since is valid while the data keeps
   * this digest.
   */
  baseline: string | null = null;
  readonly options: Omit<FingerprintPayloadOptions, 'mayUseHelper' | 'since'>;
  readonly #payloads: Payloads;
  readonly #source: PayloadSource;

  constructor(payloads: Payloads, source: PayloadSource, options: DataWatch['options']) {
    this.options = options;
    this.#payloads = payloads;
    this.#source = source;
  }

  /** Whether the last scan found the data as it was at the baseline. */
  get isUnchanged(): boolean {
    return this.baseline !== null && this.baseline === this.latest?.digest;
  }

  /** `mayUseHelper` also scans data that only a helper container can reach. */
  async scan(mayUseHelper: boolean): Promise<PayloadFingerprint | null> {
    const options = { ...this.options, mayUseHelper, since: this.latest ?? undefined };
    this.latest = await this.#payloads.fingerprint(this.#source, options);
    if (this.latest?.changedPaths.length) this.changedPaths = this.latest.changedPaths;
    for (const path of this.latest?.dataFiles.changed ?? []) this.changedDataFiles.add(path);
    return this.latest;
  }

  /**
   * Waits for a write barrier, and takes the latest scan as the new baseline. Only call this right before a read, because
   * an earlier copy is not valid for the new baseline.
   */
  async passBarrier(): Promise<void> {
    const scan = this.latest;
    this.baseline = scan && (await scan.awaitBarrier()) ? scan.digest : null;
  }

  /** Like `passBarrier`, but keeps the old baseline and returns false if the data changes even during the barrier. */
  async passBarrierAtRest(): Promise<boolean> {
    const scan = this.latest;
    if (!scan || !(await scan.awaitBarrier()) || (await this.scan(true))?.digest !== scan.digest) return false;
    this.baseline = scan.digest;
    return true;
  }
}
