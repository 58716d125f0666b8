// Stores the intent to deploy a stack, so that it is on disk before the first mutation.
import { readAppliedImages } from '../../core/images/pins.ts';
import type { Attempt } from '../../core/state/applied.ts';
import { attempts } from '../../state/attempts.ts';
import { markInstalling } from '../../state/inventory.ts';
import type { Dependencies } from '../dependencies.ts';
import { determineDeployOperation, listCompletedPhases } from '../hooks/due-phases.ts';
import { getAttemptTarget, hasImageUpdates, isAttemptOf } from '../images/stack-images.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { expireAcceptedFiles, recordFileRoles } from '../source/file-roles.ts';
import { storeWatchUpdate } from '../storage/vanished-data.ts';
import type { DeployRun } from './deploy-run.ts';
import { describeSkip } from './skipped-rehearsal.ts';
import { buildAppliedRecord } from './steps/record.ts';

/** The attempt is written last. The caller then stores the run. Returns the operation that selects the hooks. */
export function recordStart(run: DeployRun, evaluated: EvaluatedStack): Attempt['operation'] {
  const { deps } = run;
  const before = deps.store.attempt(evaluated.name);
  const operation = determineDeployOperation(evaluated, before);
  if (!isAttemptOf(before, evaluated) && operation !== 'heal') forgetOnceMarkers(deps, evaluated, before);
  storeWatchUpdate(deps, evaluated);
  addToInventory(run, evaluated);
  fillInAppliedImages(deps, evaluated);
  attempts(deps.store, evaluated.name).begin({
    target: getAttemptTarget(evaluated),
    operation,
    completedPhases: listCompletedPhases(evaluated, before),
    skipsRehearsal: describeSkip(deps, evaluated) !== null,
    nowMs: deps.clock.nowMs(),
  });
  return operation;
}

/**
 * Forgets which `once: revision` hook actions have run for another desired state. A new image counts as another state,
 * although the digest stays the same.
 */
function forgetOnceMarkers({ state }: Dependencies, evaluated: EvaluatedStack, before: Attempt | null): void {
  const isNewImage = hasImageUpdates(evaluated.images) || before?.imageUpdates !== undefined;
  for (const [id, marker] of state.stack.hookOnceMarkers.entries(`${evaluated.name}/`))
    if (isNewImage || marker.digest !== evaluated.resolved.desired.digest) state.stack.hookOnceMarkers.delete(id);
}

/** Records which files of the repository belong to the stack, and that a new stack is being installed. */
function addToInventory(run: DeployRun, evaluated: EvaluatedStack): void {
  const { state } = run.deps;
  const { origin, fleet } = evaluated.snapshot;
  if (origin === 'git') recordFileRoles(state, fleet, [evaluated.name]);
  if (evaluated.applied) return;
  markInstalling(state, buildAppliedRecord(run.ctx, evaluated, {}));
  if (origin === 'archive' && !evaluated.resolved.desired.sandbox) expireAcceptedFiles(state);
}

/** If the record of the last deploy lists no images, they are read from the containers before those are replaced. */
function fillInAppliedImages({ store }: Dependencies, { name, index }: EvaluatedStack): void {
  const applied = store.applied(name);
  if (applied && !applied.images) store.putApplied({ ...applied, images: readAppliedImages(applied, index) });
}
