// Reads a volume or folder as a tar stream, and restores such a stream into a new target, which it then verifies.
// An incomplete read fails, and a live volume is never written to.
import type { DataFiles } from '../core/archive/exit-writes.ts';
import type { PayloadRecord } from '../core/archive/payload.ts';
import type { PayloadPart } from '../core/archive/payload-part.ts';
import type { DataLocation, DataMover } from './data-mover.ts';
import type { OpenCaptureOptions, StoredTree, TreeCapture } from './trees.ts';

/** The volume or folder to read. A folder must not resolve to a path outside the project folder `within`. */
export type PayloadSource =
  | { readonly kind: 'volume'; readonly name: string }
  | ({ readonly kind: 'folder' } & PathSource)
  /** A single file is read as a folder that holds only this file, and is restored as such a folder. */
  | ({ readonly kind: 'file' } & PathSource);

interface PathSource {
  readonly path: string;
  readonly within: string;
  /** On Swarm, the mounted path that leads to `path`. It tells which node to read. */
  readonly mount?: string;
}

/** The volume or folder that a write creates. It is removed if the write fails. */
export type PayloadTarget =
  | {
      readonly kind: 'volume';
      readonly name: string;
      /** Default `local`. */
      readonly driver?: string;
      readonly driverOpts?: Readonly<Record<string, string>>;
      readonly labels?: Readonly<Record<string, string>>;
    }
  | { readonly kind: 'folder'; readonly path: string; readonly within: string };

export type NewVolume = Extract<PayloadTarget, { kind: 'volume' }>;

/** The fields of a payload record that are known before its blob is stored. */
export type PayloadFacts = Pick<
  PayloadRecord,
  'plainDigest' | 'plainBytes' | 'contentBytes' | 'entries' | 'root' | 'ownerBase' | 'way' | 'notCaptured'
>;

export interface PayloadReading {
  /**
   * The compressed or plain tar stream, which can be iterated once. It throws if the read fails, so a stream that ends
   * normally is complete. Leaving the iteration early cancels the read.
   */
  readonly stream: AsyncIterable<Uint8Array>;
  /** Settles once the stream has ended, with the same Fault when it failed. Nothing is read before the stream is iterated. */
  readonly done: Promise<PayloadFacts>;
}

export interface ReadPayloadOptions {
  readonly signal: AbortSignal;
  /**
   * Globs relative to the root, such as `cache/*`. A `*` does not match a slash. Excluding a folder excludes its
   * contents.
   */
  readonly exclude?: readonly string[];
  /** Returns an uncompressed tar, for a store that compresses or deduplicates itself. Default: false. */
  readonly plain?: boolean;
  /** Accepts files that change during the read. By default they cause PAYLOAD_CHANGED. */
  readonly allowChanging?: boolean;
  /**
   * With `allowChanging`, receives each file that was seen to change. Files that shrink or vanish are accepted only if
   * this is set, because the caller must record that data is missing.
   */
  readonly onChanged?: (path: string) => void;
  /** Receives the number of uncompressed bytes read so far. */
  readonly onProgress?: (doneBytes: number) => void;
  /** Receives progress warnings while no data arrives, before the read fails with PAYLOAD_STALLED. */
  readonly onStall?: (message: string) => void;
}

export interface StagePayloadOptions extends Pick<ReadPayloadOptions, 'signal' | 'exclude' | 'onStall'> {
  readonly onProgress?: (doneBytes: number, totalBytes: number) => void;
  /** A fingerprint that was just taken. Its size tells early that the data is too small or too large to be staged. */
  readonly scanned?: PayloadFingerprint | null;
}

export interface FingerprintPayloadOptions extends Pick<ReadPayloadOptions, 'signal' | 'exclude' | 'onStall'> {
  /** Also scans data that only a helper container can reach. Default: false. */
  readonly mayUseHelper?: boolean;
  /** Also scans data whose changes might not show in its metadata. An equal digest then proves nothing. */
  readonly isBestEffort?: boolean;
  /** An earlier fingerprint of the same data. */
  readonly since?: PayloadFingerprint | undefined;
  /** The names of files or folders to look out for. They may have `*` and ranges such as `[0-9]`. */
  readonly soughtNames?: readonly string[];
}

