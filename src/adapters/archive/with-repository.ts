// Wraps an archive store so that payloads in a restic repository are read, exported and verified like its own blobs.
// The store's own copy of a blob takes precedence.
import { readManifest } from '../../core/archive/manifest.ts';
import type { PayloadRecord, ResticLocation } from '../../core/archive/payload.ts';
import { forEachConcurrently } from '../../core/async/concurrency.ts';
import { Fault, ignoreCodes, ignoreFault } from '../../core/fault.ts';
import type { ArchiveIntegrity, ArchiveStore, CollectedBlobs } from '../../ports/archive-store.ts';
import type {
  KeptSnapshot,
  OnBytes,
  SnapshotCheck,
  SnapshotReader,
  SnapshotReference,
  VerificationDepth,
} from '../../ports/blob-repository.ts';
import { combineTreeReaders, NO_TREES } from './first-tree-reader.ts';
import { startReading } from './start-reading.ts';
import { listArchivePayloads, removeOne } from './store-rules.ts';

const CONCURRENCY = 8;

interface RepositoryBlob {
  readonly sizeBytes: number;
  readonly places: readonly ResticLocation[];
}

/** What a prune of one repository must know about the whole store. */
export interface PruneScope {
  /** Lists the store, and throws if that listing lacks an archive. */
  readonly listAll?: ArchiveStore['list'] | undefined;
  /** Returns the snapshots that an archive's manifest named while it could be read. */
  readonly recallSnapshots?: ((id: string) => readonly ResticLocation[]) | undefined;
  /** Asks the store's other repositories for a snapshot. */
  readonly holdsElsewhere?: (location: ResticLocation) => Promise<boolean>;
}

