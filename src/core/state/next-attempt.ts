// Decides what a new deploy attempt inherits from the unfinished attempt that it replaces.
import { findUnfinishedChange, listOwedPhases } from '../hook/owed-phases.ts';
import { getHaltFault } from '../swarm/halted-updates.ts';
import { type Attempt, type AttemptTarget, countOneShotFailures, hasPartialDeploy, hasSameTarget } from './applied.ts';

export interface AttemptStart {
  readonly target: AttemptTarget;
  readonly operation: Attempt['operation'];
  /** The hook phases that the earlier attempt has completed, and that need not run again. */
  readonly completedPhases: readonly string[];
  /** Set if an operator has asked to deploy this update without its rehearsal. */
  readonly skipsRehearsal: boolean;
  readonly nowMs: number;
}

/** An attempt at the same desired state and images as `before` is a retry, and continues that attempt. */
export function nextAttempt(before: Attempt | null, start: AttemptStart): Attempt {
  const { target, operation } = start;
  const retried = hasSameTarget(before, target.digest, target.imageUpdates ?? {}) ? before : null;
  return {
    ...target,
    count: (retried?.count ?? 0) + 1,
    startedAtMs: retried?.startedAtMs ?? start.nowMs,
    operation,
    ...inheritPhases(before, start),
    converged: false,
    ...((retried?.converged || retried?.wasConverged) && { wasConverged: true }),
    ...(before && inheritUnfinishedWork(before, start)),
    ...(before && inheritSafeguards(before, start, retried !== null)),
    ...(retried && continueRetry(retried, start)),
    lastFault: null,
  };
}

function inheritPhases(
  before: Attempt | null,
  { completedPhases }: AttemptStart,
): Pick<Attempt, 'completedPhases' | 'phaseDigests' | 'owedPhases' | 'changedBy'> {
  const digests = Object.entries(before?.phaseDigests ?? {}).filter(([phase]) => completedPhases.includes(phase));
  const changedBy = findUnfinishedChange(before);
  return {
    completedPhases,
    ...(digests.length > 0 && { phaseDigests: Object.fromEntries(digests) }),
    owedPhases: listOwedPhases(before),
    ...(changedBy && { changedBy }),
  };
}

/** Whichever deploy comes next must deal with the containers that the earlier attempt has stopped or changed. */
function inheritUnfinishedWork(before: Attempt, { target, operation }: AttemptStart): Partial<Attempt> {
  const { stopped, touched, omittedActions } = before;
  return {
    ...(stopped && { stopped }),
    ...(touched && { touched }),
    ...(hasPartialDeploy(before, target.digest, target.imageUpdates ?? {}) && { followsPartialDeploy: true }),
    ...(operation === 'restore' && omittedActions && { omittedActions }),
  };
}

function inheritSafeguards(before: Attempt, { skipsRehearsal }: AttemptStart, isRetry: boolean): Partial<Attempt> {
  const { backup, backupGaps, databaseBackups, answers, touched } = before;
  // The backups from before an update stay its way back, because a new one might hold migrated data.
  const keepsBackups = isRetry || touched;
  // The old version's answers stay the measure once it may be gone. The copy's hold only for the same update.
  const keepsAnswers = !skipsRehearsal && (touched || listOwedPhases(before).length > 0);
  return {
    ...(keepsBackups && backup && { backup, backupGaps }),
    ...(keepsBackups && databaseBackups && { databaseBackups }),
    ...(keepsAnswers && answers && { answers: isRetry ? answers : { ...answers, ofCopy: [] } }),
  };
}

function continueRetry(retried: Attempt, { target }: AttemptStart): Partial<Attempt> {
  const { dueOneShots, migration, failedOneShots, sentUpdates, continuations, migrationFailedAtMs, unreportedCommand } =
    retried;
  const oneShotFailures = countOneShotFailures(retried, target.revision, target.digest);
  return {
    ...(oneShotFailures > 0 && { oneShotFailures }),
    ...(migrationFailedAtMs !== undefined && { migrationFailedAtMs }),
    ...(unreportedCommand && { unreportedCommand }),
    ...(dueOneShots && { dueOneShots }),
    ...(migration && { migration }),
    ...(failedOneShots && { failedOneShots }),
    // Keep the record of the updates sent to Swarm, unless Swarm has halted one and that was reported. Only a
    // deliberate retry gets here then, and it must send the update again.
    ...(sentUpdates && !getHaltFault(retried) && { sentUpdates }),
    ...(continuations && { continuations }),
  };
}