/** A private copy, on disk, of a volume or folder that is still in use. It does not outlive this process. */
export interface StagedPayload {
  /** Copies again what has changed, while the data is still in use. After a failure the copy is useless. */
  refresh(signal: AbortSignal): Promise<void>;
  /** Makes the copy equal to the data, which nothing may write meanwhile. After a failure the copy is useless. */
  update(signal: AbortSignal): Promise<void>;
  /** The size of the uncompressed tar. */
  readonly sizeBytes: number;
  /**
   * Returns what `Payloads.read` would have returned at the time of `update`. Without an update, the result is valid
   * only if the data did not change during the last copy or refresh.
   */
  read(options: ReadPayloadOptions): PayloadReading;
  /** Frees the disk space. It is idempotent. */
  discard(): Promise<void>;
}

/** Identifies the state of a volume or folder by its metadata. */
export interface PayloadFingerprint {
  readonly digest: string;
  /** An estimate of the size of the uncompressed tar. */
  readonly sizeBytes: number;
  readonly entryCount: number;
  /** The newest ctime, by the clock of the data's node. */
  readonly newestChangeMs: number;
  /** Up to ten of the paths that have changed since the fingerprint `since`. */
  readonly changedPaths: readonly string[];
  readonly dataFiles: DataFiles;
  /** The `soughtNames` that match no entry at any depth. */
  readonly absentNames: readonly string[];
  /** Whether a later backup may skip the data if it finds the same digest. Small data is simply read again. */
  readonly isReusable: boolean;
  /**
   * Waits for a write barrier. Once this returns true, every write to the data changes the digest, so a read that
   * starts later is valid for as long as the digest stays the same. `Payloads.stage` includes such a barrier.
   */
  awaitBarrier(): Promise<boolean>;
}

/** A payload that was read to the local disk, so that it can be uploaded later. It does not outlive this process. */
export interface HeldPayload {
  readonly reading: PayloadReading;
  /** False if the disk lacked the space. The rest is then read from the live data when `reading` gets that far. */
  readonly isComplete: boolean;
  /** Frees the disk space. It is idempotent. */
  discard(): Promise<void>;
}

export interface WritePayloadOptions {
  readonly signal: AbortSignal;
  /** Receives the uncompressed bytes done so far in each pass over the data. Most writes need no `checking`. */
  readonly onProgress?: (pass: 'checking' | 'writing' | 'verifying', doneBytes: number) => void;
  /** The record to verify against. Its format defaults to `tar+zstd`. */
  readonly expected: Pick<PayloadRecord, 'plainDigest' | 'plainBytes' | 'entries' | 'root'> &
    Partial<Pick<PayloadRecord, 'format' | 'ownerBase' | 'way'>>;
  /** Restores only this part. The blob is still checked as a whole. */
  readonly part?: PayloadPart | undefined;
  /**
   * Called before the target is filled, and before a failed write removes it. It throws if another process may have
   * created its own target of that name since, which is then left alone.
   */
  readonly assertOwnership?: () => void;
}

export interface PayloadWritten {
  readonly way: PayloadRecord['way'];
  /** The metadata that the target refused or the transport cannot set. Empty if everything was restored. */
  readonly notRestored: readonly string[];
}

export interface VolumeFacts {
  readonly name: string;
  readonly driver: string;
  readonly driverOpts: Readonly<Record<string, string>>;
  readonly labels: Readonly<Record<string, string>>;
  /** The volume's path on the engine's host. */
  readonly mountpoint: string;
  /** The creation time that the engine reports. It distinguishes a recreated volume of the same name. */
  readonly createdAt: string;
}

export interface Disk {
  /** Identifies the file system. */
  readonly id: string;
  /** A path on the file system, for use in messages. */
  readonly path: string;
  readonly freeBytes: number;
  /** Where the file system is mounted above `path`, if that is known. */
  readonly mountPoint?: string | undefined;
  /** Its type, such as `ext4` or `nfs4`, if that is known. */
  readonly fileSystem?: string | undefined;
}

export type ReadCheckOptions = Pick<ReadPayloadOptions, 'signal' | 'exclude'>;

