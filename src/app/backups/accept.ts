// Lets the operator accept that an archive store has lost its archives, so that the store can start again empty.
import { join } from 'node:path';
import { requireArchiveTools } from '../../operations/archive/read-archive.ts';
import { requireReplica } from '../../operations/archive/replicate.ts';
import { acceptStore, getMainStore } from '../../operations/archive/store-presence.ts';
import type { OperationContext } from '../../operations/context.ts';
import { giveUpArchivedImages } from '../../operations/images/archive-needs.ts';
import type { Call } from '../call.ts';
import type { StoreInput } from './list.ts';

export interface StoreAcceptance {
  /** The replica's name, or null for the main store. */
  readonly store: string | null;
  /** False if the store still has all its archives and restic repositories, so that nothing changed. */
  readonly wasGone: boolean;
  /** The archives whose manifest or restic repository was given up. Absent if the whole store was, or nothing. */
  readonly givenUp?: readonly string[];
}

export async function acceptArchiveStore({ deps }: OperationContext, { store }: StoreInput): Promise<StoreAcceptance> {
  const { archives } = requireArchiveTools(deps);
  const opened = store === undefined ? { ...archives, store: getMainStore(archives) } : requireReplica(deps, store);
  const isReplaced = await acceptStore(deps, opened, store);
  const missing = (await opened.losses?.giveUpMissing()) ?? [];
  const released = store === undefined ? await giveUpArchivedImages(deps, opened.store) : [];
  const givenUp = [...new Set([...missing, ...released])];
  if (isReplaced || givenUp.length === 0) return { store: store ?? null, wasGone: isReplaced };
  return { store: store ?? null, wasGone: true, givenUp };
}

/**
 * Accepts the loss of the default store's archives without asking, before a fetch or an import. Whoever brings archives
 * back into the state directory means to refill it. A store elsewhere is left alone, because it may only be unmounted.
 */
export async function acceptDefaultStore({ deps }: OperationContext, note: Call['note']): Promise<void> {
  const { archives, settings } = deps;
  if (archives?.directory !== join(settings.stateDir, 'archives')) return;
  if (await acceptStore(deps, { store: getMainStore(archives) }, undefined))
    note(`warning: the earlier archives in ${archives.directory} are gone, so the store starts afresh`);
}
