// Reads and writes the small files of a restic repository that has no password, without starting restic: its key, its
// config, and its snapshots, indexes and locks. Only restic itself writes the packs that hold the data.
import { randomBytes, scrypt } from 'node:crypto';
import { zstdDecompressSync } from 'node:zlib';
import { sha256Hex } from '../../core/archive/canonical-json.ts';
import { forEachConcurrently } from '../../core/async/concurrency.ts';
import { Fault, ignoreCodes } from '../../core/fault.ts';
import { asList, getAt, parseJsonMap, type UnknownMap } from '../../core/json.ts';
import type { RepositoryFiles } from '../../ports/trees.ts';
import { collectGarbage } from '../process/collect-buffers.ts';
import { withCache } from './cached-files.ts';
import { type CipherKey, decrypt, encrypt } from './cipher.ts';
import { ID } from './repository-files.ts';
import type { ResticSnapshot } from './restic.ts';

/** The size limit for a key, a config, a snapshot or a lock. */
export const MAX_SMALL_FILE_BYTES = 1024 * 1024;
/** restic starts a new index after the pack that takes it past 50,000 blobs. Each blob takes about 150 bytes there. */
const MAX_PLAIN_BYTES = 64 * 1024 * 1024;
const LARGE_INDEX_BYTES = 1024 * 1024;
/** The first byte of a file that is compressed. Any other file begins as JSON does. */
const COMPRESSED = 2;
const QUICK_COSTS = { N: 16, r: 1, p: 1 };
const MAX_KEY_MEMORY_BYTES = 128 * 1024 * 1024;
const CONCURRENT_READS = 8;
const MAX_CACHED_SNAPSHOTS = 20_000;

export interface SnapshotFile extends ResticSnapshot {
  readonly hostname: string;
  readonly atMs: number;
}

/** A cache that never goes stale, because a snapshot's ID is the digest of its file. */
const snapshotsById = new Map<string, SnapshotFile>();

export class RepositoryKey {
  /** The content of the key file that has opened the repository. */
  readonly fileBytes: Uint8Array;
  readonly #files: RepositoryFiles;
  readonly #master: CipherKey;

  /** Throws ARCHIVE_DAMAGED if no key opens without a password. */
  static async open(files: RepositoryFiles): Promise<RepositoryKey> {
    return new RepositoryKey(files, await openKeyFile(files));
  }

  private constructor(files: RepositoryFiles, { master, bytes }: Pick<KeyFile, 'master' | 'bytes'>) {
    this.fileBytes = bytes;
    this.#files = files;
    this.#master = master;
  }

