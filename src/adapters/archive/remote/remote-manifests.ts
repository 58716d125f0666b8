// Lists and reads the manifests of a remote store. A manifest and its signature never change, so they are downloaded
// again only on request, or when a listing shows that the server's files were touched.
import { MAX_MANIFEST_BYTES, readManifest } from '../../../core/archive/manifest.ts';
import { forEachConcurrently } from '../../../core/async/concurrency.ts';
import { asFault } from '../../../core/fault.ts';
import type { ArchiveStoreEntry, StoredManifest } from '../../../ports/archive-store.ts';
import type { FileCache, Freshness } from '../../../ports/file-cache.ts';
import {
  isContentFault,
  loadStoredManifest,
  MAX_SIGNATURE_BYTES,
  requireDigest,
  summarizeManifest,
} from '../store-rules.ts';
import { describeVersion, type RemoteObjects } from './remote-objects.ts';

export const MANIFESTS = 'manifests/';
const CONCURRENCY = 8;

export const manifestKey = (id: string): string => `${MANIFESTS}${requireDigest(id)}.json`;
export const signatureKey = (id: string): string => `${MANIFESTS}${id}.sig`;

interface ListedManifest {
  /** Covers both the manifest and its signature. */
  readonly version: string;
  summary: ArchiveStoreEntry | null;
}

export class RemoteManifests {
  readonly #objects: RemoteObjects;
  readonly #cache: FileCache;
  #listed = new Map<string, ListedManifest>();

  constructor(objects: RemoteObjects, cache: FileCache) {
    this.#objects = objects;
    this.#cache = cache;
  }

  /** Always asks the server. `strayKeys` are the signatures without a manifest. */
  async listIds(): Promise<{ readonly ids: readonly string[]; readonly strayKeys: readonly string[] }> {
    const versions = new Map((await this.#objects.list(MANIFESTS)).map((info) => [info.key, describeVersion(info)]));
    const listed = new Map<string, ListedManifest>();
    const strayKeys: string[] = [];
    for (const key of versions.keys()) {
      const id = /^manifests\/([0-9a-f]{64})\.(?:json|sig)$/.exec(key)?.[1];
      if (id === undefined) continue;
      if (!versions.has(manifestKey(id))) strayKeys.push(key);
      if (key !== manifestKey(id)) continue;
      const version = `${versions.get(key)} ${versions.get(signatureKey(id))}`;
      const known = this.#listed.get(id);
      listed.set(id, known?.version === version ? known : { version, summary: null });
    }
    this.#listed = listed;
    return { ids: [...listed.keys()], strayKeys };
  }

  async list(): Promise<readonly ArchiveStoreEntry[]> {
    const archives: ArchiveStoreEntry[] = [];
    await forEachConcurrently((await this.listIds()).ids, CONCURRENCY, async (id) => {
      const summary = await this.#summarize(id);
      if (summary !== null) archives.push(summary);
    });
    return archives;
  }

  async read(id: string, freshness: Freshness): Promise<StoredManifest> {
    const name = this.#toCacheName(id);
    const version = this.#listed.get(id)?.version;
    const cached = version === undefined ? null : await this.#cache.get(name, version);
    if (cached !== null && freshness === 'cached') return decodeEntry(id, cached);
    const stored = await this.#download(id);
    const entry = encodeEntry(stored);
    if (version !== undefined && (cached === null || !entry.equals(cached)))
      await this.#cache.put(name, version, entry);
    return stored;
  }

  async forget(id: string): Promise<void> {
    this.#listed.delete(id);
    await this.#cache.delete(this.#toCacheName(id));
  }

  async #download(id: string): Promise<StoredManifest> {
    try {
      return await loadStoredManifest(id, {
        manifest: () => this.#objects.read(manifestKey(id), MAX_MANIFEST_BYTES),
        signature: () => this.#objects.read(signatureKey(id), MAX_SIGNATURE_BYTES),
      });
    } catch (error) {
      // A failing disk changes a file without changing its version. The cache must not hide such damage once it is known.
      const { code } = asFault(error, 'ARCHIVE_FAILED');
      if (code === 'ARCHIVE_DAMAGED' || code === 'ARCHIVE_MISSING') await this.forget(id);
      throw error;
    }
  }

  async #summarize(id: string): Promise<ArchiveStoreEntry | null> {
    const listed = this.#listed.get(id);
    if (listed?.summary) return listed.summary;
    try {
      const summary = summarizeManifest(readManifest((await this.read(id, 'cached')).bytes));
      if (listed) listed.summary = summary;
      return summary;
    } catch (error) {
      const fault = asFault(error, 'ARCHIVE_FAILED');
      if (fault.code === 'ARCHIVE_MISSING') return null;
      // One archive that is encrypted to another key must not hide the others.
      if (!isContentFault(fault) && fault.code !== 'ARCHIVE_KEY_WRONG') throw fault;
      return { kind: 'damaged', id, code: fault.code, why: fault.message };
    }
  }

  #toCacheName(id: string): string {
    return `${this.#objects.url}/${manifestKey(id)}`;
  }
}

/** An entry of the cache has the signature as one line of JSON, followed by the manifest. */
const encodeEntry = ({ bytes, signature }: StoredManifest): Buffer =>
  Buffer.concat([Buffer.from(`${JSON.stringify(signature)}\n`), bytes]);

function decodeEntry(id: string, entry: Uint8Array): StoredManifest {
  const end = entry.indexOf(0x0a);
  const signature: string = JSON.parse(Buffer.from(entry.subarray(0, end)).toString());
  return { id, bytes: entry.subarray(end + 1), signature };
}
