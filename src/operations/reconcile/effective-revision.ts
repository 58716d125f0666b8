// Evaluates stacks at their effective revision, which is the fleet's unless a rollback or a request replaced it.

import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import { asFault } from '../../core/fault.ts';
import { listOwedPhases } from '../../core/hook/owed-phases.ts';
import type { ImageOptions } from '../../core/images/select-images.ts';
import { isDeclared } from '../../core/preview/changed-stacks.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { STAKE_CODES } from '../../core/start-check/stake.ts';
import type { Attempt } from '../../core/state/applied.ts';
import { describeRollback } from '../../state/records/rollback.ts';
import type { Dependencies } from '../dependencies.ts';
import { listActiveHolds, selectActiveHold } from '../guards/active-holds.ts';
import { bringsNewValues } from '../hooks/due-phases.ts';
import { type EvaluatedStack, getEvaluatedStack, type StackEvaluation } from '../resolve/evaluated-stack.ts';
import type { FleetReader, FleetSnapshot } from '../source/fleet-reader.ts';
import { trackHealHold } from '../start-check/record-hold.ts';
import { storeWatchUpdate } from '../storage/vanished-data.ts';
import type { Slicer, StackEvaluator } from './evaluator.ts';
import type { OutgoingStacks } from './port-and-name-conflicts.ts';
import { isMovedHold, isUnrestoredHold } from './request-holds.ts';
import { listRequestStacks } from './request-stacks.ts';
import type { StackVersions } from './stack-versions.ts';
import { findWantedVersion, isRollback, isRollbackDone, readRollback, type WantedVersion } from './wanted-version.ts';

const REVISION_CONFLICTS: ReadonlySet<string> = new Set(['FILE_IN_THE_WAY', 'DATA_LEFT_BEHIND', 'UPGRADE_REQUIRED']);

export class EffectiveRevisions {
  readonly #deps: Dependencies;
  readonly #reader: FleetReader;
  readonly #evaluator: StackEvaluator;
  readonly #versions: StackVersions;

  constructor(deps: Dependencies, reader: FleetReader, evaluator: StackEvaluator, versions: StackVersions) {
    this.#deps = deps;
    this.#reader = reader;
    this.#evaluator = evaluator;
    this.#versions = versions;
  }

