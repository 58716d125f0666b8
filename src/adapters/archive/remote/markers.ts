// Keeps garbage collection from deleting what another process is writing to a remote store. S3 and SFTP offer no locks,
// so writers and collectors announce themselves with marker objects. Each writes its own marker before it lists the
// others, so of two concurrent processes at least one sees the other.
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { Fault, ignoreCodes } from '../../../core/fault.ts';
import type { RemoteObjectInfo, RemoteObjects } from './remote-objects.ts';

/**
 * Holds a marker for each writer with blobs that no manifest references yet. The marker lists the members of any group
 * archive being stored.
 */
export const WRITER_MARKERS = 'notes/writers/';
/** Holds a marker for each running garbage collection or removal. */
export const COLLECTOR_MARKERS = 'notes/collectors/';

/** How often a writer renews its marker while it has blobs that no manifest references yet. */
const HEARTBEAT_MS = 5 * 60_000;
/** How long a writer's marker is valid, according to the server's clock. */
export const WRITER_TTL_MS = 60 * 60_000;
/**
 * How long the marker of a garbage collection is valid. That is well beyond the time at which the collection stops
 * deleting, because its last deletion may be delayed.
 */
const COLLECTOR_TTL_MS = 10 * 60_000;
const DELETE_WINDOW_MS = 2 * 60_000;
const COLLECTOR_WAIT_MS = 20 * 60_000;
const ENDED_SUFFIX = '.ended';
const POLL_MS = 250;
const MAX_MARKER_BYTES = 1024 * 1024;

interface WriterMarker {
  readonly key: string;
  /** The time of the write according to the local monotonic clock. */
  readonly writtenMs: number;
  /** The time of the write according to the server's clock. */
  readonly serverMs: number;
}

export class RemoteMarkers {
  readonly writerId = randomBytes(12).toString('hex');
  readonly #objects: RemoteObjects;
  #markerCount = 0;
  /** The keys of this writer's markers that may still exist on the server. */
  readonly #markerKeys = new Set<string>();
  #marker: Promise<WriterMarker> | null = null;
  /** The members of group archives that are being stored. They must not be removed meanwhile. */
  readonly pendingMembers = new Set<string>();
  #heartbeat: NodeJS.Timeout | null = null;

  constructor(objects: RemoteObjects) {
    this.#objects = objects;
  }

