// Reads the project files that an archive keeps in packs. A pack is one blob that bundles many files from git.
import { sha256Hex } from '../../core/archive/canonical-json.ts';
import { MAX_PACK_BYTES, type PackedFile, unpackFiles } from '../../core/archive/file-pack.ts';
import type { BlobRef, FileRecord, Manifest, PackedFiles } from '../../core/archive/manifest.ts';
import { computeBlobOid } from '../../core/blob-oid.ts';
import { Fault } from '../../core/fault.ts';
import type { ArchiveStore } from '../../ports/archive-store.ts';
import type { SyntheticFile } from '../../state/records/synthetic-commit.ts';
import { MAX_PROJECT_FILE_BYTES } from '../stack-paths.ts';
import { readArchiveBlob } from './read-archive.ts';

/** A few cached packs are enough, because files are read roughly in the order of their paths, and so pack by pack. */
const MAX_CACHED_PACKS = 3;
const CACHE_IDLE_MS = 10_000;

async function readPack(store: ArchiveStore, pack: BlobRef, signal?: AbortSignal): Promise<readonly PackedFile[]> {
  const { digest, sizeBytes } = pack;
  if (sizeBytes > MAX_PACK_BYTES)
    throw new Fault('ARCHIVE_INVALID', `the pack of project files ${digest} is too large: ${sizeBytes} bytes`);
  return unpackFiles(await readArchiveBlob(store, digest, sizeBytes, signal));
}

async function mapPackedFiles<T>(
  store: ArchiveStore,
  { packs, count }: PackedFiles,
  describe: (file: PackedFile, pack: BlobRef) => T,
  signal?: AbortSignal,
): Promise<readonly T[]> {
  const files: T[] = [];
  for (const pack of packs) {
    for (const file of await readPack(store, pack, signal)) {
      const { path, bytes } = file;
      if (bytes.length > MAX_PROJECT_FILE_BYTES)
        throw new Fault('ARCHIVE_INVALID', `the archived project file ${path} is too large: ${bytes.length} bytes`);
      files.push(describe(file, pack));
    }
    if (files.length > count) break;
  }
  if (files.length !== count)
    throw new Fault('ARCHIVE_INVALID', `the packs do not hold the ${count} project files that the manifest lists`);
  return files;
}

/** Reads every pack. The caller must check that the paths are safe. */
export const listPackedFiles = (
  store: ArchiveStore,
  packed: PackedFiles,
  signal: AbortSignal,
): Promise<readonly SyntheticFile[]> =>
  mapPackedFiles<SyntheticFile>(
    store,
    packed,
    ({ path, mode, bytes }, blob) => ({ path, mode, oid: computeBlobOid(bytes), blob, isPacked: true }),
    signal,
  );

/**
 * Adds the packed files to `files` and `app.source`, where scripts expect every file. The result is only for display,
 * because the digests of these files name no blob in the store.
 */
export async function withPackedFilesListed(store: ArchiveStore, manifest: Manifest): Promise<Manifest> {
  const toRecord = ({ path, mode, bytes }: PackedFile): FileRecord => ({
    path,
    mode,
    blob: { digest: sha256Hex(bytes), sizeBytes: bytes.length },
  });
  const listAll = async (packed: PackedFiles | undefined, listed: readonly FileRecord[]) => [
    ...(packed ? await mapPackedFiles(store, packed, toRecord) : []),
    ...listed,
  ];
  const { packedFiles, files, app } = manifest;
  return {
    ...manifest,
    files: await listAll(packedFiles, files),
    app: app && { ...app, source: await listAll(app.packedSource, app.source) },
  };
}

/** Keeps the last few packs in memory while their files are being read. */
export class PackReader {
  readonly #store: ArchiveStore;
  /**
   * Maps the digest of each cached pack to its files' contents, keyed by git object ID. The oldest pack comes first.
   */
  readonly #packs = new Map<string, Promise<ReadonlyMap<string, Uint8Array>>>();
  #idleTimer: NodeJS.Timeout | undefined;

  constructor(store: ArchiveStore) {
    this.#store = store;
  }

  /** Returns null if the pack has no such file. */
  async read(pack: BlobRef, oid: string): Promise<Uint8Array | null> {
    this.#idleTimer = this.#idleTimer?.refresh() ?? setTimeout(() => this.#packs.clear(), CACHE_IDLE_MS).unref();
    // Try the cached packs first. Files with equal content all name the same pack, which may not be cached although
    // another pack with that content is.
    for (const cached of [...this.#packs.values()]) {
      const bytes = (await cached.catch(() => null))?.get(oid);
      if (bytes) return new Uint8Array(bytes);
    }
    const bytes = (await (this.#packs.get(pack.digest) ?? this.#load(pack))).get(oid);
    return bytes ? new Uint8Array(bytes) : null;
  }

  #load(pack: BlobRef): Promise<ReadonlyMap<string, Uint8Array>> {
    const loading = readPack(this.#store, pack).then(
      (files) => new Map(files.map(({ bytes }) => [computeBlobOid(bytes), bytes])),
    );
    loading.catch(() => this.#packs.delete(pack.digest));
    const [oldest] = this.#packs.keys();
    if (this.#packs.size >= MAX_CACHED_PACKS) this.#packs.delete(oldest!);
    this.#packs.set(pack.digest, loading);
    return loading;
  }
}
