// Finds the stacks that a claimed request is working on. A deploy or prune would invalidate the request's stored plan.

import { listChangedStacks } from '../../state/request-subjects.ts';
import type { Dependencies } from '../dependencies.ts';

/** Returns the request's ID. This also covers the times between its steps and after a crash, when it holds no lease. */
export function findClaimingRequest({ state, trust }: Dependencies, stack: string): string | null {
  for (const [id, work] of state.request.intents.entries()) {
    const requestState = trust?.ledger?.snapshot(id)?.state;
    if ((requestState === 'claimed' || requestState === 'executing') && listChangedStacks(work).includes(stack))
      return id;
  }
  return null;
}
