// The interface that tar and restic both implement for a backup. A rule that holds for both formats belongs in
// source-copy.ts, which drives this interface.
import type { PayloadRecord } from '../../../core/archive/payload.ts';
import type { BlobWriter as RepositoryWriter } from '../../../ports/blob-repository.ts';
import type { PayloadSource, Payloads, ReadPayloadOptions } from '../../../ports/payloads.ts';
import type { ReusablePayload } from '../../../state/records/backup.ts';
import type { Dependencies } from '../../dependencies.ts';
import type { ReportBytes } from '../../transfer-meter.ts';
import type { BlobWriter } from '../blob-writer.ts';
import type { StoreWaits } from '../store-waits.ts';
import type { DataWatch } from './data-watch.ts';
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
  /** Set if the stack mounts it only for logs, caches or sockets. */
  readonly isExpendable?: boolean;
  /** The node that has the data. */
  readonly node: string;
  /** Set if the data goes to restic. */
  readonly repository: RepositoryWriter | null;
}

/** What the sources of one backup share. */
export interface CopyContext {
  readonly deps: Dependencies;
  readonly stack: string;
  readonly payloads: Payloads;
  readonly writer: BlobWriter;
  readonly waits: StoreWaits;
  /** Null if this backup neither reuses payloads nor offers its own to the next one. */
  readonly reusable: ReusablePayloads | null;
  readonly mayReuse: boolean;
  /** The names that each scan looks out for, so that most data needs no separate search. */
  readonly soughtNames: readonly string[];
  readonly signal: AbortSignal;
  readonly onStep?: ((line: string) => void) | undefined;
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
 * One read of the data. A `live` pass runs beside the services, and the next scan decides whether its result is valid.
 * The other two give the result that is stored. Services wait for a `downtime` pass, and nothing waits for a `final` one.
 */
export type Pass = 'live' | 'downtime' | 'final';

/** What a format gets to copy one volume, folder or file. */
export interface CopyParts {
  readonly entry: SourceToRead;
  readonly context: CopyContext;
  readonly timing: CopyTiming;
  readonly watch: DataWatch;
  /** Announces a pass and returns the options of its read. */
  startPass(activity: string, pass: Pass, totalBytes: number | null): ReadPayloadOptions;
}

export interface FormatCopy {
  /** Whether there is a copy, which may be older than the data. */
  readonly hasCopy: boolean;
  /** Whether a pass reads only what has changed since the pass before it. */
  readonly isIncremental: boolean;
  /** Whether scans decide if the data must be copied again. Otherwise a stop reads it, whether or not it has changed. */
  readonly isWatched: boolean;
  /** Does what the format can do before the first pass, which may already give it a copy. */
  prepare(): Promise<void>;
  /** Call this when the data has changed. Returns whether the format has made a new copy without a pass. */
  replaceStaleCopy(): Promise<boolean>;
  /**
   * Makes one pass. A `downtime` pass returns as soon as it needs nothing more of the live data, and fails if the store
   * keeps it from getting there.
   */
  copy(pass: Pass): Promise<void>;
  /** Call this when a scan has shown that the data did not change during or since the last pass. */
  confirmUnchanged(): void;
  /** Throws ReuseFailed if starting the backup over costs less downtime than a `downtime` pass. */
  assertWorthReading(): void;
  /** Stores the copy. It needs nothing more of the live data. */
  store(): Promise<PayloadRecord>;
  /** Lets the next backup reuse the stored copy, if the format has a use for that. */
  offerForReuse(hasHeldStill: boolean): Promise<void>;
  /** Frees the disk space and the helper container. It is idempotent and never throws. */
  close(): Promise<void>;
}

/**
 * Thrown when the last backup of a volume or folder turns out not to be reusable, and the data was not copied ahead of
 * the stop either. The backup then starts over.
 */
export class ReuseFailed extends Error {}
