// Reserves a stack for the urgent work, such as a rollback, that has cancelled a backup, so that no new backup starts
// before that work does.

import { isWaiting } from '../../core/status/stored-times.ts';
import type { Dependencies } from '../dependencies.ts';

/** The reservation expires, because the process that wanted the stack may have been killed. */
const TURN_MS = 10_000;

export const reserveRemedyTurn = ({ state, clock }: Dependencies, stack: string): void =>
  state.activity.remedyTurns.put(stack, clock.nowMs() + TURN_MS, 'soon');

export const hasRemedyTurn = ({ state, clock }: Dependencies, stack: string): boolean =>
  isWaiting(state.activity.remedyTurns.get(stack) ?? 0, TURN_MS, clock.nowMs());

/** Ends the reservation. Call this under the stack's lease, which keeps backups out from then on. */
export function endRemedyTurn({ state }: Dependencies, stack: string): void {
  if (state.activity.remedyTurns.get(stack) !== null) state.activity.remedyTurns.delete(stack);
}
