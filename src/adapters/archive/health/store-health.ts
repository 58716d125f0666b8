// Samples, inspects and repairs one archive store, with its blobs, manifests and restic repositories.
import { listManifestBlobs, readManifest } from '../../../core/archive/manifest.ts';
import { isNodePayload } from '../../../core/archive/payload.ts';
import { ignoreCodes } from '../../../core/fault.ts';
import type { ArchiveStore } from '../../../ports/archive-store.ts';
import type { StoreCheckSettings, StoreHealth } from '../../../ports/store-health.ts';
import { collectBuffers } from '../../process/collect-buffers.ts';
import { refillSnapshot } from '../../restic/health/refill-snapshot.ts';
import { listSizes } from '../../restic/health/stored-file.ts';
import { inspectStore } from './inspect-store.ts';
import { readRollingSample, type SampledFile } from './rolling-sample.ts';
import { checkManifest, listUnreported, readContents, type StoreParts } from './store-parts.ts';

export function openStoreHealth(parts: StoreParts, settings: StoreCheckSettings): StoreHealth {
  return {
    settings,
    hasNewDamage: async () => (await listUnreported(parts)).length > 0,
    async readSample(from, signal) {
      const files = settings.budgetBytes === 0 ? [] : await listSampledFiles(parts, signal);
      return await readRollingSample(files, settings.budgetBytes, from, signal);
    },
    async mend(signal, freshness) {
      const errors: unknown[] = [];
      // One repository that cannot be repaired must not hold up the others.
      for (const { repository } of (await readContents(parts, signal)).repositories)
        await repository.tend(signal, freshness).catch((error: unknown) => errors.push(error));
      // A blob that reads right again need not wait for its turn in the sample. A routine check spares that download.
      if (freshness === 'fresh')
        for (const digest of (await listSizes(parts.blobs, '')).keys())
          if (parts.memory.isBlobDamaged(digest)) await checkBlob(parts.store, digest, signal);
      if (errors.length > 0) throw errors[0];
    },
    inspect: (signal) => inspectStore(parts, signal),
    repair: (...order) => repairArchive(parts, ...order),
  };
}

async function listSampledFiles(parts: StoreParts, signal: AbortSignal): Promise<readonly SampledFile[]> {
  const { archives, repositories } = await readContents(parts, signal);
  const files: SampledFile[] = [];
  for (const { name, sizeBytes } of await parts.manifests.list('')) {
    const id = name.replace(/\.json$/, '');
    if (archives.get(id)) files.push({ name, kind: 'metadata', sizeBytes, check: () => checkManifest(parts, id) });
  }
  for (const [name, sizeBytes] of await listSizes(parts.blobs, ''))
    files.push({ name, kind: 'data', sizeBytes, check: () => checkBlob(parts.store, name, signal) });
  for (const { url, health } of repositories.map(({ repository }) => repository))
    for (const [path, sizeBytes] of await health.listFiles()) {
      const kind = path.startsWith('data/') ? 'data' : 'metadata';
      // With the ID first, each sample is spread over all repositories.
      files.push({ name: `${path.slice(-64)} ${url}`, kind, sizeBytes, check: () => health.checkFile(path) });
    }
  return files;
}

/** The store itself remembers whether the blob was intact. */
async function checkBlob(store: ArchiveStore, digest: string, signal: AbortSignal): Promise<void> {
  try {
    for await (const chunk of store.readBlob(digest, signal)) collectBuffers(chunk.length);
  } catch (error) {
    ignoreCodes('ARCHIVE_DAMAGED', 'ARCHIVE_MISSING')(error);
  }
}

async function repairArchive(
  parts: StoreParts,
  ...[damage, { id, bytes, signature }, source, signal]: Parameters<StoreHealth['repair']>
): Promise<void> {
  const { store, manifests } = parts;
  if (damage.hasDamagedManifest) {
    await manifests.write(`${id}.sig`, Buffer.from(signature));
    await manifests.write(`${id}.json`, bytes);
    // A fresh read replaces a damaged signature in the cache.
    await store.manifest(id);
  }
  const parsed = readManifest(bytes);
  if (parsed.kind === 'group') return;
  for (const blob of listManifestBlobs(parsed).filter(({ digest }) => damage.lostDigests.includes(digest))) {
    const { digest } = blob;
    const payloads = parsed.manifest.payloads.filter((payload) => payload.blob.digest === digest);
    // Replication repairs the tars of `archives.restic`, because it can send them as snapshots.
    if (payloads.some(({ restic }) => restic && restic.node === undefined)) continue;
    const hasBlobFile = (await parts.blobs.getSize(`${digest.slice(0, 2)}/${digest}`)) !== null;
    let isRefilled = false;
    for (const payload of hasBlobFile ? [] : payloads.filter(isNodePayload)) {
      const { restic, format } = payload;
      const [repository] = parts.findRepositories(restic);
      // After an import, the source has a tar or a dump as a plain blob.
      if (!repository || (format !== 'restic' && !(await source.trees.locate(restic, signal)))) continue;
      await source.trees.withTree(payload, signal, (tree) => refillSnapshot(repository, restic, tree, signal));
      isRefilled = true;
    }
    if (isRefilled) continue;
    await store.putBlob(source.readBlob(digest, signal), signal, blob);
    await store.release([digest]);
  }
}
