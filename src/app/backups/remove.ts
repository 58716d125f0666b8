// Deletes archives by retention rule or by ID.

import type { RetentionDecision } from '../../core/archive/retention.ts';
import { isArchiveIdPrefix } from '../../core/archive/select-archive.ts';
import { Fault } from '../../core/fault.ts';
import { ArchiveCatalog, type ArchiveRemoval } from '../../operations/archive/catalog.ts';
import type { OperationContext } from '../../operations/context.ts';
import type { Detailed, StackInput, StreamCall } from '../call.ts';
import { fetchFleet } from '../source.ts';
import { type ArchiveFilter, listArchives, type StoreInput } from './list.ts';

interface RemovalInput extends StoreInput {
  /** If false, nothing is removed and the result is a preview. */
  readonly confirmed: boolean;
}

export type ArchivePruneResult = readonly (RetentionDecision & StackInput)[];

export interface ArchivePruneDetails {
  /** The archives that limit pruning, because nobody knows what they refer to. */
  readonly unreadable: readonly { readonly id: string; readonly why: string }[];
}

export async function pruneArchives(
  ctx: OperationContext,
  { store, stack, confirmed }: RemovalInput & ArchiveFilter,
): Promise<Detailed<ArchivePruneResult, ArchivePruneDetails>> {
  const catalog = new ArchiveCatalog(ctx.deps, store);
  const snapshot = await fetchFleet(ctx);
  // List first, so that a failed listing cannot hide which archives were removed.
  const unreadable = (await catalog.list()).flatMap(({ listed }) => (listed.kind === 'damaged' ? [listed] : []));
  return { result: await catalog.prune(snapshot, stack, confirmed), details: { unreadable } };
}

/** Streams the removals, so that the caller learns of the completed ones even if a later one fails. */
export async function removeArchives(
  ctx: OperationContext,
  { store, ids, confirmed }: RemovalInput & { readonly ids: readonly string[] },
  { onItem }: StreamCall<ArchiveRemoval>,
): Promise<void> {
  const catalog = new ArchiveCatalog(ctx.deps, store);
  const snapshot = await fetchFleet(ctx);
  for (const name of ids) {
    const id = await catalog.find(name);
    // A stack's name and `latest` mean another archive after each backup, and also after each removal.
    if (confirmed && !(isArchiveIdPrefix(name) && id.startsWith(name)))
      throw new Fault('USAGE', `${name} now means archive ${id.slice(0, 12)}; to remove that one, name it by its ID`);
    const replica =
      store === undefined && (await listArchives(ctx, { allStores: true })).find((archive) => archive.id === id)?.store;
    if (replica)
      throw new Fault('ARCHIVE_MISSING', `archive ${id.slice(0, 12)} is not in the main store`, {
        data: { archive: id, cure: `to remove it from its replica, add --store ${replica}` },
      });
    onItem(await catalog.removeArchive(snapshot, id, confirmed));
  }
}
