// Lists archives and reads their manifests.

import type { FailedDrill } from '../../core/archive/failed-drill.ts';
import type { ParsedArchive, ParsedGroup } from '../../core/archive/manifest.ts';
import { isNodePayload, type PayloadRecord, STREAM_FILE } from '../../core/archive/payload.ts';
import { markPartial } from '../../core/archive/wholeness.ts';
import { Fault, ignoreFault } from '../../core/fault.ts';
import type { RestoredVersion } from '../../core/state/revision.ts';
import { type LocatedArchive, listInAllStores } from '../../operations/archive/all-stores.ts';
import { ArchiveCatalog } from '../../operations/archive/catalog.ts';
import type { OperationContext } from '../../operations/context.ts';
import { findChangeId } from '../../operations/source/last-change.ts';
import { TREE_ROOT } from '../../ports/trees.ts';
import { findFailedDrill } from '../../state/failed-drills.ts';
import { findRestoredVersion } from '../../state/restored-revisions.ts';
import type { Detailed } from '../call.ts';

const MAX_SEARCHED_VERSIONS = 500;

export interface StoreInput {
  /** The name of a replica. By default, the main store. */
  readonly store?: string | undefined;
}

export interface ArchiveFilter extends StoreInput {
  readonly stack?: string | undefined;
}

export interface ListArchivesInput extends ArchiveFilter {
  /** Also lists the archives that were removed from the main store on purpose, and that a replica keeps. */
  readonly allStores?: boolean;
}

export interface ShowArchiveInput extends StoreInput {
  readonly id: string;
  /** Also lists in the manifest the files that are stored together in packs. The packs have to be read for that. */
  readonly allFiles?: boolean;
}

export type ArchiveSummary = LocatedArchive['listed'] &
  Omit<LocatedArchive, 'listed'> & {
    /** The commit that made the archived version, which may be older than `commit`. */
    readonly commitId?: string;
  };

/** Says where a payload's snapshot is, so that it can be read with plain restic, without Windlass. */
export interface SnapshotDescription {
  readonly kind: string;
  readonly name: string;
  /** The value for restic's `-r`, or null if the store is encrypted with age. */
  readonly repository: string | null;
  /** Absent for a repository without a password. */
  readonly passwordFile?: string;
  /** The snapshot's ID in that repository. */
  readonly snapshot: string;
  /** The file in the snapshot, or the folder if it ends in a slash. */
  readonly path: string;
}

export interface ArchiveDescription {
  readonly id: string;
  readonly signedBy: string;
  /** Set if the archive, or a member of the group, leaves out some of its stack's data. */
  readonly partial?: true;
  /** Set if the last drill of the archive, or of a member of the group, has failed. */
  readonly failedDrill?: FailedDrill;
  /** The payloads that were found in the restic repository of a node. Absent if there are none. */
  readonly snapshots?: readonly SnapshotDescription[];
  /** Set if the stack ran the version of a restore. The manifest's commit is then none of the repository. */
  readonly restored?: RestoredVersion;
  /** The commit that made the archived version, which may be older than the manifest's revision. */
  readonly commitId?: string;
  readonly manifest: (ParsedArchive | ParsedGroup)['manifest'];
}

/** Without `store`, the list also has the archives that the main store has lost, and a replica is known to have. */
export async function listArchives(
  ctx: Pick<OperationContext, 'deps'>,
  { store, stack, allStores }: ListArchivesInput,
): Promise<readonly ArchiveSummary[]> {
  if (allStores && store !== undefined)
    throw new Fault('USAGE', 'cannot list both one store and all stores; choose one');
  const archives: readonly LocatedArchive[] =
    store === undefined
      ? await listInAllStores(ctx.deps, stack)
      : await new ArchiveCatalog(ctx.deps, store).list(stack);
  return archives
    .filter(({ removed }) => allStores || !removed)
    .map(({ listed, ...metadata }) => ({ ...listed, ...metadata }));
}

/** Adds `commitId`. Each revision costs a search of the git history, unless it is the one that its stack still runs. */
export async function listArchivesWithCommits(
  ctx: OperationContext,
  input: ListArchivesInput,
): Promise<readonly ArchiveSummary[]> {
  const found = new Map<string, string | undefined>();
  const findCommitId = async (stack: string, revision: string): Promise<string | undefined> => {
    const applied = ctx.deps.store.applied(stack);
    if (applied?.revision === revision && !findRestoredVersion(ctx.deps.state, revision))
      return applied.commitId ?? revision;
    const key = `${stack} ${revision}`;
    if (!found.has(key) && found.size < MAX_SEARCHED_VERSIONS) {
      const { restored, commitId = restored?.commit } = await nameVersion(ctx, stack, revision);
      found.set(key, commitId);
    }
    return found.get(key);
  };
  const named: ArchiveSummary[] = [];
  for (const archive of await listArchives(ctx, input)) {
    const commitId =
      archive.kind === 'archive' && archive.commit && (await findCommitId(archive.stack, archive.commit));
    named.push({ ...archive, ...(commitId && { commitId }) });
  }
  return named;
}

/** Here and in the other backup methods, an archive's ID may be shortened to a unique prefix. */
export async function showArchive(
  ctx: OperationContext,
  { store, id, allFiles }: ShowArchiveInput,
): Promise<Detailed<ArchiveDescription, ParsedArchive | ParsedGroup>> {
  const catalog = new ArchiveCatalog(ctx.deps, store);
  const { read, signedBy } = await catalog.show(await catalog.find(id));
  const { partial, failedDrill } =
    read.kind === 'archive'
      ? { ...markPartial(read.manifest), failedDrill: findFailedDrill(ctx.deps.state, read.manifest.stack, read.id) }
      : ((await catalog.list()).find(({ listed }) => listed.id === read.id) ?? {});
  const manifest = allFiles && read.kind === 'archive' ? await catalog.listPackedFiles(read.manifest) : read.manifest;
  const snapshots = read.kind === 'archive' ? await locateSnapshots(catalog, read.manifest.payloads) : [];
  const result = { id: read.id, signedBy, ...(partial ? { partial } : {}), ...(snapshots.length > 0 && { snapshots }) };
  const version =
    read.kind === 'archive' && (await nameVersion(ctx, read.manifest.stack, read.manifest.revision?.commit));
  return {
    result: { ...result, ...(failedDrill && { failedDrill }), ...version, manifest },
    details: read,
  };
}

/** An archive records the revision that was deployed, which may be a commit to another stack or that of a restore. */
export async function nameVersion(
  ctx: OperationContext,
  stack: string,
  revision: string | null | undefined,
): Promise<Pick<ArchiveDescription, 'restored' | 'commitId'>> {
  if (!revision) return {};
  const restored = findRestoredVersion(ctx.deps.state, revision);
  return restored ? { restored } : { commitId: await findChangeId(ctx, stack, revision) };
}

/**
 * Finds the payloads' restic snapshots. A repository that cannot be read is skipped, so that the manifest is still
 * shown.
 */
async function locateSnapshots(
  { storeToRead }: ArchiveCatalog,
  payloads: readonly PayloadRecord[],
): Promise<readonly SnapshotDescription[]> {
  const snapshots: SnapshotDescription[] = [];
  for (const { kind, name, format, restic } of payloads.filter(isNodePayload)) {
    const address = await storeToRead.trees.locate(restic).catch(ignoreFault);
    const path = format === 'restic' ? `${TREE_ROOT}/` : `/${STREAM_FILE}`;
    if (address) snapshots.push({ kind, name, ...address, path });
  }
  return snapshots;
}
