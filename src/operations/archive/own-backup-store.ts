// Lists, reads and writes the controller's own backups in one store. It ignores every entry that the controller's key
// did not sign.
import { toStream } from '../../core/async/to-stream.ts';
import { ignoreCodes } from '../../core/fault.ts';
import { type ControllerBackup, parseBackup } from '../../core/self-backup/contents.ts';
import {
  type BackupEntry,
  compareRanks,
  encodeEntry,
  parseEntry,
  type Rank,
  selectExpired,
} from '../../core/self-backup/entry.ts';
import type { BackupPlace, BackupSeal } from '../../ports/installation.ts';
import { describeStore } from '../../state/store-places.ts';
import { readArchiveBlob } from '../archive/read-archive.ts';

export class BackupStore {
  readonly place: BackupPlace;
  /** The store's name in messages. It is also the ID of the store's record in the state database. */
  readonly name: string;
  readonly #seal: BackupSeal;
  readonly #controller: string;
  /** The authentic entries of the last listing. An ID is the digest of its manifest, so they cannot change. */
  #known = new Map<string, BackupEntry>();
  /** The entries of earlier listings that are now away or read wrong. They may return, so they expire in their turn. */
  #missed: readonly BackupEntry[] = [];
  /** The entries of the last listing that nobody can use. A damaged one would block the garbage collection. */
  #unusable: readonly string[] = [];
  #lastCheck: { readonly mark: string; readonly entries: readonly BackupEntry[] } | null = null;

  constructor(place: BackupPlace, seal: BackupSeal, controller: string) {
    this.place = place;
    this.name = describeStore(place.replica);
    this.#seal = seal;
    this.#controller = controller;
  }

  /**
   * Lists the entries, newest first, by generation and then time. They are backups, or probes: entries without content,
   * with which a bootstrap asks a running controller for a sign of life.
   */
  async list(): Promise<readonly BackupEntry[]> {
    const known = new Map<string, BackupEntry>();
    const unusable: string[] = [];
    for (const listed of await this.place.store.list())
      if (listed.kind === 'damaged') {
        if (listed.code === 'ARCHIVE_DAMAGED' || listed.code === 'ARCHIVE_INVALID') unusable.push(listed.id);
      } else {
        const entry = this.#known.get(listed.id) ?? (await this.#readEntry(listed.id));
        if (entry) known.set(entry.id, entry);
      }
    this.#missed = [...this.#missed, ...this.#known.values()].filter(({ id }) => !known.has(id));
    [this.#known, this.#unusable] = [known, unusable];
    return [...known.values()].sort((a, b) => compareRanks(b, a));
  }

  /** Like `list`, but reuses the last entries unless a probe or the backup of a successor may have arrived. */
  async listIfChanged(): Promise<readonly BackupEntry[]> {
    if (this.place.changes === null) return await this.list();
    // The mark is read first, so that an entry that arrives during the listing changes the next mark.
    const mark = await this.place.changes.read();
    if (this.#lastCheck?.mark === mark) return this.#lastCheck.entries;
    const entries = await this.list();
    this.#lastCheck = { mark, entries };
    return entries;
  }

  async #readEntry(id: string): Promise<BackupEntry | null> {
    const stored = await this.place.store.manifest(id, 'cached').catch(ignoreCodes('ARCHIVE_MISSING'));
    if (stored === null || !this.#seal.isAuthentic(stored.bytes, stored.signature)) return null;
    return parseEntry(this.#controller, stored.bytes);
  }

  /** Reads a backup from the store itself. Throws ARCHIVE_MISSING or ARCHIVE_DAMAGED for its manifest. */
  async isIntact(id: string, signal: AbortSignal): Promise<boolean> {
    const { bytes, signature } = await this.place.store.manifest(id);
    return this.#seal.isAuthentic(bytes, signature) && (await this.place.store.verify(id, signal)).wrong.length === 0;
  }

  /** Reads and decrypts a backup. The store checks its content against the signed digest. */
  async read({ blob }: BackupEntry, signal: AbortSignal): Promise<ControllerBackup> {
    if (blob === null) throw new Error('a probe has no content');
    const sealed = await readArchiveBlob(this.place.store, blob.digest, blob.sizeBytes, signal);
    return parseBackup(await this.#seal.open(sealed));
  }

  /**
   * Stores an encrypted backup. Without `sealed`, it stores an empty entry that asks the controller for a sign of life.
   */
  async put(rank: Rank, sealed: Uint8Array | null, signal: AbortSignal): Promise<BackupEntry> {
    const { store } = this.place;
    const blob = sealed && (await store.putBlob(toStream(sealed), signal));
    try {
      const bytes = encodeEntry(this.#controller, { ...rank, blob });
      const entry = { ...rank, blob, id: await store.putManifest(bytes, this.#seal.sign(bytes)) };
      const generations = new Set(this.#known.values().map(({ generation }) => generation));
      const isRoutine = blob !== null && generations.size === 1 && generations.has(rank.generation);
      // A controller on another host must notice a probe, and the backups of its successor.
      if (!isRoutine) await this.place.changes?.send();
      this.#known.set(entry.id, entry);
      this.#lastCheck = null;
      return entry;
    } finally {
      if (blob) await store.release([blob.digest]).catch(() => {});
    }
  }

  /**
   * Removes the expired and the damaged backups, once the newest has been read back. Call it after `list` and `put`,
   * which collect the entries.
   */
  async prune(signal: AbortSignal): Promise<void> {
    const { store } = this.place;
    const entries = [...this.#known.values()].sort((a, b) => compareRanks(b, a));
    const expired = selectExpired(entries).map(({ id }) => id);
    if (expired.length === 0) return;
    const newest = entries.find(({ blob }) => blob !== null);
    if (newest?.blob) {
      await store.manifest(newest.id);
      await readArchiveBlob(store, newest.blob.digest, newest.blob.sizeBytes, signal);
    }
    // One read may have been wrong, and one listing incomplete, so a second listing must agree with each removal.
    const suspects = this.#unusable;
    const listed = await this.list();
    const oldest = entries.findLast(({ id }) => !expired.includes(id));
    this.#missed = this.#missed.filter((entry) => oldest && compareRanks(entry, oldest) >= 0);
    const kept = [...listed, ...this.#missed].filter(({ id }) => !expired.includes(id));
    const damaged = this.#unusable.filter((id) => suspects.includes(id) && !kept.some((entry) => entry.id === id));
    for (const id of [...expired, ...damaged]) await store.remove(id);
    // The store collects nothing while it has a manifest that it cannot read.
    if (damaged.length < this.#unusable.length) return;
    await store.collect(kept.flatMap(({ id, blob }) => (blob ? [id, blob.digest] : id)));
  }
}
