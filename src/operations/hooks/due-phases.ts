// Works out which hook phases a deploy still has to run, and previews their actions.

import { describeAction, type HookAction } from '../../core/hook/action.ts';
import type { HookPhase } from '../../core/hook/phase.ts';
import { classifyDeploy, type DuePhases, selectDeployPhases } from '../../core/hook/select-phases.ts';
import type { SecretRef } from '../../core/render/app/template-context.ts';
import { renderHooks } from '../../core/render/hooks.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Attempt } from '../../core/state/applied.ts';
import { hasImageUpdates, isAttemptOf } from '../images/stack-images.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { InvalidStack } from '../resolve/invalid-stack.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';

/** The stored attempt's progress counts only if it was for the same desired state. */
function collectDeployFacts(evaluated: EvaluatedStack, attempt: Attempt | null) {
  const { digest } = evaluated.resolved.desired;
  const matchingAttempt = isAttemptOf(attempt, evaluated) ? attempt : null;
  // A first deploy that never succeeded is still an install, even if the desired state has changed since.
  const isFirst = evaluated.applied === null && attempt?.operation === 'install';
  // Once a rollback is recorded as applied, any further difference is drift.
  const isInPlace = attempt === null && evaluated.applied?.desired.digest === digest;
  const { images } = evaluated;
  return {
    situation: evaluated.diff.situation,
    isRollback: evaluated.rolledBackFrom !== null && (hasImageUpdates(images) ? images.isRollback : !isInPlace),
    startedAs: matchingAttempt?.operation ?? (isFirst ? 'install' : null),
    completedPhases: (matchingAttempt?.completedPhases ?? []) as readonly HookPhase[],
  };
}

export const determineDeployOperation = (
  evaluated: EvaluatedStack,
  attempt: Attempt | null,
): NonNullable<Attempt['operation']> => classifyDeploy(collectDeployFacts(evaluated, attempt));

export const findDuePhases = (evaluated: EvaluatedStack, attempt: Attempt | null): DuePhases =>
  selectDeployPhases(collectDeployFacts(evaluated, attempt));

/** Throws InvalidStack if a job or one of its templates is invalid. */
export function renderPhaseActions(
  stack: LoadedStack,
  snapshot: FleetSnapshot,
  phase: HookPhase,
): { readonly actions: readonly HookAction[]; readonly secrets: readonly SecretRef[] } {
  const { diagnostics, ...rendered } = renderHooks(stack, snapshot.fleet.stacks, phase);
  if (diagnostics.length > 0) throw new InvalidStack(diagnostics);
  return rendered;
}

export interface HookPreview {
  readonly phase: HookPhase;
  readonly when: 'before' | 'after';
  readonly actions: readonly string[];
}

/** Lists the phases that a deploy would run, in order, omitting those without actions. */
export function previewHooks(evaluated: EvaluatedStack): readonly HookPreview[] {
  return previewPhases(evaluated.stack, evaluated.snapshot, findDuePhases(evaluated, evaluated.attempt));
}

/** Throws InvalidStack if the actions of a phase cannot be rendered. */
export function previewPhases(stack: LoadedStack, snapshot: FleetSnapshot, due: DuePhases): readonly HookPreview[] {
  const preview = (when: 'before' | 'after') => (phase: HookPhase) => ({
    phase,
    when,
    actions: renderPhaseActions(stack, snapshot, phase).actions.map(describeAction),
  });
  return [...due.before.map(preview('before')), ...due.after.map(preview('after'))].filter(
    (entry) => entry.actions.length > 0,
  );
}
