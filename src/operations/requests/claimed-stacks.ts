// Finds the stacks that a claimed request is working on. A deploy or prune would invalidate the request's stored plan.
import type { RequestOperation } from '../../state/records/request-intent.ts';
import type { Dependencies } from '../dependencies.ts';
import { listOperationStacks, listRestoreTargets } from './request-operation.ts';

/** A clone, or a restore under another name, leaves its source as it is. */
export const listChangedStacks = (work: RequestOperation): readonly string[] =>
  work.operation === 'clone' || work.operation === 'restore' ? listRestoreTargets(work) : listOperationStacks(work);

/** Returns the request's ID. This also covers the times between its steps and after a crash, when it holds no lease. */
export function findClaimingRequest({ state, trust }: Dependencies, stack: string): string | null {
  for (const [id, work] of state.request.intents.entries()) {
    const requestState = trust?.ledger?.snapshot(id)?.state;
    if ((requestState === 'claimed' || requestState === 'executing') && listChangedStacks(work).includes(stack))
      return id;
  }
  return null;
}
