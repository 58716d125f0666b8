// Finds the archives that a store cannot return, from its listings and from the damage that reads have found.

import { listManifestBlobs, type ParsedArchive } from '../../../core/archive/manifest.ts';
import type { ResticLocation } from '../../../core/archive/payload.ts';
import { ignoreFault } from '../../../core/fault.ts';
import type { SnapshotReference } from '../../../ports/blob-repository.ts';
import type { ArchiveDamage, StoreInspection } from '../../../ports/store-health.ts';
import { judgeSnapshots } from '../../restic/health/judge-snapshots.ts';
import { rebuildSnapshots } from '../../restic/health/rebuild-snapshots.ts';
import { listSizes } from '../../restic/health/stored-file.ts';
import type { NodeRepository } from '../../restic/in-store/node-repository.ts';
import { listSnapshotReferences } from '../with-repository.ts';
import { checkManifest, readContents, type StoreParts } from './store-parts.ts';

interface Holdings {
  readonly blobSizes: ReadonlyMap<string, number>;
  /** Whether each snapshot is whole, by the URL of the repository and then by the ID of the snapshot. */
  readonly snapshots: ReadonlyMap<string, Map<string, boolean>>;
}

export async function inspectStore(parts: StoreParts, signal: AbortSignal): Promise<StoreInspection> {
  const { store, memory } = parts;
  const expected = memory.listExpected();
  const { archives, repositories } = await readContents(parts, signal);
  const names = new Set((await parts.manifests.list('')).map(({ name }) => name));
  for (const id of archives.keys()) if (!names.has(`${id}.sig`)) await checkManifest(parts, id);
  const snapshots = new Map<string, Map<string, boolean>>();
  for (const { repository, locations } of repositories)
    snapshots.set(repository.url, new Map(await judgeSnapshots(repository, locations, signal)));
  const holdings = { blobSizes: await listSizes(parts.blobs, ''), snapshots };

  // Other controllers may share a replica, and remove their own archives there.
  const unknown = parts.replica === undefined ? [...archives.keys()].filter((id) => !expected.has(id)) : [];
  for (const id of unknown) memory.markExpected(id, true);
  // An archive that has been pruned meanwhile has rightly lost its data. This listing also throws if the store is gone.
  const listed = new Set((await store.list()).map(({ id }) => id));
  for (const id of unknown) if (!listed.has(id)) memory.markExpected(id, false);

  const vanished = [...memory.listExpected()].filter((id) => expected.has(id) && !listed.has(id));
  const references = [...listed].flatMap((id) => listSnapshotReferences(id, archives.get(id) ?? null));
  const knowsAllArchives = vanished.length === 0 && listed.values().every((id) => archives.get(id));
  const unreported = new Map<NodeRepository, readonly string[]>();
  for (const { repository } of repositories) {
    const { health, isExternal } = repository;
    // A store that takes no writes must still be judged.
    const hasAllSnapshots = await rebuildLostSnapshots(parts, holdings, repository, references, signal).catch(
      ignoreFault,
    );
    if (hasAllSnapshots && knowsAllArchives && !isExternal)
      await health.discardDamaged('snapshots/').catch(ignoreFault);
    unreported.set(repository, (await health.readRecord()).unreported);
  }

  const damaged: ArchiveDamage[] = [];
  for (const [id, parsed] of archives) {
    const archive = parsed?.kind === 'archive' ? parsed : null;
    const lostDigests = archive ? listLostDigests(parts, holdings, archive) : [];
    const hasDamagedManifest = memory.isBlobDamaged(id);
    if (listed.has(id) && (hasDamagedManifest || lostDigests.length > 0))
      damaged.push({ id, stack: archive?.manifest.stack ?? null, hasDamagedManifest, lostDigests });
  }
  const isLost = (id: string): boolean => !listed.has(id) || damaged.some((damage) => damage.id === id);
  for (const [id, parsed] of archives)
    if (parsed?.kind === 'group' && !isLost(id) && parsed.manifest.members.some(({ archive }) => isLost(archive)))
      damaged.push({ id, stack: null, hasDamagedManifest: false, lostDigests: [] });
  return {
    listed,
    damaged,
    vanished,
    newFiles: [...unreported].flatMap(([{ url }, paths]) => paths.map((path) => url + path)),
    async acknowledge() {
      for (const [{ health }, paths] of unreported) await health.markReported(paths);
    },
  };
}

/** Adds the rebuilt snapshots to `holdings`, and returns whether the repository now has all that belong in it. */
async function rebuildLostSnapshots(
  parts: StoreParts,
  { blobSizes, snapshots }: Holdings,
  repository: NodeRepository,
  references: readonly SnapshotReference[],
  signal: AbortSignal,
): Promise<boolean> {
  const lost = references.filter(({ location, payload }) => {
    if (blobSizes.has(payload.blob.digest) || parts.isOutOfReach(location)) return false;
    const urls = parts.findRepositories(location).map(({ url }) => url);
    return urls.includes(repository.url) && !urls.some((url) => snapshots.get(url)?.has(location.snapshot));
  });
  if (lost.length === 0) return true;
  const lock = await repository.share(signal);
  const rebuilt = await rebuildSnapshots(repository, lost, signal).finally(() => lock.release());
  for (const { location } of rebuilt) snapshots.get(repository.url)?.set(location.snapshot, true);
  return rebuilt.length === lost.length;
}

function listLostDigests(parts: StoreParts, { blobSizes, snapshots }: Holdings, parsed: ParsedArchive): string[] {
  const isWhole = (location: ResticLocation): boolean => {
    const verdicts = parts.findRepositories(location).map(({ url }) => snapshots.get(url)?.get(location.snapshot));
    return verdicts.find((verdict) => verdict !== undefined) ?? parts.isOutOfReach(location);
  };
  const lost = listManifestBlobs(parsed).filter(({ digest, sizeBytes }) => {
    // Reads prefer a blob to a snapshot with the same content.
    if (blobSizes.has(digest)) return blobSizes.get(digest) !== sizeBytes || parts.memory.isBlobDamaged(digest);
    const locations = parsed.manifest.payloads.flatMap(({ blob, restic }) => (blob.digest === digest && restic) || []);
    return locations.length === 0 || !locations.every(isWhole);
  });
  return lost.map(({ digest }) => digest);
}
