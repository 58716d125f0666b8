// Lists archives and reads their manifests.

import type { ParsedArchive, ParsedGroup } from '../../core/archive/manifest.ts';
import { markPartial } from '../../core/archive/partial.ts';
import { ArchiveCatalog, type ListedArchive } from '../../operations/archive/catalog.ts';
import type { OperationContext } from '../../operations/context.ts';
import type { Detailed } from '../call.ts';

export interface StoreInput {
  /** The name of a replica. By default, the main store. */
  readonly store?: string | undefined;
}

export interface ArchiveFilter extends StoreInput {
  readonly stack?: string | undefined;
}

export interface ShowArchiveInput extends StoreInput {
  readonly id: string;
  /** Makes the result's manifest list the packed files too, which reads their packs. */
  readonly allFiles?: boolean;
}

export type ArchiveSummary = ListedArchive['listed'] & Omit<ListedArchive, 'listed'>;

export interface ArchiveDescription {
  readonly id: string;
  readonly signedBy: string;
  /** Set if the archive, or a member of the group, leaves out some of its stack's data. */
  readonly partial?: true;
  readonly manifest: (ParsedArchive | ParsedGroup)['manifest'];
}

export async function listArchives(
  ctx: OperationContext,
  { store, stack }: ArchiveFilter,
): Promise<readonly ArchiveSummary[]> {
  const archives = await new ArchiveCatalog(ctx.deps, store).list(stack);
  return archives.map(({ listed, ...metadata }) => ({ ...listed, ...metadata }));
}

/** Here and in the other backup methods, an archive's ID may be shortened to a unique prefix. */
export async function showArchive(
  ctx: OperationContext,
  { store, id, allFiles }: ShowArchiveInput,
): Promise<Detailed<ArchiveDescription, ParsedArchive | ParsedGroup>> {
  const catalog = new ArchiveCatalog(ctx.deps, store);
  const { read, signedBy } = await catalog.show(await catalog.find(id));
  const { partial } =
    read.kind === 'archive'
      ? markPartial(read.manifest)
      : ((await catalog.list()).find(({ listed }) => listed.id === read.id) ?? {});
  const manifest = allFiles && read.kind === 'archive' ? await catalog.listPackedFiles(read.manifest) : read.manifest;
  return { result: { id: read.id, signedBy, ...(partial ? { partial } : {}), manifest }, details: read };
}
