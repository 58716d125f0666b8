// Remembers which blob a backup made of data with a given fingerprint, so that the next backup need not read it again.
//
// If a backup finds the same fingerprint while the services run, it makes no advance copy. A service may write as it
// shuts down, so only a second comparison, after the stop, proves that the data is unchanged. If that one fails, a
// direct read could keep the services down for hours, so the backup starts them again and begins anew. This is rare,
// because the data of a service that writes at every stop never gets a fingerprint.
import type { PayloadRecord } from '../../../core/archive/payload.ts';
import { Fault } from '../../../core/fault.ts';
import type { ReusablePayload } from '../../../state/records/backup.ts';
import type { Dependencies } from '../../dependencies.ts';
import type { BlobStore } from '../store-waits.ts';

/** Limits how long a change that bypassed the file system's timestamps can stay out of the backups. */
const MAX_REUSE_MS = 7 * 86_400_000;

export class ReusablePayloads {
  readonly #deps: Dependencies;
  readonly #store: BlobStore;
  readonly #stack: string;
  readonly #previous: readonly ReusablePayload[];
  readonly #next = new Map<string, ReusablePayload>();
  /** The blobs that `retain` protected from garbage collection. The caller releases them. */
  readonly retainedDigests: string[] = [];

  /**
   * `store` must not fall back to replicas. With `isFull` nothing is reused, but the next backup can reuse this one.
   */
  constructor(deps: Dependencies, store: BlobStore, stack: string, isFull: boolean) {
    this.#deps = deps;
    this.#store = store;
    this.#stack = stack;
    this.#previous = isFull ? [] : (deps.state.stack.reusablePayloads.get(stack) ?? []);
  }

  /** Returns the last backup's payload with this fingerprint, if the store still has its blob. */
  async retain(fingerprint: string): Promise<ReusablePayload | null> {
    const found = this.#previous.find((payload) => payload.fingerprint === fingerprint);
    if (!found || found.windlass !== this.#deps.settings.version) return null;
    const ageMs = this.#deps.clock.nowMs() - found.readAtMs;
    if (ageMs < 0 || ageMs >= MAX_REUSE_MS) return null;
    const { digest, sizeBytes } = found.stored.blob;
    if (!(await this.#store.hasBlob(digest, sizeBytes))) return null;
    this.retainedDigests.push(digest);
    return found;
  }

  /**
   * Checks a blob before it is reused, by reading all of it. A backup that read the live data instead would have
   * replaced a damaged blob.
   */
  async isIntact({ stored }: ReusablePayload, signal: AbortSignal, onBytes: (bytes: number) => void): Promise<boolean> {
    let doneBytes = 0;
    try {
      for await (const chunk of this.#store.readBlob(stored.blob.digest, signal)) {
        doneBytes += chunk.length;
        onBytes(doneBytes);
      }
      return true;
    } catch (error) {
      if (signal.aborted || !(error instanceof Fault)) throw error;
      return false;
    }
  }

  /**
   * Offers a payload to the next backup. A reused payload keeps the time when its data was read, so that it expires.
   */
  keep(payload: ReusablePayload): void {
    this.#next.set(payload.fingerprint, payload);
  }

  /**
   * Offers a newly read payload to the next backup. The data must have had this fingerprint both before its write
   * barrier, the step after which every write shows in a fingerprint, and after its read.
   */
  add(fingerprint: string, record: PayloadRecord): void {
    const { format, blob, plainDigest, plainBytes, contentBytes, entries, root, way, notCaptured } = record;
    this.keep({
      fingerprint,
      windlass: this.#deps.settings.version,
      readAtMs: this.#deps.clock.nowMs(),
      stored: {
        format,
        blob,
        plainDigest,
        plainBytes,
        entries,
        root,
        ...(record.ownerBase && { ownerBase: record.ownerBase }),
        way,
        notCaptured,
        ...(contentBytes === undefined ? {} : { contentBytes }),
      },
    });
  }

  /** Replaces the stack's stored payloads with those of this backup. */
  save(): void {
    const { reusablePayloads } = this.#deps.state.stack;
    if (this.#next.size > 0) reusablePayloads.put(this.#stack, [...this.#next.values()]);
    else reusablePayloads.delete(this.#stack);
  }
}