  /**
   * Ensures that this writer has a current marker in the store. It then waits for every garbage collection that may
   * have started too early to see that marker.
   */
  async registerWriter(forceNewMarker = false): Promise<WriterMarker> {
    const current = forceNewMarker ? null : await this.#marker?.catch(() => null);
    if (current && performance.now() - current.writtenMs < 2 * HEARTBEAT_MS) return current;
    const previous = this.#marker ?? Promise.resolve(null);
    const acquiring = previous.catch(() => null).then(() => this.#acquireMarker());
    this.#marker = acquiring;
    this.#heartbeat ??= setInterval(() => this.#renewMarker(), HEARTBEAT_MS).unref();
    return await acquiring;
  }

  async unregisterWriter(): Promise<void> {
    if (this.#marker === null) return;
    this.#marker = null;
    if (this.#heartbeat !== null) clearInterval(this.#heartbeat);
    this.#heartbeat = null;
    await this.#removeMarkers(null);
  }

  /**
   * Runs `work` while a marker in the store tells writers that objects are being deleted. `mayDelete` turns false well
   * before that marker expires. A full store must still be pruned, so there `work` runs without the marker.
   */
  async asCollector<T>(
    work: (collector: {
      readonly otherWriters: readonly RemoteObjectInfo[];
      readonly isMarked: boolean;
      readonly mayDelete: () => boolean;
    }) => Promise<T>,
  ): Promise<T> {
    const key = `${COLLECTOR_MARKERS}${randomBytes(12).toString('hex')}`;
    const startedMs = performance.now();
    const serverMs = await this.#objects.write(key, Buffer.from('{}')).catch(ignoreCodes('ARCHIVE_NO_SPACE'));
    try {
      return await work({
        otherWriters: await this.listOtherWriters(serverMs ?? Date.now()),
        isMarked: serverMs !== null,
        mayDelete: () => performance.now() - startedMs < DELETE_WINDOW_MS,
      });
    } finally {
      // If the credentials may not delete, the marker is emptied instead. Otherwise every writer would wait until it
      // expires. A locked bucket refuses that too, and gets a second, empty marker that cancels the first.
      await this.#objects
        .remove(key)
        .catch(() => this.#objects.write(key, new Uint8Array()))
        .catch(() => this.#objects.write(key + ENDED_SUFFIX, new Uint8Array()))
        .catch(() => {});
    }
  }

  /** Lists the markers of other writers that are still valid at `nowMs`. */
  async listOtherWriters(nowMs: number): Promise<readonly RemoteObjectInfo[]> {
    return (await this.#objects.list(WRITER_MARKERS)).filter(
      ({ key, modifiedAtMs }) =>
        !key.startsWith(WRITER_MARKERS + this.writerId) && nowMs - modifiedAtMs < WRITER_TTL_MS,
    );
  }

  /** Returns a test of whether this writer or another is storing a group archive that includes an archive. */
  async readPendingMembers(otherWriters: readonly RemoteObjectInfo[]): Promise<(id: string) => boolean> {
    const texts: string[] = [];
    for (const writer of otherWriters) {
      const memberIds = await this.#objects.read(writer.key, MAX_MARKER_BYTES);
      if (memberIds !== null) texts.push(Buffer.from(memberIds).toString('latin1'));
    }
    return (id) => this.pendingMembers.has(id) || texts.some((text) => text.includes(id));
  }

  /** Writes a marker and waits for the running collectors. Calls must not overlap. */
  async #acquireMarker(): Promise<WriterMarker> {
    const marker = await this.#writeMarker();
    const endMs = performance.now() + COLLECTOR_WAIT_MS;
    // Wait only for the collectors that are running now. Later ones see the marker.
    for (let pending = await this.#listCollectors(marker); pending.length > 0;) {
      if (performance.now() > endMs)
        throw new Fault(
          'LOCK_HELD',
          `timed out waiting for garbage collection of the archive store ${this.#objects.url}`,
        );
      await sleep(POLL_MS * (0.5 + Math.random()));
      const running = new Set(await this.#listCollectors(marker));
      pending = pending.filter((key) => running.has(key));
    }
    await this.#removeMarkers(marker.key);
    return marker;
  }

  /** Uses a new key each time, so that the previous marker stays in place until the new one exists. */
  async #writeMarker(): Promise<WriterMarker> {
    const key = `${WRITER_MARKERS}${this.writerId}-${this.#markerCount++}`;
    this.#markerKeys.add(key);
    const writtenMs = performance.now();
    const serverMs = await this.#objects.write(key, Buffer.from(JSON.stringify([...this.pendingMembers])));
    return { key, writtenMs, serverMs };
  }

  async #removeMarkers(exceptKey: string | null): Promise<void> {
    for (const key of [...this.#markerKeys])
      if (key !== exceptKey) {
        this.#markerKeys.delete(key);
        // A leftover marker only delays garbage collection until it expires.
        await this.#objects.remove(key).catch(() => {});
      }
  }

  /**
   * Renews the marker, unless it may have expired already. In that case the next write registers again and waits for
   * collectors.
   */
  #renewMarker(): void {
    if (this.#marker === null) return;
    this.#marker = this.#marker.then(async (current) => {
      if (performance.now() - current.writtenMs > WRITER_TTL_MS / 2) return current;
      const written = await this.#writeMarker().catch(() => null);
      if (written === null) return current;
      // The writer may have unregistered during the renewal.
      if (!this.#markerKeys.has(current.key)) await this.#removeMarkers(null);
      else await this.#removeMarkers(written.key);
      return written;
    });
    this.#marker.catch(() => {});
  }

  /** Returns the marker keys of the running collectors. */
  async #listCollectors(marker: WriterMarker): Promise<readonly string[]> {
    const nowMs = marker.serverMs + (performance.now() - marker.writtenMs);
    const markers = await this.#objects.list(COLLECTOR_MARKERS);
    const keys = new Set(markers.map(({ key }) => key));
    return markers
      .filter((collector) => !keys.has(collector.key + ENDED_SUFFIX))
      .filter((collector) => collector.sizeBytes > 0 && nowMs - collector.modifiedAtMs < COLLECTOR_TTL_MS)
      .map((collector) => collector.key);
  }
}
