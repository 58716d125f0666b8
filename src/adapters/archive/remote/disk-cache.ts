// Keeps small files of remote stores in the state directory, so that no process downloads them twice. An entry is valid
// only for the version of the file that a listing showed. Any failure of the cache only costs a download.
import { createHash } from 'node:crypto';
import { appendFile, mkdir, readdir, readFile, rm, stat, utimes, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { sha256Hex } from '../../../core/archive/canonical-json.ts';
import type { FileCache } from '../../../ports/file-cache.ts';

const MAX_BYTES = 512 * 1024 * 1024;
/** The share of the limit that may be added before the cache is trimmed again. */
const GROWTH_SHARE = 1 / 16;
/** Removes the entries of files that the store no longer has, long before the cache is full. */
const MAX_UNUSED_MS = 14 * 86_400_000;
const BLOCK_BYTES = 4096;
const CHECKSUM_BYTES = 32;
/** This file has one byte for each block that any process has added since the cache was last trimmed. */
const GROWTH_FILE = 'growth';

export const NO_CACHE: FileCache = { get: async () => null, put: async () => {}, delete: async () => {} };

export const openStoreCache = (stateDir: string): FileCache => new DiskCache(join(stateDir, 'store-cache'));

export class DiskCache implements FileCache {
  readonly #directory: string;
  readonly #maxBytes: number;

  constructor(directory: string, maxBytes = MAX_BYTES) {
    this.#directory = directory;
    this.#maxBytes = maxBytes;
  }

  async get(name: string, version: string): Promise<Uint8Array | null> {
    const path = this.#locate(name);
    const entry = await readFile(path).catch(() => null);
    if (entry === null) return null;
    const bytes = entry.subarray(CHECKSUM_BYTES);
    if (!computeChecksum(version, bytes).equals(entry.subarray(0, CHECKSUM_BYTES))) return null;
    await utimes(path, new Date(), new Date()).catch(() => {});
    return bytes;
  }

  async put(name: string, version: string, bytes: Uint8Array): Promise<void> {
    const maxGrowthBytes = this.#maxBytes * GROWTH_SHARE;
    if (bytes.length > maxGrowthBytes) return;
    const growthPath = join(this.#directory, GROWTH_FILE);
    try {
      await mkdir(this.#directory, { recursive: true, mode: 0o700 });
      await appendFile(growthPath, Buffer.alloc(countBlocks(CHECKSUM_BYTES + bytes.length)), { mode: 0o600 });
      // The write need not be atomic or durable, because the checksum exposes a partial entry.
      await writeFile(this.#locate(name), Buffer.concat([computeChecksum(version, bytes), bytes]), { mode: 0o600 });
      if ((await stat(growthPath)).size * BLOCK_BYTES < maxGrowthBytes) return;
      await writeFile(growthPath, '');
      await this.#trim(this.#maxBytes - maxGrowthBytes);
    } catch {
      // A partial entry would take the last room of a full disk.
      await this.delete(name);
    }
  }

  async delete(name: string): Promise<void> {
    await rm(this.#locate(name), { force: true }).catch(() => {});
  }

  /** Keeps the entries that were used last. */
  async #trim(keptBytes: number): Promise<void> {
    const entries: { path: string; sizeBytes: number; ageMs: number }[] = [];
    const nowMs = Date.now();
    for (const name of await readdir(this.#directory)) {
      const path = join(this.#directory, name);
      const stats = await stat(path).catch(() => null);
      if (stats) entries.push({ path, sizeBytes: stats.size, ageMs: Math.abs(nowMs - stats.mtimeMs) });
    }
    let totalBytes = 0;
    for (const { path, sizeBytes, ageMs } of entries.sort((a, b) => a.ageMs - b.ageMs)) {
      totalBytes += countBlocks(sizeBytes) * BLOCK_BYTES;
      if (totalBytes > keptBytes || ageMs > MAX_UNUSED_MS) await rm(path, { force: true });
    }
  }

  #locate(name: string): string {
    return join(this.#directory, sha256Hex(name));
  }
}

const countBlocks = (sizeBytes: number): number => Math.ceil(sizeBytes / BLOCK_BYTES);

const computeChecksum = (version: string, bytes: Uint8Array): Buffer =>
  createHash('sha256').update(sha256Hex(version)).update(bytes).digest();
