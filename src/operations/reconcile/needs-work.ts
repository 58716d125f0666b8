// Decides whether an evaluated stack needs a deploy.

import type { Applied } from '../../core/state/applied.ts';
import { computeHooksDigest } from '../hooks/hooks-digest.ts';
import { dropRecordedUpdates, hasImageUpdates, isAttemptOf } from '../images/stack-images.ts';
import { digestJobInputs } from '../jobs/deployed-jobs.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';

/** Whether the stack needs a deploy, even if only to update its applied record. */
export function needsWork(evaluated: EvaluatedStack): boolean {
  return evaluated.diff.changes.length > 0 || evaluated.attempt !== null || !isRecorded(evaluated, evaluated.applied);
}

/** Whether git has taken back an update before it changed a container, so that only its record is left to remove. */
export function dropsUpdate(evaluated: EvaluatedStack): boolean {
  const { attempt, applied, diff } = evaluated;
  if (!attempt || attempt.touched || diff.changes.length > 0) return false;
  return !isAttemptOf(attempt, evaluated) && isRecorded(evaluated, applied);
}

/** Whether the applied record matches the desired state and the declared hooks. */
export function isRecorded(evaluated: EvaluatedStack, applied: Applied | null): boolean {
  if (applied?.desired.digest !== evaluated.resolved.desired.digest) return false;
  if (hasImageUpdates(dropRecordedUpdates(evaluated.images, applied))) return false;
  // A change of `prune` must be recorded. The applied record decides whether a removed stack is pruned, because by then
  // its declaration is gone.
  if (applied.prune !== evaluated.stack.prune) return false;
  if (applied.jobInputs !== undefined && applied.jobInputs !== digestJobInputs(evaluated)) return false;
  return applied.hooks === undefined || applied.hooks === computeHooksDigest(evaluated.stack);
}