export interface Payloads extends DataMover {
  /** Faults: PAYLOAD_MISSING, PAYLOAD_FAILED, PAYLOAD_CHANGED, PAYLOAD_STALLED, PAYLOAD_NO_WAY, CANCELLED, ENGINE_*. */
  read(source: PayloadSource, options: ReadPayloadOptions): PayloadReading;
  /**
   * Copies data while services write to it. Returns null if it is small or not on the host path, and throws if a copy is
   * not possible, for example PAYLOAD_NO_SPACE.
   */
  stage(source: PayloadSource, options: StagePayloadOptions): Promise<StagedPayload | null>;
  /** Returns null if the data cannot be scanned, or if a change to it might not show in its metadata. */
  fingerprint(source: PayloadSource, options: FingerprintPayloadOptions): Promise<PayloadFingerprint | null>;
  /** Reads the rest of a `read` to the local disk right away, so that it can be uploaded later. */
  hold(reading: PayloadReading, signal: AbortSignal): Promise<HeldPayload>;
  /** Lets restic back up the data on its node. If this returns an `obstacle`, the caller reads a tar instead. */
  openCapture(source: PayloadSource, options: OpenCaptureOptions): Promise<TreeCapture | { readonly obstacle: string }>;
  /** Estimates the size of the uncompressed tar. Returns null if there is no cheap way to do so. */
  measure(source: PayloadSource, options: StagePayloadOptions): Promise<number | null>;
  /** Throws the Fault for what `findReadObstacle` describes. */
  assertReadable(source: PayloadSource, options: ReadCheckOptions): Promise<void>;
  /** Returns why `read` would fail for lack of access or of the data itself, or null. It reads no content. */
  findReadObstacle(source: PayloadSource, options: ReadCheckOptions): Promise<string | null>;
  /**
   * Returns why the contents of a location, which need not exist, may not be replaced, or null. With `isDirect`, this
   * process must be able to write there without a helper container.
   */
  findWriteObstacle(
    location: DataLocation,
    signal: AbortSignal,
    options?: { readonly isDirect: boolean },
  ): Promise<string | null>;
  /**
   * Creates the target, validates and extracts the blob, and verifies the result. `open` may be called more than once,
   * and must restart the stream each time. A failure removes the target.
   * Faults: PAYLOAD_EXISTS, PAYLOAD_CORRUPT, PAYLOAD_HOSTILE,
   * PAYLOAD_UNVERIFIED, PAYLOAD_STALLED, PAYLOAD_NO_SPACE, PAYLOAD_FAILED, PAYLOAD_NO_WAY, CANCELLED, ENGINE_*.
   */
  write(
    open: () => AsyncIterable<Uint8Array>,
    target: PayloadTarget,
    options: WritePayloadOptions,
  ): Promise<PayloadWritten>;
  /**
   * Like `write`, but from a restic snapshot, and it may also throw ARCHIVE_DAMAGED. If restic cannot run on the node,
   * it throws PAYLOAD_NO_WAY with `needsRestic` as data.
   */
  writeTree(tree: StoredTree, target: PayloadTarget, options: WritePayloadOptions): Promise<PayloadWritten>;
  /** Throws PAYLOAD_EXISTS if the name is taken. */
  createVolume(volume: NewVolume, signal: AbortSignal): Promise<void>;
  /** Succeeds if the volume does not exist. */
  removeVolume(name: string, signal: AbortSignal): Promise<void>;
  inspectVolume(name: string, signal: AbortSignal): Promise<VolumeFacts | null>;
  /** Returns the engine's estimate, or null if it has none. This is slow on an engine with a lot of data. */
  volumeSizeBytes(name: string, signal: AbortSignal): Promise<number | null>;
  /** Returns the disk that holds the engine's volumes or a local folder, or null if this process cannot see it. */
  findDisk(location: 'volumes' | { readonly folder: string }, signal: AbortSignal): Promise<Disk | null>;
  /** Removes the helper containers of crashed processes and returns their names. */
  removeStaleHelpers(hasEnded: (owner: string) => boolean, signal: AbortSignal): Promise<readonly string[]>;
  close(): void;
}
