// The records of the containers that a backup, restart or move has stopped, and that must be started again.
import { isLocked } from '../../state/leases.ts';
import type { MoveMarker, QuiescedContainer } from '../../state/records/quiesce.ts';
import type { OperationContext } from '../context.ts';
import { listEndedClientStops } from './client-stops.ts';

/** Lists the quiesced stacks, such as those left by a crashed process. Stacks stopped for a move are excluded. */
export const listQuiescedStacks = ({ deps }: OperationContext): readonly string[] =>
  [...new Set([...deps.state.stack.quiesced.entries().keys(), ...listEndedClientStops(deps)])].filter(
    (stack) => deps.state.stack.moveMarkers.get(stack) === null,
  );

/** Returns the record of the move that has stopped the stack, or null. A stored plain string is the move's ID alone. */
export function getMoveMarker({ deps: { state } }: Pick<OperationContext, 'deps'>, stack: string): MoveMarker | null {
  const stored = state.stack.moveMarkers.get(stack);
  return typeof stored === 'string' ? { move: stored, starts: {} } : stored;
}

/** Returns the ID of the move that stopped the stack, or null. */
export const getActiveMove = (ctx: Pick<OperationContext, 'deps'>, stack: string): string | null =>
  getMoveMarker(ctx, stack)?.move ?? null;

/** Releases the stack from an abandoned move, so that normal recovery restarts its containers. */
export const abandonMove = ({ deps: { state } }: OperationContext, stack: string): void =>
  state.stack.moveMarkers.delete(stack);

export const listQuiescedContainers = (
  { deps: { state } }: OperationContext,
  stack: string,
): readonly QuiescedContainer[] => state.stack.quiesced.get(stack) ?? [];

/** Returns the operation that quiesced the stack, for use in messages. */
export function getQuiesceCause(ctx: OperationContext, stack: string): 'backup' | 'restart' | 'restore' {
  const causes = listQuiescedContainers(ctx, stack).map(({ by }) => by ?? 'backup');
  // Without such containers, the stack is a stopped client of a restored database.
  return causes.includes('backup') ? 'backup' : (causes[0] ?? 'restore');
}

/** Records the containers as quiesced while `restart` runs, so that recovery starts them if it is interrupted. */
export async function withQuiesceRecord(
  ctx: OperationContext,
  stack: string,
  ids: readonly string[],
  restart: () => Promise<void>,
): Promise<void> {
  const { state } = ctx.deps;
  const previous = listQuiescedContainers(ctx, stack);
  const quiesced = ids.map((id): QuiescedContainer => ({ id, how: 'stop', by: 'restart' }));
  state.stack.quiesced.put(stack, [...previous, ...quiesced]);
  await restart();
  if (previous.length > 0) state.stack.quiesced.put(stack, previous);
  else state.stack.quiesced.delete(stack);
}

/** Whether a running backup has stopped or paused containers of the stack, or still waits for them to recover. */
export const isQuiescedByBackup = (ctx: OperationContext, stack: string): boolean =>
  listQuiescedContainers(ctx, stack).some(({ by }) => by === undefined) &&
  getActiveMove(ctx, stack) === null &&
  isLocked(ctx.deps, stack);

/** Deletes the quiesce records without restarting anything, because another stack has replaced this one. */
export function deleteQuiesceRecords({ deps: { state } }: OperationContext, stack: string): void {
  state.stack.quiesced.delete(stack);
  state.stack.clientStops.delete(stack);
  state.stack.moveMarkers.delete(stack);
}