  /** Encrypts a snapshot or lock as restic stores it. The file must be named after the SHA-256 of the result. */
  seal(value: UnknownMap): Buffer {
    return encrypt(this.#master, Buffer.from(JSON.stringify(value)));
  }

  /** Returns the JSON text of a config, snapshot, index or lock, or null if the file is damaged. */
  unseal(bytes: Uint8Array): string | null {
    // A parsed index file takes many times its size, and V8 would let several of them pile up.
    if (bytes.length > LARGE_INDEX_BYTES) collectGarbage('major');
    const plain = decrypt(this.#master, bytes);
    return (plain?.[0] === COMPRESSED ? decompress(plain.subarray(1)) : plain)?.toString() ?? null;
  }

  /** Returns the content of one blob of a pack, or null if it is damaged. */
  unsealBlob(bytes: Uint8Array, isCompressed: boolean, maxBytes = MAX_PLAIN_BYTES): Buffer | null {
    const plain = decrypt(this.#master, bytes);
    return plain && isCompressed ? decompress(plain, maxBytes) : plain;
  }

  /** Reads a config, snapshot or lock. Returns null if it does not exist, and throws ARCHIVE_DAMAGED. */
  async readJson(path: string): Promise<UnknownMap | null> {
    const bytes = await this.#files.read(path, 0, MAX_SMALL_FILE_BYTES);
    if (bytes === null) return null;
    const isIntact = path === 'config' || path.endsWith(`/${sha256Hex(bytes)}`);
    const value = isIntact ? parseJsonMap(this.unseal(bytes) ?? '') : null;
    if (value === null) throw this.#damagedFault(path);
    return value;
  }

  /** Returns the config as it is stored. Throws ARCHIVE_DAMAGED. */
  async readConfig(): Promise<Uint8Array> {
    const bytes = await this.#files.read('config', 0, MAX_SMALL_FILE_BYTES);
    if (bytes === null || this.unseal(bytes) === null) throw this.#damagedFault('config');
    return bytes;
  }

  async readId(): Promise<string> {
    const id = (await this.readJson('config'))?.['id'];
    if (typeof id !== 'string' || !ID.test(id)) throw this.#damagedFault('config');
    return id;
  }

  /** Bypasses the cache. Returns null if the snapshot does not exist, and throws ARCHIVE_DAMAGED. */
  async readSnapshot(id: string): Promise<SnapshotFile | null> {
    const value = await this.readJson(`snapshots/${id}`);
    if (value === null) return null;
    const { tree, original, hostname, tags, time } = value;
    if (typeof tree !== 'string' || !ID.test(tree)) throw this.#damagedFault(`snapshots/${id}`);
    return {
      id,
      original: typeof original === 'string' ? original : id,
      tree,
      hostname: typeof hostname === 'string' ? hostname : '',
      tags: asList(tags).filter((tag) => typeof tag === 'string'),
      atMs: Date.parse(String(time)) || 0,
    };
  }

  /** Leaves out the snapshots that are damaged when this process first reads them. */
  async listSnapshots(signal?: AbortSignal): Promise<readonly SnapshotFile[]> {
    if (snapshotsById.size > MAX_CACHED_SNAPSHOTS) snapshotsById.clear();
    const snapshots: SnapshotFile[] = [];
    const files = withCache(this.#files);
    const cached = new RepositoryKey(files, { master: this.#master, bytes: this.fileBytes });
    const ids = (await files.list('snapshots/')).flatMap(({ name }) => (ID.test(name) ? name : []));
    await forEachConcurrently(ids, CONCURRENT_READS, async (id) => {
      signal?.throwIfAborted();
      const snapshot = snapshotsById.get(id) ?? (await cached.readSnapshot(id).catch(ignoreCodes('ARCHIVE_DAMAGED')));
      if (snapshot === null) return;
      snapshotsById.set(id, snapshot);
      snapshots.push(snapshot);
    });
    return snapshots;
  }

  #damagedFault(path: string): Fault {
    return new Fault('ARCHIVE_DAMAGED', `${this.#files.url}${path} is missing or damaged`);
  }
}

/**
 * Replaces the key that `restic init` wrote. restic spends half a second of every start on deriving a key from the
 * password, which protects nothing when the password is empty.
 */
export async function useQuickKey(files: RepositoryFiles): Promise<void> {
  const { path, file, plain } = await openKeyFile(files);
  if (file['N'] === QUICK_COSTS.N) return;
  const bytes = await createQuickKey(plain, file);
  await files.write(`keys/${sha256Hex(bytes)}`, bytes);
  await files.remove(path).catch(ignoreCodes('ARCHIVE_DENIED'));
}

/** Returns a key file that holds the master key under an empty password. `facts` say who made the repository, and when. */
export async function createQuickKey(masterKey: Buffer, facts: UnknownMap = { kdf: 'scrypt' }): Promise<Buffer> {
  const salt = randomBytes(64);
  const data = encrypt(await deriveKey(salt, QUICK_COSTS), masterKey);
  return Buffer.from(
    JSON.stringify({ ...facts, ...QUICK_COSTS, salt: salt.toString('base64'), data: data.toString('base64') }),
  );
}

interface KeyFile {
  readonly path: string;
  readonly bytes: Uint8Array;
  readonly file: UnknownMap;
  /** The master key as JSON. */
  readonly plain: Buffer;
  readonly master: CipherKey;
}

async function openKeyFile(files: RepositoryFiles): Promise<KeyFile> {
  const decode = (value: unknown, ...path: string[]): Buffer => Buffer.from(String(getAt(value, path)), 'base64');
  // Shorter files are tried first, because the key that `useQuickKey` writes is the shortest and the fastest to open.
  for (const { name } of (await files.list('keys/')).toSorted((a, b) => a.sizeBytes - b.sizeBytes)) {
    const path = `keys/${name}`;
    const bytes = await files.read(path, 0, MAX_SMALL_FILE_BYTES);
    const file = bytes && sha256Hex(bytes) === name ? parseJsonMap(Buffer.from(bytes).toString()) : null;
    if (bytes === null || file === null) continue;
    const costs = { N: Number(file['N']), r: Number(file['r']), p: Number(file['p']) };
    const userKey = await deriveKey(decode(file, 'salt'), costs).catch(() => null);
    const plain = userKey && decrypt(userKey, decode(file, 'data'));
    if (!plain) continue;
    const keys = parseJsonMap(plain.toString());
    const master = { encrypt: decode(keys, 'encrypt'), k: decode(keys, 'mac', 'k'), r: decode(keys, 'mac', 'r') };
    if (master.encrypt.length === 32 && master.k.length === 16 && master.r.length === 16)
      return { path, bytes, file, plain, master };
  }
  throw new Fault('ARCHIVE_DAMAGED', `the restic repository ${files.url} has no key that opens without a password`);
}

const deriveKey = (salt: Buffer, costs: typeof QUICK_COSTS): Promise<CipherKey> =>
  new Promise((resolve, reject) =>
    scrypt('', salt, 64, { ...costs, maxmem: MAX_KEY_MEMORY_BYTES }, (error, bytes) =>
      error
        ? reject(error)
        : resolve({ encrypt: bytes.subarray(0, 32), k: bytes.subarray(32, 48), r: bytes.subarray(48) }),
    ),
  );

function decompress(bytes: Buffer, maxBytes = MAX_PLAIN_BYTES): Buffer | null {
  try {
    return zstdDecompressSync(bytes, { maxOutputLength: maxBytes });
  } catch {
    return null;
  }
}
