// Leaves out of the start check what an operator has accepted. An acceptance covers the stakes that were named, for one
// change, until that change is deployed or replaced.

import type { Stake } from '../core/start-check/stake.ts';
import type { HeldChange } from '../state/records/start-hold.ts';
import type { Dependencies } from './dependencies.ts';
import type { EvaluatedStack } from './resolve/evaluated-stack.ts';

type Change = Pick<EvaluatedStack, 'name' | 'resolved' | 'snapshot'>;

export const identifyChange = ({ resolved: { desired, unminted }, snapshot }: Change): HeldChange => ({
  digest: desired.digest,
  commit: snapshot.revision.commit,
  isProvisional: unminted.length > 0 || desired.services.some(({ build }) => build !== null),
});

export const isSameChange = ({ digest, commit, isProvisional }: HeldChange, { resolved, snapshot }: Change): boolean =>
  digest === resolved.desired.digest || (isProvisional === true && commit === snapshot.revision.commit);

/** Whether an operator has accepted the loss with this message for the evaluated change. */
export function isAccepted({ state, redact }: Dependencies, change: Change, message: string): boolean {
  const acceptance = state.stack.acceptances.get(change.name);
  return acceptance !== null && isSameChange(acceptance, change) && acceptance.stakes.includes(redact(message));
}

/** Returns the stakes that still hold the change. The flags of an `apply` cover whatever its own run finds. */
export function dropAccepted(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  stakes: readonly Stake[],
): readonly Stake[] {
  const flags = { 'without-data': evaluated.allowedLoss === 'any', 'accept-loss': evaluated.acceptsLoss === true };
  const open = stakes.filter(({ message }) => !isAccepted(deps, evaluated, message));
  // Flags that cover only some stakes accept none, so the hold goes on naming all the flags that its cure needs.
  return open.every(({ acceptedBy }) => flags[acceptedBy]) ? [] : open;
}

/** Call this when a change has been deployed. */
export function endAcceptance({ state }: Dependencies, deployed: Change): void {
  const acceptance = state.stack.acceptances.get(deployed.name);
  if (acceptance && isSameChange(acceptance, deployed)) state.stack.acceptances.delete(deployed.name);
}
