// Decides which deploys are remedies: rollbacks, and the fixes of failing stacks. A remedy does not wait for a backup
// or a rehearsal, but cancels it.
import { listProjectContainers } from '../../core/diff/containers.ts';
import { hasUnresolvedFailure } from '../../core/status/status-events.ts';
import { listBackupStops, listQuiesced } from '../../state/stops.ts';
import type { Dependencies } from '../dependencies.ts';
import type { Remedy } from '../guards/make-way.ts';
import { determineDeployOperation } from '../hooks/due-phases.ts';
import { isAttemptOf } from '../images/stack-images.ts';
import { overtakesJobs } from '../jobs/wait-for-jobs.ts';
import { type EvaluatedStack, getDeployKind } from '../resolve/evaluated-stack.ts';

/**
 * Returns the kind of operation, which decides what other work blocks the deploy. A `revert` undoes an unfinished
 * deploy. Unlike a heal, it may run hooks.
 */
export function getGuardedOperation(evaluated: EvaluatedStack): 'deploy' | 'heal' | 'revert' {
  const { attempt } = evaluated;
  const kind = getDeployKind(evaluated);
  return kind === 'heal' && attempt && determineDeployOperation(evaluated, attempt) !== 'heal' ? 'revert' : kind;
}

/** Returns null for an ordinary deploy, which waits, and for a heal, which runs beside a backup. */
export function findRemedy(deps: Dependencies, evaluated: EvaluatedStack): Remedy | null {
  const { name: stack, attempt, rolledBackFrom } = evaluated;
  const operation = getGuardedOperation(evaluated);
  if (operation === 'heal') return null;
  if (rolledBackFrom) return { stack, operation, name: 'a rollback', endsDeploys: true };
  if (!isFailing(deps, evaluated)) return null;
  // Two processes that deploy the same fix must not keep cancelling each other's rehearsal.
  return { stack, operation, name: 'the fix of a failing stack', endsDeploys: !isAttemptOf(attempt, evaluated) };
}

function isFailing(deps: Dependencies, evaluated: EvaluatedStack): boolean {
  const { name, applied, attempt, index } = evaluated;
  if (attempt || hasUnresolvedFailure(deps.store.conditions(name))) return true;
  const stopped = listBackupStops(deps, name);
  if (!applied || stopped.size === 0) return overtakesJobs(deps, evaluated);
  // The services that a backup has stopped make any stack look as if it failed, so only the others count.
  return (
    listQuiesced(deps, name).some(({ wasFailing }) => wasFailing) ||
    listProjectContainers(index, applied.project).some(
      ({ service, oneOff, state, health }) =>
        !oneOff &&
        applied.roles[service] === 'running' &&
        !stopped.has(service) &&
        (state !== 'running' || health === 'unhealthy'),
    )
  );
}

/**
 * Whether the deploy only repeats a failed one, without anyone having asked for that. Such a deploy cancels no backup,
 * because a deploy that keeps failing would otherwise cancel every backup, just when the stack needs one most.
 */
export const isAutomaticRetry = ({ state }: Dependencies, evaluated: EvaluatedStack): boolean =>
  Boolean(evaluated.attempt?.lastFault) &&
  evaluated.attempt?.revision === evaluated.snapshot.revision.commit &&
  isAttemptOf(evaluated.attempt, evaluated) &&
  state.controller.pendingRetries.get(evaluated.name) === null;
