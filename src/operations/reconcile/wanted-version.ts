// Answers which version of a stack should run, and why. A commit, a rollback and a restore each decide that, and the
// newest decision wins.

import { withoutInheritedDigests } from '../../core/render/desired-digest.ts';
import type { Hold } from '../../core/state/applied.ts';
import type { RollbackRecord } from '../../state/records/rollback.ts';
import type { State } from '../../state/state.ts';
import type { Dependencies } from '../dependencies.ts';
import { determineDeployOperation } from '../hooks/due-phases.ts';
import { digestDeployHooks } from '../hooks/hooks-digest.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { isRestoredHold } from './request-holds.ts';
import type { StackVersions } from './stack-versions.ts';

export type WantedVersion =
  | { readonly decidedBy: 'git'; readonly commit: string }
  | { readonly decidedBy: 'rollback'; readonly commit: string; readonly rollback: RollbackRecord }
  /** The restore's hold keeps git's version out until a commit changes the stack or the operator resumes it. */
  | { readonly decidedBy: 'restore'; readonly commit: string; readonly hold: Hold };

type StoredState = Pick<Dependencies, 'store' | 'state'>;

/**
 * `commit` is the newest one of git, and `declared` evaluates the stack at that commit. A new secret or host file can
 * end a rollback too, which only the evaluation shows.
 */
export async function findWantedVersion(
  { deps, versions }: { readonly deps: StoredState; readonly versions: StackVersions },
  stack: string,
  commit: string,
  declared?: EvaluatedStack,
): Promise<WantedVersion> {
  const hold = findRestoredHold(deps, stack);
  const rollback = readRollback(deps, stack);
  if (hold && !rollback) return { decidedBy: 'restore', commit: deps.store.applied(stack)?.revision ?? commit, hold };
  const fromGit = { decidedBy: 'git', commit } as const;
  if (!rollback) return fromGit;
  const rolledBack = { decidedBy: 'rollback', commit: rollback.instead, rollback } as const;
  if (rollback.isHeld || (declared && isRejectedBy(rollback, declared))) return rolledBack;
  if (declared && !isSameState(rollback, declared)) return fromGit;
  const comparison = await versions.compare(stack, rollback.revision, commit, { areTrusted: true });
  // The services equal the rejected ones, and only the digest of the hooks differs. That digest may cover files that
  // the hooks do not read, so the comparison of the commits decides.
  if (declared) return comparison === 'changed' ? fromGit : rolledBack;
  // A commit that cannot be deployed must not leave a rollback half done.
  const isUnfinished = deps.store.attempt(stack)?.operation === 'rollback';
  return comparison === 'same' || (comparison === 'broken' && isUnfinished) ? rolledBack : fromGit;
}

export const findRestoredHold = ({ store }: StoredState, stack: string): Hold | undefined =>
  store.holds(stack).find(isRestoredHold);

/** Returns the stack's rollback, unless a later restore has replaced it. Earlier releases kept both records. */
export function readRollback(deps: StoredState, stack: string): RollbackRecord | null {
  const rollback = deps.state.stack.rollbacks.get(stack);
  const hold = rollback && findRestoredHold(deps, stack);
  return !hold || (rollback.request?.atMs ?? 0) > hold.sinceMs ? rollback : null;
}

/** Whether a rollback keeps the stack from git's version. Its record alone does not tell, because that outlasts a revert. */
export function isRolledBack(deps: StoredState, stack: string): boolean {
  const rollback = readRollback(deps, stack);
  return rollback !== null && !rollback.isReverted;
}

/** Whether the operator has ended the stack's latest rollback with `windlass resume`. */
export const isRollbackResumed = ({ state }: StoredState, stack: string): boolean =>
  state.stack.resumedRollbacks.get(stack) !== null && state.stack.rollbacks.get(stack) === null;

/** Returns the stack's rollback if this evaluation is of a version from git that the rollback does not keep out. */
export function findOutdatedRollback(deps: StoredState, evaluated: EvaluatedStack): RollbackRecord | null {
  const rollback = readRollback(deps, evaluated.name);
  return rollback?.isHeld || evaluated.rolledBackFrom || isRejectedBy(rollback, evaluated) ? null : rollback;
}

/**
 * Marks the rollback as reverted once the stack has converged on git's version, and removes the mark if git returns to
 * the rejected one. A revert needs no deploy, so only the result of a reconcile shows it.
 */
export function trackRevert(deps: StoredState, evaluated: EvaluatedStack, isConverged: boolean): void {
  const rollback = readRollback(deps, evaluated.name);
  if (!rollback) return;
  const { isReverted, ...unmarked } = rollback;
  const { rollbacks } = deps.state.stack;
  const isOutdated = findOutdatedRollback(deps, evaluated) !== null;
  if (isReverted && !isOutdated) rollbacks.put(evaluated.name, unmarked);
  if (!isReverted && isOutdated && isConverged) rollbacks.put(evaluated.name, { ...unmarked, isReverted: true });
}

export function deleteRollback(state: State, stack: string): void {
  state.stack.rollbacks.delete(stack);
  state.stack.resumedRollbacks.delete(stack);
}

/** Whether a deploy of this evaluation carries out a manual or automatic rollback. A revert in git does not count. */
export const isRollback = (evaluated: EvaluatedStack): boolean =>
  evaluated.rolledBackFrom !== null && determineDeployOperation(evaluated, evaluated.attempt) === 'rollback';

const isSameState = ({ digest, ownDigest }: RollbackRecord, { resolved: { desired } }: EvaluatedStack): boolean =>
  digest === desired.digest || ownDigest === withoutInheritedDigests(desired).digest;

/** Whether this is the version that was rolled back, with the same hooks. */
export const isRejectedBy = (rollback: RollbackRecord | null, evaluated: EvaluatedStack): boolean =>
  rollback !== null &&
  isSameState(rollback, evaluated) &&
  (rollback.hooks === undefined || rollback.hooks === digestDeployHooks(evaluated));
