// Removes the helper containers that a crashed process left behind, which would block the removal of their volumes.
import type { ApiClient } from '../docker/api/client.ts';
import { helperLabel, helperOwnerLabel, removeHelper } from '../docker/helper/temporary-container.ts';

interface HelperContainer {
  readonly Id: string;
  readonly Names: readonly string[];
  readonly Labels: Readonly<Record<string, string>>;
}

const listHelpers = (client: ApiClient, filters: Readonly<Record<string, readonly string[]>>, signal: AbortSignal) =>
  client.json<readonly HelperContainer[]>({
    method: 'GET',
    path: '/containers/json',
    query: { all: 1, filters: JSON.stringify(filters) },
    signal,
  });

/**
 * Awaits a helper's removal. If the transfer failed, a removal error is ignored so that it does not hide the cause; the
 * helper is garbage-collected later.
 */
export async function awaitHelperRemoval(removing: Promise<unknown>, hasFailed: boolean): Promise<void> {
  try {
    await removing;
  } catch (error) {
    if (!hasFailed) throw error;
  }
}

/** Removes the helpers whose owner is known to have exited, and returns their names. */
export async function removeOrphanedHelpers(
  client: ApiClient,
  hasEnded: (owner: string) => boolean,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const removed: string[] = [];
  for (const helper of await listHelpers(client, { label: [helperLabel, helperOwnerLabel] }, signal)) {
    const owner = helper.Labels[helperOwnerLabel] ?? '';
    if (owner === '' || !hasEnded(owner)) continue;
    await removeHelper(client, helper.Id, signal);
    removed.push(helper.Names[0]?.slice(1) ?? helper.Id);
  }
  return removed;
}

/**
 * Removes the never-started helpers that set the owner of a volume's root. They serve no purpose once the volume is
 * being removed.
 */
export async function removeOwnerHelpers(client: ApiClient, volume: string, signal: AbortSignal): Promise<void> {
  const filters = { volume: [volume], label: [`${helperLabel}=volume-owner`], status: ['created'] };
  for (const helper of await listHelpers(client, filters, signal)) await removeHelper(client, helper.Id, signal);
}