  /**
   * Whether the stack will not run and so claims no ports: it is the old name of a move, or it is held and was never
   * deployed. A stack that still needs its restore keeps its claim.
   */
  #isAbsent(stack: LoadedStack): boolean {
    const { store, clock } = this.#deps;
    const holds = store.holds(stack.name);
    // Check all holds, because a manual hold takes precedence and would hide the others.
    const activeHolds = listActiveHolds(holds, clock.nowMs());
    if (activeHolds.some(isMovedHold)) return true;
    if (selectActiveHold(stack, holds, clock.nowMs()) === null || activeHolds.some(isUnrestoredHold)) return false;
    return store.applied(stack.name) === null && store.attempt(stack.name) === null;
  }

  /**
   * Evaluates stacks at their effective revision: the rollback target for a rolled back stack, the synthetic commit for
   * a stack created by a request, and otherwise `snapshot`.
   */
  async evaluate(
    names: readonly string[],
    snapshot: FleetSnapshot,
    index: ObservedIndex,
    outgoing?: OutgoingStacks,
    updates: NonNullable<ImageOptions['updates']> = 'automatic',
    slice?: Slicer,
  ): Promise<readonly StackEvaluation[]> {
    const syntheticCommits = new Map(
      listRequestStacks(this.#deps, snapshot.fleet).map((applied) => [applied.stack, applied.revision]),
    );
    const evaluations = await this.#evaluator.evaluate(
      names.filter((name) => !syntheticCommits.has(name)),
      snapshot,
      index,
      outgoing,
      (stack) => this.#isAbsent(stack),
      { updates },
      slice,
    );
    const requestStacks = names.flatMap((name) => {
      const commit = syntheticCommits.get(name);
      return commit === undefined ? [] : [this.#evaluateSyntheticCommit(name, commit, index)];
    });
    return Promise.all([
      ...requestStacks,
      ...evaluations.map((result) => this.#applyRollback(result, snapshot, index, updates)),
    ]);
  }

  /** Replaces the evaluation of git's version with that of the rollback's target, if that should run. */
  async #applyRollback(
    result: StackEvaluation,
    snapshot: FleetSnapshot,
    index: ObservedIndex,
    updates: NonNullable<ImageOptions['updates']>,
  ): Promise<StackEvaluation> {
    const { name } = result;
    const rollback = readRollback(this.#deps, name);
    if (!rollback || !isDeclared(snapshot.fleet, name)) return result;
    const declared = getEvaluatedStack(result) ?? undefined;
    const wanted = await this.#findWanted(name, snapshot, declared);
    if (wanted.decidedBy !== 'rollback') return result;
    const target = await this.#reader.read(wanted.commit);
    const [evaluation] = await this.#evaluator.evaluate([name], target, index, undefined, undefined, {
      ...(rollback.isHeld ? {} : { updates }),
      rollback: rollback.images,
    });
    const evaluated = evaluation && getEvaluatedStack(evaluation);
    if (!evaluated) return declared ? (evaluation ?? result) : result;
    const rolledBack: EvaluatedStack = {
      ...evaluated,
      rolledBackFrom: {
        revision: snapshot.revision.commit,
        reason: describeRollback(name, rollback, wanted.hasFix),
        isManual: rollback.request !== undefined,
        isHeld: rollback.isHeld === true,
        hasFix: wanted.hasFix,
        isDone: isRollbackDone(rollback, evaluated),
        ...(declared && { windows: declared.stack.windows }),
      },
    };
    // A revision that was rolled back may conflict with files or data, but that does not concern the one that runs instead.
    const isIrrelevant =
      result.kind === 'evaluated' ||
      (result.kind === 'refused' &&
        declared &&
        (rollback.isHeld || declared.stakes || REVISION_CONFLICTS.has(result.fault.code)));
    // Any other error in git is reported, but it must hold up neither the rollback nor a new secret for its target.
    if (!isIrrelevant && !isRollback(rolledBack) && !bringsNewValues(rolledBack)) return result;
    return evaluation.kind === 'refused' ? { ...evaluation, evaluated: rolledBack } : rolledBack;
  }

  #findWanted(name: string, snapshot: FleetSnapshot, declared?: EvaluatedStack): Promise<WantedVersion> {
    return findWantedVersion({ deps: this.#deps, versions: this.#versions }, name, snapshot.revision.commit, declared);
  }

  async #evaluateSyntheticCommit(name: string, commit: string, index: ObservedIndex): Promise<StackEvaluation> {
    try {
      const [evaluation] = await this.#evaluator.evaluate([name], await this.#reader.read(commit), index);
      if (evaluation) return evaluation;
      throw new Error(`stack ${name} was not evaluated`);
    } catch (error) {
      // An unreadable archive must not block the other stacks.
      return { kind: 'refused', name, stack: null, fault: asFault(error, 'ARCHIVE_FAILED'), evaluated: null };
    }
  }

  /** Returns the rollback target until a commit ends the rollback, and otherwise `snapshot`. */
  async findEffectiveSnapshot(name: string, snapshot: FleetSnapshot): Promise<FleetSnapshot> {
    const wanted = snapshot.fleet.stacks.has(name) ? await this.#findWanted(name, snapshot) : null;
    return wanted?.decidedBy === 'rollback' ? this.#reader.read(wanted.commit) : snapshot;
  }

  /**
   * Returns null if the stack was never deployed, or if its applied revision is missing or cannot be evaluated. If the
   * result has `stakes`, only a partial heal may act on it.
   */
  async evaluateApplied(name: string, index: ObservedIndex): Promise<EvaluatedStack | null> {
    const applied = this.#deps.store.applied(name);
    const snapshot = applied && (await this.#reader.read(applied.revision).catch(() => null));
    if (!snapshot) return null;
    const [evaluation] = await this.#evaluator.evaluate([name], snapshot, index, undefined, undefined, {
      keepsValues: true,
    });
    // No status is stored for this evaluation, although it may be the only one that finds data gone.
    const evaluated = evaluation && getEvaluatedStack(evaluation);
    if (evaluated) storeWatchUpdate(this.#deps, evaluated);
    if (evaluation) trackHealHold(this.#deps, evaluation);
    return evaluation?.kind === 'evaluated' || evaluated?.stakes ? (evaluated ?? null) : null;
  }

  /**
   * Evaluates the applied revision, so that drift can be healed while a newer revision is blocked. Returns null if
   * there is no drift, if an attempt is running or has changed something, or if the applied revision is missing or
   * cannot be evaluated. With `retriesHeal`, the attempt of a failed heal is no obstacle.
   */
  async evaluateAppliedDrift(name: string, index: ObservedIndex, retriesHeal = false): Promise<EvaluatedStack | null> {
    const attempt = this.#deps.store.attempt(name);
    const isRetry = retriesHeal && attempt?.operation === 'heal' && attempt.lastFault !== null;
    if (attempt && !isRetry && !failedBeforeHooks(attempt)) return null;
    const evaluation = await this.evaluateApplied(name, index);
    if (evaluation?.diff.situation !== 'drift') return null;
    return isRetry ? evaluation : { ...evaluation, attempt: null };
  }
}

/**
 * Whether the deploy failed before its first hook, so that a heal can ignore it. After that point, partly completed pre
 * hooks may have migrated data that the old version must not see.
 */
export const failedBeforeHooks = (attempt: Attempt): boolean =>
  !attempt.touched &&
  attempt.completedPhases.length === 0 &&
  listOwedPhases(attempt).length === 0 &&
  PRE_HOOK_ERROR_CODES.has(attempt.lastFault?.code ?? '');

const PRE_HOOK_ERROR_CODES: ReadonlySet<string> = new Set([
  ...STAKE_CODES,
  'IMAGE_MISSING',
  'IMAGE_PULL_FAILED',
  'BUILD_FAILED',
  'FILE_IN_THE_WAY',
  'UPGRADE_REQUIRED',
  'REHEARSAL_FAILED',
  'REHEARSAL_INCONCLUSIVE',
]);
