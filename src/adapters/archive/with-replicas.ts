// Wraps an archive store so that reads, as in a restore, fall back to its replicas. Writes, listings and removals use
// only the primary store. An unreachable replica is reported as an error, never as missing data.
import { Fault } from '../../core/fault.ts';
import type { Replica } from '../../ports/archive-backend.ts';
import type { ArchiveIntegrity, ArchiveStore } from '../../ports/archive-store.ts';
import { combineTreeReaders } from './first-tree-reader.ts';
import { startReading } from './start-reading.ts';
import { listArchivePayloads } from './store-rules.ts';

export function withReplicas(store: ArchiveStore, replicas: readonly Replica[]): ArchiveStore {
  if (replicas.length === 0) return store;
  const trees = combineTreeReaders([store.trees, ...replicas.map((replica) => replica.store.trees)]);

  async function tryReplicas<T>(primaryError: unknown, query: (store: ArchiveStore) => Promise<T>): Promise<T> {
    if (!isAbsent(primaryError)) throw primaryError;
    let firstError: unknown = null;
    for (const replica of replicas)
      try {
        return await query(replica.store);
      } catch (error) {
        if (!isMissing(error)) firstError ??= error;
      }
    throw firstError ?? primaryError;
  }

  async function readWithFallback<T>(query: (store: ArchiveStore) => Promise<T>): Promise<T> {
    try {
      return await query(store);
    } catch (primaryError) {
      return await tryReplicas(primaryError, query);
    }
  }

  async function* readBlob(digest: string, signal?: AbortSignal): AsyncGenerator<Uint8Array> {
    yield* await readWithFallback((one) => startReading(one.readBlob(digest, signal)));
  }

  /** Verifies on the replicas whatever the primary store reports as missing. */
  async function verify(
    ...[id, signal, depth = 'sample', onBytes]: Parameters<ArchiveStore['verify']>
  ): Promise<ArchiveIntegrity> {
    let primary: ArchiveIntegrity;
    try {
      primary = await store.verify(id, signal, depth, onBytes);
    } catch (primaryError) {
      return await tryReplicas(primaryError, (replica) => replica.verify(id, signal, depth, onBytes));
    }
    const problems: ArchiveIntegrity['wrong'][number][] = [];
    let { blobs, sizeBytes, sampled } = primary;
    const payloads = primary.wrong.length === 0 ? [] : await listArchivePayloads(store, id);
    for (const problem of primary.wrong) {
      if (problem.what !== 'missing') {
        problems.push(problem);
        continue;
      }
      try {
        const tree = payloads.find(({ format, blob }) => format === 'restic' && blob.digest === problem.digest);
        if (tree) {
          const check = await trees.verify(tree, depth, signal, (...bytes) => onBytes?.(problem.digest, ...bytes));
          sizeBytes += check.sizeBytes;
          if (check.isSample) sampled = true;
        } else if (problem.kind === 'blob')
          for await (const chunk of readBlob(problem.digest, signal)) sizeBytes += chunk.length;
        else {
          const member = await verify(problem.digest, signal, depth, onBytes);
          blobs += member.blobs;
          sampled ??= member.sampled;
          sizeBytes += member.sizeBytes;
          problems.push(...member.wrong);
        }
      } catch (error) {
        if (isMissing(error)) problems.push(problem);
        else if (isDamaged(error)) problems.push({ ...problem, what: 'damaged' });
        else throw error;
      }
    }
    return { ...primary, blobs, sizeBytes, ...(sampled && { sampled }), wrong: problems };
  }

  return {
    putBlob: (source, signal, expected) => store.putBlob(source, signal, expected),
    hasBlob: (digest, sizeBytes) => store.hasBlob(digest, sizeBytes),
    readBlob,
    trees,
    repositories: store.repositories,
    release: (digests) => store.release(digests),
    putManifest: (bytes, signature) => store.putManifest(bytes, signature),
    manifest: (id, freshness) => readWithFallback((one) => one.manifest(id, freshness)),
    list: () => store.list(),
    remove: (id) => store.remove(id),
    removeMany: (ids, observer) => store.removeMany(ids, observer),
    collect: (pins) => store.collect(pins),
    verify,
    freeBytes: () => store.freeBytes(),
    async close() {
      try {
        await store.close();
      } finally {
        for (const replica of replicas) await replica.store.close();
      }
    },
  };
}

const isDamaged = (error: unknown): boolean => error instanceof Fault && error.code === 'ARCHIVE_DAMAGED';
const isMissing = (error: unknown): boolean => error instanceof Fault && error.code === 'ARCHIVE_MISSING';
/**
 * Whether a read should fall back to the replicas: the data is missing, or the main store or its restic repository is
 * gone.
 */
const isAbsent = (error: unknown): boolean =>
  isMissing(error) ||
  (error instanceof Fault && (error.code === 'ARCHIVE_STORE_GONE' || error.code === 'REPOSITORY_REFUSED'));
