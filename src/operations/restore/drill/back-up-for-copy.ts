// Takes the backup from which a drill or rehearsal copies a stack.
import { listCurrentLeases } from '../../../state/lease-scope.ts';
import { backup } from '../../backup/backup.ts';
import type { OperationContext } from '../../context.ts';

/**
 * Backs up a neighbour for a drill or rehearsal. One `apply` holds the leases of all its stacks, and the backup may
 * share such a lease only if the neighbour was deployed first (`isEarlier`). Any other could be deployed during the
 * backup, so this throws LOCK_HELD.
 */
export async function backUpForCopy(
  ctx: OperationContext,
  stack: string,
  reason: 'rehearsal' | 'drill',
  isEarlier: boolean,
  signal: AbortSignal,
  isNeighbour = true,
) {
  const isLeased = listCurrentLeases().some(({ stacks }) => stacks?.includes(stack));
  return backup(ctx, stack, { signal, trigger: 'hook', reason, isNested: isLeased && isEarlier, isNeighbour });
}