/** If `repository` is null, reading a payload that is stored in restic throws REPOSITORY_REFUSED. */
export function withRepository(
  store: ArchiveStore,
  repository: SnapshotReader | null,
  scope: PruneScope = {},
): ArchiveStore {
  const {
    listAll = () => store.list(),
    recallSnapshots = () => [],
    holdsElsewhere = async (location) => Boolean(await store.trees.locate(location)),
  } = scope;
  const isOwn = ({ restic }: Pick<PayloadRecord, 'restic'>): boolean =>
    restic !== undefined && (repository?.mayHold(restic) ?? restic.node === undefined);
  const listResticPayloads = (parsed: ParsedManifest | null): readonly PayloadRecord[] =>
    parsed?.kind === 'archive' ? parsed.manifest.payloads.filter(isOwn) : [];
  const listSnapshots = (parsed: ParsedManifest | null): readonly ResticLocation[] =>
    listResticPayloads(parsed).flatMap(({ restic }) => restic ?? []);
  const loadManifest = async (id: string) => readManifest((await store.manifest(id, 'cached')).bytes);

  /**
   * Caches the restic payloads of the archives that were last listed, by archive ID. A manifest never changes, and
   * reading it again from a remote store is slow.
   */
  let knownPayloads = new Map<string, readonly PayloadRecord[]>();

  /** Maps digests to restic snapshots across all archives, newest first. */
  async function indexRepositoryBlobs(): Promise<ReadonlyMap<string, RepositoryBlob>> {
    const index = new Map<string, RepositoryBlob>();
    if (await repository?.isAbsent()) return index;
    const ids = (await store.list()).flatMap(({ kind, id }) => (kind === 'archive' ? [id] : []));
    const payloads = new Map<string, readonly PayloadRecord[]>();
    await forEachConcurrently(ids, CONCURRENCY, async (id) => {
      // Skip archives that were removed after the listing.
      const found =
        knownPayloads.get(id) ?? (await loadManifest(id).then(listResticPayloads, ignoreCodes('ARCHIVE_MISSING')));
      if (found !== null) payloads.set(id, found);
    });
    knownPayloads = payloads;
    for (const id of ids) addRepositoryBlobs(index, payloads.get(id) ?? []);
    return index;
  }

  async function readFromRepository(
    digest: string,
    missingError: unknown,
    signal?: AbortSignal,
  ): Promise<AsyncIterable<Uint8Array>> {
    const blob = (await indexRepositoryBlobs()).get(digest);
    if (blob === undefined) throw missingError;
    if (repository === null)
      throw new Fault(
        'REPOSITORY_REFUSED',
        'the payload is stored in a restic repository, but none is configured; set `archives.restic` in windlass.yaml',
        { data: { digest, repository: blob.places[0]?.repository ?? null } },
      );
    const { sizeBytes, places } = blob;
    let error: unknown = missingError;
    for (const location of places) {
      try {
        return await startReading(repository.read(location, { digest, sizeBytes }, signal));
      } catch (cause) {
        // Another snapshot may have the same data.
        if (!isMissing(cause) && !isDamaged(cause)) throw cause;
        error = cause;
      }
    }
    throw error;
  }

  async function* readBlob(digest: string, signal?: AbortSignal): AsyncGenerator<Uint8Array> {
    yield* await startReading(store.readBlob(digest, signal)).catch((error: unknown) => {
      if (!isMissing(error)) throw error;
      return readFromRepository(digest, error, signal);
    });
  }

  async function hasBlob(digest: string, sizeBytes?: number): Promise<boolean> {
    if (await store.hasBlob(digest, sizeBytes)) return true;
    if (repository === null) return false;
    for (const location of (await indexRepositoryBlobs()).get(digest)?.places ?? [])
      if (await repository.contains(location)) return true;
    return false;
  }

  async function verifyPayload(
    payload: PayloadRecord,
    depth: VerificationDepth,
    signal: AbortSignal | undefined,
    onBytes: OnBytes,
  ): Promise<SnapshotCheck> {
    if (payload.format === 'restic' && repository?.trees)
      return await repository.trees.verify(payload, depth, signal, onBytes);
    let sizeBytes = 0;
    for await (const chunk of readBlob(payload.blob.digest, signal)) {
      sizeBytes += chunk.length;
      onBytes(sizeBytes, payload.blob.sizeBytes);
    }
    return { sizeBytes, isSample: false };
  }

  /** Verifies in the repository the blobs that the store reports as missing. */
  const verify: ArchiveStore['verify'] = async (id, signal, depth = 'sample', onBytes) => {
    const verification = await store.verify(id, signal, depth, onBytes);
    if (verification.wrong.length === 0) return verification;
    const payloads = (await listArchivePayloads(store, id)).filter(isOwn);
    const problems: ArchiveIntegrity['wrong'][number][] = [];
    let { sizeBytes, sampled } = verification;
    for (const problem of verification.wrong) {
      const payload = payloads.find(({ blob }) => blob.digest === problem.digest);
      if (problem.kind !== 'blob' || problem.what !== 'missing' || payload === undefined) problems.push(problem);
      else
        try {
          const check = await verifyPayload(payload, depth, signal, (...bytes) => onBytes?.(problem.digest, ...bytes));
          sizeBytes += check.sizeBytes;
          if (check.isSample) sampled = true;
        } catch (error) {
          // An unreachable repository is an error, not evidence that the blob is missing.
          if (!isMissing(error) && !isDamaged(error)) throw error;
          problems.push({ digest: problem.digest, kind: 'blob', what: isMissing(error) ? 'missing' : 'damaged' });
        }
    }
    return { ...verification, sizeBytes, ...(sampled && { sampled }), wrong: problems };
  };

  const removeMany: ArchiveStore['removeMany'] = async (ids, observer) => {
    // The snapshots are marked as unreferenced before the manifests that list them are removed. If an archive stays
    // after all, its manifest still protects them. A manifest that is unreadable or away stops the prune.
    const places: ResticLocation[] = [];
    await forEachConcurrently(repository === null ? [] : ids, CONCURRENCY, async (id) => {
      const parsed = await loadManifest(id).catch(ignoreUnreadable);
      places.push(...(parsed ? listSnapshots(parsed) : recallSnapshots(id).filter((restic) => isOwn({ restic }))));
    });
    await repository?.markUnreferenced(places);
    await store.removeMany(ids, observer);
    // A prune in between has dropped the marks, because the manifests still named those snapshots.
    await repository?.markUnreferenced(places);
  };

  /** `hasBlob` alone would protect the blob from later prunes, and keep the writer's lock open. */
  async function hasPlainBlob(digest: string): Promise<boolean> {
    const exists = await store.hasBlob(digest);
    if (exists) await store.release([digest]);
    return exists;
  }

  async function listReferenced(): Promise<readonly KeptSnapshot[]> {
    const snapshots: KeptSnapshot[] = [];
    for (const listed of await listAll()) {
      if (listed.kind === 'damaged')
        throw new Fault(
          'ARCHIVE_DAMAGED',
          `cannot determine which restic snapshots are still needed: the manifest of archive ${listed.id} is unreadable`,
          { data: { archive: listed.id } },
        );
      for (const reference of listSnapshotReferences(listed.id, await loadManifest(listed.id))) {
        const { payload, location } = reference;
        const isElsewhere = async () => (await hasPlainBlob(payload.blob.digest)) || (await holdsElsewhere(location));
        snapshots.push({ ...reference, isElsewhere });
      }
    }
    return snapshots;
  }

  async function collect(pins: Iterable<string> = []): Promise<CollectedBlobs> {
    let collected = await store.collect(pins).catch(async (error: unknown) => {
      // One repository that is full, locked or damaged must not keep the store's others from being pruned.
      ignoreCodes('ARCHIVE_NO_SPACE', 'ARCHIVE_DAMAGED', 'REPOSITORY_LOCKED')(error);
      await repository?.collect(listReferenced).catch(ignoreFault);
      throw error;
    });
    await repository?.collect(listReferenced, (deferred) => {
      collected = { ...collected, deferred };
    });
    return collected;
  }

  return {
    putBlob: (source, signal, expected) => store.putBlob(source, signal, expected),
    hasBlob,
    trees: combineTreeReaders([store.trees, repository?.trees ?? NO_TREES]),
    repositories: store.repositories,
    readBlob,
    release: (digests) => store.release(digests),
    async putManifest(bytes, signature) {
      const id = await store.putManifest(bytes, signature);
      const parsed = readManifest(bytes);
      if (parsed.kind === 'archive') await repository?.markReferenced(listSnapshots(parsed), parsed.manifest.stack);
      return id;
    },
    manifest: (id, freshness) => store.manifest(id, freshness),
    list: () => store.list(),
    remove: (id) => removeOne({ removeMany }, id),
    removeMany,
    collect,
    verify,
    freeBytes: () => store.freeBytes(),
    close: () => store.close(),
  };
}

