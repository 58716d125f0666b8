// Answers which version of a stack should run, and why. A commit, a rollback and a restore each decide that, and the
// newest decision wins.

import { Fault } from '../../core/fault.ts';
import { withoutInheritedDigests } from '../../core/render/desired-digest.ts';
import type { Hold } from '../../core/state/applied.ts';
import type { RollbackRecord } from '../../state/records/rollback.ts';
import type { State } from '../../state/state.ts';
import type { Dependencies } from '../dependencies.ts';
import { determineDeployOperation } from '../hooks/due-phases.ts';
import { digestDeployHooks } from '../hooks/hooks-digest.ts';
import { digestDeployedJobs } from '../jobs/deployed-jobs.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { isObjectMissing } from '../source/accept-revision.ts';
import { isRestoredHold } from './request-holds.ts';
import { type Comparison, digestInputs, type StackVersions } from './stack-versions.ts';

export type WantedVersion =
  | { readonly decidedBy: 'git' }
  /** `hasFix` tells that git has a new version, which only the rollback's hold keeps out. */
  | { readonly decidedBy: 'rollback'; readonly commit: string; readonly hasFix: boolean }
  /** The restore's hold keeps git's version out until a commit changes the stack or the operator resumes it. */
  | { readonly decidedBy: 'restore' };

type StoredState = Pick<Dependencies, 'store' | 'state'>;

interface Sources {
  readonly deps: StoredState;
  readonly versions: StackVersions;
}

const TRUSTED = { areTrusted: true } as const;

/** `commit` is the newest one of git, and `declared` evaluates the stack at that commit, if that is possible. */
export async function findWantedVersion(
  sources: Sources,
  stack: string,
  commit: string,
  declared?: EvaluatedStack,
): Promise<WantedVersion> {
  const { deps } = sources;
  const hold = findRestoredHold(deps, stack);
  const rollback = readRollback(deps, stack);
  if (hold && !rollback) return { decidedBy: 'restore' };
  if (!rollback) return { decidedBy: 'git' };
  const rolledBack = { decidedBy: 'rollback', commit: rollback.instead, hasFix: false } as const;
  if (rollback.isHeld && (!declared || commit === rollback.revision)) return rolledBack;
  if (await keepsOut(sources, stack, rollback, commit, declared)) return rolledBack;
  return rollback.isHeld ? { ...rolledBack, hasFix: true } : { decidedBy: 'git' };
}

/**
 * Whether git still has the version that the rollback rejected. The stored digests cannot rule that out, because they
 * also change with a secret or host file. The commits are therefore compared, both with the present values.
 */
async function keepsOut(
  { deps, versions }: Sources,
  stack: string,
  rollback: RollbackRecord,
  commit: string,
  declared: EvaluatedStack | undefined,
): Promise<boolean> {
  if (declared && isRejectedBy(rollback, declared)) return true;
  const comparison = await compareCommits(versions, stack, rollback.revision, commit, rollback.jobs !== undefined);
  if (!declared) {
    // A commit that cannot be deployed must not leave a rollback half done.
    const isUnfinished = deps.store.attempt(stack)?.operation === 'rollback';
    return comparison === 'same' || (comparison === 'broken' && isUnfinished);
  }
  if (comparison === 'changed') return returnsToLeftVersion(versions, stack, rollback, commit);
  // The services equal the rejected ones. The digests of the hooks and jobs may cover files that those do not read.
  if (isSameState(rollback, declared)) return true;
  if (comparison === 'same') return !(await undoesOnlyValues(versions, stack, rollback));
  // The commits cannot be compared. A fix must get through all the same, and it may remove the very cause of that.
  return !(await mayHaveOtherInputs(versions, stack, rollback.revision, declared));
}

async function compareCommits(
  versions: StackVersions,
  stack: string,
  before: string,
  after: string,
  withJobs: boolean,
): Promise<Comparison> {
  const comparison = await versions.compare(stack, before, after, TRUSTED);
  if (comparison !== 'same' || !withJobs) return comparison;
  return versions.compare(stack, before, after, { ...TRUSTED, onlyJobs: true });
}

/** Whether git was invalid at the time of the rollback, and has since returned to the version that ran then. */
async function returnsToLeftVersion(
  versions: StackVersions,
  stack: string,
  { from, revision, instead }: RollbackRecord,
  commit: string,
): Promise<boolean> {
  if (from === undefined || from === revision) return false;
  if ((await versions.compare(stack, from, commit, TRUSTED)) !== 'same') return false;
  if ((await versions.compare(stack, instead, commit, TRUSTED)) === 'same') return false;
  return (await versions.read(stack, revision)) === null;
}

/** Whether the rejected commit equals the rollback's target, so that only a secret or host file was rejected. */
async function undoesOnlyValues(versions: StackVersions, stack: string, rollback: RollbackRecord): Promise<boolean> {
  const { isImageOnly, instead, revision, request } = rollback;
  // A job outside the hooks cannot fail a deploy, so it is never the reason for an automatic rollback.
  return !isImageOnly && (await compareCommits(versions, stack, instead, revision, request !== undefined)) === 'same';
}

/** Whether the stack's files differ from those of `commit`, or that commit is lost. Any other error proves nothing. */
async function mayHaveOtherInputs(
  versions: StackVersions,
  stack: string,
  commit: string,
  { snapshot }: EvaluatedStack,
): Promise<boolean> {
  try {
    return digestInputs(await versions.readFleet(commit), stack) !== digestInputs(snapshot, stack);
  } catch (error) {
    if (!(error instanceof Fault)) throw error;
    return isObjectMissing(error, commit);
  }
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

/**
 * Whether the rollback has been deployed. `target` evaluates its commit, and may have an unfinished deploy all the
 * same: that of a later change outside git.
 */
export function isRollbackDone({ instead, digest }: RollbackRecord, target: EvaluatedStack): boolean {
  const { applied, attempt, images } = target;
  if (applied?.revision !== instead) return false;
  if (!attempt || attempt.operation === 'heal') return true;
  if (attempt.operation === 'rollback' || images.isRollback) return false;
  return attempt.revision === instead && attempt.digest !== digest;
}

const isSameState = ({ digest, ownDigest }: RollbackRecord, { resolved: { desired } }: EvaluatedStack): boolean =>
  digest === desired.digest || ownDigest === withoutInheritedDigests(desired).digest;

/** Whether this is the version that was rolled back, with the same hooks and jobs. */
export const isRejectedBy = (rollback: RollbackRecord | null, evaluated: EvaluatedStack): boolean =>
  rollback !== null &&
  isSameState(rollback, evaluated) &&
  (rollback.hooks === undefined || rollback.hooks === digestDeployHooks(evaluated)) &&
  (rollback.jobs === undefined || rollback.jobs === digestDeployedJobs(evaluated));
