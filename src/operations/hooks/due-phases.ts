// Works out which hook phases a deploy still has to run, and previews their actions.

import { describeAction, type HookAction, omitActions } from '../../core/hook/action.ts';
import { findUnfinishedChange, listOwedPhases } from '../../core/hook/owed-phases.ts';
import { type HookPhase, isPrePhase } from '../../core/hook/phase.ts';
import { NO_SAFEGUARDS, type Safeguards } from '../../core/hook/safeguards.ts';
import { classifyDeploy, type DeployFacts, type DuePhases, selectDeployPhases } from '../../core/hook/select-phases.ts';
import type { SecretRef } from '../../core/render/app/template-context.ts';
import { renderHooks } from '../../core/render/hooks.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Attempt } from '../../core/state/applied.ts';
import type { Desired } from '../../core/state/desired.ts';
import { hasImageUpdates, isAttemptOf } from '../images/stack-images.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { InvalidStack } from '../resolve/invalid-stack.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import { isHarmlessUpdate } from './harmless-update.ts';
import { digestPhase } from './hooks-digest.ts';
import { optsOut } from './stack-safeguards.ts';

/**
 * Whether the deploy gives new secrets or host files to a stack that is rolled back, and leaves its images as they
 * are. Such a deploy runs no hooks: those of a rollback could undo a migration twice, and those of an update would run
 * the old version's migration on the newer data.
 */
export function bringsNewValues({ rolledBackFrom, applied, resolved, images }: EvaluatedStack): boolean {
  if (!rolledBackFrom?.isDone || !applied || hasImageUpdates(images)) return false;
  const listImages = ({ services }: Desired): string =>
    JSON.stringify(services.map(({ image, build }) => [image, build?.digest]));
  return (
    applied.desired.digest !== resolved.desired.digest && listImages(applied.desired) === listImages(resolved.desired)
  );
}

/** The stored attempt's progress counts only if it was for the same desired state. */
function collectDeployFacts(evaluated: EvaluatedStack, attempt: Attempt | null): DeployFacts {
  const { images, applied, resolved } = evaluated;
  const isRetry = isAttemptOf(attempt, evaluated);
  // A first deploy that never succeeded is still an install, even if the desired state has changed since.
  const isFirst = applied === null && attempt?.operation === 'install';
  const isApplied = applied?.desired.digest === resolved.desired.digest && !hasImageUpdates(images);
  // Once a rollback is recorded as applied, any further difference is drift.
  const isInPlace = (attempt === null && isApplied) || evaluated.rolledBackFrom?.isDone === true;
  const changedBy = findUnfinishedChange(attempt);
  return {
    situation: bringsNewValues(evaluated) ? 'drift' : evaluated.diff.situation,
    isRollback: evaluated.rolledBackFrom !== null && (hasImageUpdates(images) ? images.isRollback : !isInPlace),
    startedAs: (isRetry ? attempt?.operation : null) ?? (isFirst ? 'install' : null),
    completedPhases: listCompletedPhases(evaluated, attempt),
    unfinished: changedBy && { operation: changedBy, isReverted: isApplied },
    owedPhases: listOwedPhases(attempt),
    declaredPhases: Object.keys(evaluated.stack.hooks),
    isMigratingRestore: isRetry && attempt?.migration !== undefined,
  };
}

/** Whether a commit has changed the pre phase that the attempt completed, which makes the whole deploy due again. */
export const hasChangedPrePhase = (evaluated: EvaluatedStack, { phaseDigests = {} }: Attempt): boolean =>
  (Object.entries(phaseDigests) as [HookPhase, string][]).some(
    ([phase, digest]) => isPrePhase(phase) && digest !== digestPhase(evaluated, phase),
  );

/** Lists the phases that an attempt at this desired state has completed, and that need not run again. */
export function listCompletedPhases(evaluated: EvaluatedStack, attempt: Attempt | null): readonly HookPhase[] {
  if (!attempt || !isAttemptOf(attempt, evaluated) || hasChangedPrePhase(evaluated, attempt)) return [];
  return (attempt.completedPhases as readonly HookPhase[]).filter((phase) => {
    const digest = attempt.phaseDigests?.[phase];
    return digest === undefined || digest === digestPhase(evaluated, phase);
  });
}

