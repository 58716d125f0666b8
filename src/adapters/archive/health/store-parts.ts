// The parts of one archive store that a check looks at, and what its archives need from them.
import {
  computeArchiveId,
  MAX_MANIFEST_BYTES,
  type ParsedArchive,
  type ParsedGroup,
  readManifest,
} from '../../../core/archive/manifest.ts';
import type { ResticLocation } from '../../../core/archive/payload.ts';
import { forEachConcurrently } from '../../../core/async/concurrency.ts';
import { ignoreCodes } from '../../../core/fault.ts';
import { LOCAL_NODE } from '../../../core/state/placement.ts';
import type { ArchiveStore, StoreMemory } from '../../../ports/archive-store.ts';
import type { RepositoryFiles } from '../../../ports/trees.ts';
import type { NodeRepository } from '../../restic/in-store/node-repository.ts';
import type { StoreRepositories } from '../../restic/in-store/store-repositories.ts';
import { findSigner } from '../signing.ts';
import { MAX_SIGNATURE_BYTES } from '../store-rules.ts';

const CONCURRENCY = 8;

export interface StoreParts {
  /** The store's own blobs and manifests, without its restic repositories. */
  readonly store: ArchiveStore;
  readonly memory: StoreMemory;
  /** Undefined for the main store. */
  readonly replica?: string | undefined;
  /** The folders of the manifests and of the blobs, without any cache. */
  readonly manifests: RepositoryFiles;
  readonly blobs: RepositoryFiles;
  /** Lists the repositories that may have the snapshot, in the order in which reads try them. Repairs go to the first. */
  findRepositories(location: ResticLocation): readonly NodeRepository[];
  /** Whether the snapshot may be in a repository whose files Windlass cannot read, and which it therefore cannot judge. */
  isOutOfReach(location: ResticLocation): boolean;
  /** Lists the repositories that this host has used. It does not contact the store. */
  listUsedRepositories(): Promise<readonly NodeRepository[]>;
}

/** Adds the repositories of `archives.restic` to the main store's. `external` is null unless they are in a folder. */
export function addExternalParts(parts: StoreParts, external: StoreRepositories | null): StoreParts {
  const isExternal = (location: ResticLocation): boolean => location.node === undefined || location.external === true;
  if (external === null) return { ...parts, isOutOfReach: isExternal };
  return {
    ...parts,
    findRepositories(location) {
      const own = parts.findRepositories(location);
      return isExternal(location) ? [...own, external.getRepository(location.node ?? LOCAL_NODE)] : own;
    },
    listUsedRepositories: async () => [...(await parts.listUsedRepositories()), ...(await external.listUsed())],
  };
}

export interface StoreContents {
  /** Newest first. The value is null if the manifest cannot be read. */
  readonly archives: ReadonlyMap<string, ParsedArchive | ParsedGroup | null>;
  readonly repositories: readonly { readonly repository: NodeRepository; readonly locations: ResticLocation[] }[];
}

export async function readContents(parts: StoreParts, signal: AbortSignal): Promise<StoreContents> {
  const { store } = parts;
  const entries = await store.list();
  const archives = new Map<string, ParsedArchive | ParsedGroup | null>(entries.map(({ id }) => [id, null]));
  await forEachConcurrently(entries, CONCURRENCY, async (entry) => {
    signal.throwIfAborted();
    // An archive that is too new, or encrypted to another key, is not damaged.
    if (entry.kind === 'damaged' && entry.code !== 'ARCHIVE_DAMAGED') return;
    const stored = await store.manifest(entry.id, 'cached').catch(ignoreCodes('ARCHIVE_MISSING', 'ARCHIVE_DAMAGED'));
    const isIntact = stored !== null && isSigned(stored.bytes, stored.signature);
    if (!isIntact || parts.memory.isBlobDamaged(entry.id)) await checkManifest(parts, entry.id);
    if (stored) archives.set(entry.id, readManifest(stored.bytes));
  });
  const repositories = new Map<string, StoreContents['repositories'][number]>();
  const add = (repository: NodeRepository): ResticLocation[] => {
    if (!repositories.has(repository.url)) repositories.set(repository.url, { repository, locations: [] });
    return repositories.get(repository.url)!.locations;
  };
  for (const repository of await listUnreported(parts)) add(repository);
  for (const parsed of archives.values())
    for (const { restic } of parsed?.kind === 'archive' ? parsed.manifest.payloads : [])
      if (restic) for (const repository of parts.findRepositories(restic)) add(repository).push(restic);
  return { archives, repositories: [...repositories.values()] };
}

/** Lists the repositories with damage that no inspection has seen. It does not contact the store. */
export async function listUnreported(parts: StoreParts): Promise<readonly NodeRepository[]> {
  const repositories: NodeRepository[] = [];
  for (const repository of await parts.listUsedRepositories())
    if (await repository.health.hasNewDamage()) repositories.push(repository);
  return repositories;
}

/** Reads a manifest and its signature from the store itself. Their damage is remembered like a blob's, by the ID. */
export async function checkManifest({ manifests, memory }: StoreParts, id: string): Promise<void> {
  try {
    // The signature is written first and removed last, so a manifest that exists after this read must have had one.
    const signature = await manifests.read(`${id}.sig`, 0, MAX_SIGNATURE_BYTES);
    const bytes = await manifests.read(`${id}.json`, 0, MAX_MANIFEST_BYTES);
    const text = Buffer.from(signature ?? []).toString();
    memory.markBlob(id, bytes !== null && (computeArchiveId(bytes) !== id || !isSigned(bytes, text)));
  } catch (error) {
    ignoreCodes('ARCHIVE_DAMAGED')(error);
    memory.markBlob(id, true);
  }
}

/** Any key will do, because an archive of an unknown controller is untrusted, but not damaged. */
const isSigned = (bytes: Uint8Array, signature: string): boolean => findSigner(bytes, signature, null) !== null;
