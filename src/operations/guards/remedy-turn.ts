// Keeps a stack free of backups between the end of a cancelled one and the start of the remedy that cancelled it.
import type { Dependencies } from '../dependencies.ts';

/** The turn expires, because the process that wanted the stack may have been killed. */
const TURN_MS = 10_000;

export const reserveRemedyTurn = ({ state, clock }: Dependencies, stack: string): void =>
  state.activity.remedyTurns.put(stack, clock.nowMs() + TURN_MS, 'soon');

export const hasRemedyTurn = ({ state, clock }: Dependencies, stack: string): boolean =>
  (state.activity.remedyTurns.get(stack) ?? 0) > clock.nowMs();

/** Call this under the stack's lease, which keeps backups out from then on. */
export function endRemedyTurn({ state }: Dependencies, stack: string): void {
  if (state.activity.remedyTurns.get(stack) !== null) state.activity.remedyTurns.delete(stack);
}