export const determineDeployOperation = (evaluated: EvaluatedStack, attempt: Attempt | null): Attempt['operation'] =>
  classifyDeploy(collectDeployFacts(evaluated, attempt));

export const findDuePhases = (evaluated: EvaluatedStack, attempt: Attempt | null): DuePhases =>
  selectDeployPhases(collectDeployFacts(evaluated, attempt));

/**
 * Returns the safeguards, the rehearsal and backup before an update, that are still due. They belong to `pre_update`,
 * and are due as long as that phase is, unless the update cannot affect the data.
 */
export function findDueSafeguards(evaluated: EvaluatedStack, attempt: Attempt | null): Safeguards {
  if (!evaluated.safeguards || !areSafeguardsDue(evaluated, attempt)) return NO_SAFEGUARDS;
  return isLive(evaluated, attempt) ? { ...evaluated.safeguards, rehearsal: null } : evaluated.safeguards;
}

/** Whether an earlier try has brought this update to the live containers, so that a rehearsal can keep nothing out. */
function isLive(evaluated: EvaluatedStack, attempt: Attempt | null): boolean {
  if (!attempt?.touched || !isAttemptOf(attempt, evaluated)) return false;
  // `touched` may be inherited from the deploy of another version.
  if (attempt.followsPartialDeploy && !attempt.converged && !attempt.wasConverged) return false;
  // Actions of `pre_update` that are still due come from a later commit, and have never run on the data.
  return renderHooks(evaluated.stack, evaluated.snapshot.fleet.stacks, 'pre_update').actions.length === 0;
}

export const areSafeguardsDue = (evaluated: EvaluatedStack, attempt: Attempt | null): boolean =>
  !attempt?.migration &&
  findDuePhases(evaluated, attempt).before.includes('pre_update') &&
  !isHarmlessUpdate(evaluated, attempt);

/**
 * Whether the fleet's `safeUpdates` takes no backup of the stack itself, which has none, although the stack may keep
 * its rows in another one.
 */
export const guardsOnlyDatabases = ({ stack, safeguards, resolved: { desired } }: EvaluatedStack): boolean =>
  stack.safeUpdates !== undefined &&
  !safeguards?.takesBackup &&
  !optsOut(stack) &&
  !stack.hooks['pre_update']?.some((action) => 'backup' in (action as object)) &&
  (Object.keys(stack.integrate).length > 0 ||
    desired.networks.some(({ external, key, name }) => external || name !== `${desired.project}_${key}`));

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

/**
 * A restore leaves out the backups of the update hooks. It has its safety archive, and half-restored data must not
 * become the stack's latest backup.
 */
export function renderRestoreActions(
  { stack, snapshot }: Pick<EvaluatedStack, 'stack' | 'snapshot'>,
  phase: HookPhase,
): readonly HookAction[] {
  const isOfUpdate = phase === 'pre_update' || phase === 'post_update';
  return omitActions(renderPhaseActions(stack, snapshot, phase).actions, ({ kind }) => isOfUpdate && kind === 'backup');
}

export interface HookPreview {
  readonly phase: HookPhase;
  readonly when: 'before' | 'after';
  readonly actions: readonly string[];
  /** The services that the phase's backups stop or pause, as STACK/SERVICE if another stack has them. */
  readonly stops?: readonly string[];
  /** Those of `stops` that have `quiesce: auto`, and keep running if their data holds still. */
  readonly mayKeepRunning?: readonly string[];
  /** By service, why the backup stops it although it has `quiesce: auto`. */
  readonly stopReasons?: Readonly<Record<string, string>>;
}

/** Lists the phases that a deploy would run, in order, omitting those without actions. */
export function previewHooks(evaluated: EvaluatedStack): readonly HookPreview[] {
  const phases = previewPhases(evaluated.stack, evaluated.snapshot, findDuePhases(evaluated, evaluated.attempt));
  const { rehearsal, takesBackup } = findDueSafeguards(evaluated, evaluated.attempt);
  if (!rehearsal) return phases;
  const declared = phases.find(({ phase }) => phase === 'pre_update');
  const actions = ['rehearse', ...(takesBackup ? ['backup'] : []), ...(declared?.actions ?? [])];
  return [{ phase: 'pre_update', when: 'before', actions }, ...phases.filter((other) => other !== declared)];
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