type ParsedManifest = ReturnType<typeof readManifest>;

export function listSnapshotReferences(archive: string, parsed: ParsedManifest | null): readonly SnapshotReference[] {
  if (parsed?.kind !== 'archive') return [];
  const { stack, madeAtMs, payloads } = parsed.manifest;
  return payloads.flatMap((payload) =>
    payload.restic ? { archive, stack, madeAtMs, payload, location: payload.restic } : [],
  );
}

function addRepositoryBlobs(index: Map<string, RepositoryBlob>, payloads: readonly PayloadRecord[]): void {
  for (const { format, blob, restic } of payloads) {
    if (restic === undefined || format === 'restic') continue;
    const { sizeBytes, places } = index.get(blob.digest) ?? { sizeBytes: blob.sizeBytes, places: [] };
    index.set(blob.digest, { sizeBytes, places: [...places, restic] });
  }
}

const isMissing = (error: unknown): boolean => error instanceof Fault && error.code === 'ARCHIVE_MISSING';
const isDamaged = (error: unknown): boolean => error instanceof Fault && error.code === 'ARCHIVE_DAMAGED';

/** Rethrows connection and permission errors, because the manifest may be readable on a later attempt. */
function ignoreUnreadable(error: unknown): null {
  const outages: readonly string[] = ['ARCHIVE_UNREACHABLE', 'ARCHIVE_DENIED', 'ARCHIVE_STORE_GONE'];
  if (error instanceof Fault && !outages.includes(error.code)) return null;
  throw error;
}
