// Works out which hook phases a deploy still has to run, and previews their actions.
import { describe, type HookAction } from '../core/hook/action.ts';
import type { HookPhase } from '../core/hook/phase.ts';
import { type DuePhases, deployOperation, deployPhases } from '../core/hook/situation.ts';
import type { SecretRef } from '../core/render/context.ts';
import { renderHooks } from '../core/render/hooks.ts';
import type { LoadedStack } from '../core/spec/loaded.ts';
import type { Attempt } from '../core/state/applied.ts';
import type { Judged } from './evaluated-stack.ts';
import type { FleetAt } from './fleet-at.ts';
import { InvalidStack } from './resolve/invalid-stack.ts';

/** The stored attempt's progress counts only if it was for the same desired state. */
function collectDeployFacts(evaluated: Judged, attempt: Attempt | null) {
  const { digest } = evaluated.resolved.desired;
  const matchingAttempt = attempt?.digest === digest ? attempt : null;
  // A first deploy that never succeeded is still an install, even if the desired state has changed since.
  const isFirst = evaluated.applied === null && attempt?.operation === 'install';
  // Once a rollback is recorded as applied, any further difference is drift.
  const isInPlace = attempt === null && evaluated.applied?.desired.digest === digest;
  return {
    situation: evaluated.diff.situation,
    isRollback: evaluated.insteadOf !== null && !isInPlace,
    begun: matchingAttempt?.operation ?? (isFirst ? 'install' : null),
    completedPhases: (matchingAttempt?.completedPhases ?? []) as readonly HookPhase[],
  };
}

export const operationOf = (evaluated: Judged, attempt: Attempt | null): NonNullable<Attempt['operation']> =>
  deployOperation(collectDeployFacts(evaluated, attempt));

export const dueOf = (evaluated: Judged, attempt: Attempt | null): DuePhases =>
  deployPhases(collectDeployFacts(evaluated, attempt));

/** Throws InvalidStack if a job or one of its templates is invalid. */
export function actionsOf(
  stack: LoadedStack,
  snapshot: FleetAt,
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
export function previewHooks(evaluated: Judged): readonly HookPreview[] {
  return previewPhases(evaluated.stack, evaluated.at, dueOf(evaluated, evaluated.attempt));
}

/** Throws InvalidStack if the actions of a phase cannot be rendered. */
export function previewPhases(stack: LoadedStack, snapshot: FleetAt, due: DuePhases): readonly HookPreview[] {
  const preview = (when: 'before' | 'after') => (phase: HookPhase) => ({
    phase,
    when,
    actions: actionsOf(stack, snapshot, phase).actions.map(describe),
  });
  return [...due.before.map(preview('before')), ...due.after.map(preview('after'))].filter(
    (entry) => entry.actions.length > 0,
  );
}
