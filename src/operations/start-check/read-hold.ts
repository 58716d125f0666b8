// Describes what a stack is held for, as it is shown to an operator.

import { sha256Hex } from '../../core/archive/canonical-json.ts';
import type { HoldFacts } from '../../core/start-check/stake.ts';
import type { Dependencies } from '../dependencies.ts';
import { addAwaitedData, listAwaitedData } from './record-hold.ts';

export interface StartHold extends HoldFacts {
  /** Identifies the held change together with its stakes. A client passes it to accept only what it has shown. */
  readonly digest: string;
}

export const digestHold = (desiredDigest: string, { stakes }: HoldFacts): string =>
  sha256Hex(JSON.stringify([desiredDigest, stakes.toSorted()])).slice(0, 16);

/** Returns null if nothing is held, or if an operator has accepted it. */
export function readStartHold(deps: Dependencies, stack: string): StartHold | null {
  const record = deps.state.stack.startHolds.get(stack);
  if (record?.isAccepted) return null;
  const hold = addAwaitedData(stack, record, listAwaitedData(deps, stack));
  if (!hold) return null;
  const { code, stakes, cure, flags } = hold;
  const desiredDigest = record?.digest ?? deps.store.applied(stack)?.desired.digest ?? '';
  return { code, stakes, cure, flags, digest: digestHold(desiredDigest, record ?? hold) };
}
