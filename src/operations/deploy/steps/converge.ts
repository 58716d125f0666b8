// The deploy step that changes the engine. It is satisfied when the stack's diff is empty.

import { runUntilSuperseded } from '../../../core/async/superseded.ts';
import type { Change } from '../../../core/diff/change.ts';
import { findFailedOneShotName } from '../../../core/diff/compose-hooks.ts';
import { listReloadMounts } from '../../../core/diff/mounts.ts';
import { listJoinedContainers } from '../../../core/diff/shared-mounts.ts';
import { isDisplacement } from '../../../core/diff/stages.ts';
import { Fault } from '../../../core/fault.ts';
import { formatChange } from '../../../core/plan/format.ts';
import type { Step, StepContext } from '../../../engine/step.ts';
import { attempts } from '../../../state/attempts.ts';
import { findUnfinishedRestore } from '../../../state/unfinished-restores.ts';
import { stopUntilReplaced } from '../../hooks/stopped-services.ts';
import { expectChanges } from '../../reconcile/health-record.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { beginStorageChange } from '../../start-check/begin-change.ts';
import { assertNoNewImage } from '../../start-check/older-image.ts';
import { confirmStorage } from '../../storage/track-storage.ts';
import { type DeployRun, type DeployTarget, getEvaluation, toCheckResult } from '../deploy-run.ts';
import { excuseFailedOneShots, mayFail } from '../failed-one-shots.ts';
import { canMigrate } from '../migrating-containers.ts';
import { trackNewerCommit } from '../newer-commit.ts';
import type { UninstallPredecessors } from '../predecessors.ts';
import type { AcquireWorker } from '../report-steps.ts';

/**
 * The limit on rounds of repairs. One repair may reveal another, as when a started container lacks an alias. Needing
 * more rounds means that something is undoing the repairs.
 */
const MAX_ROUNDS = 3;

/**
 * Whether a later round may make this change. A container that has exited right after starting is not started again,
 * because that would rerun a failing migration. The settle step reports it instead.
 */
const isRepeatable = (change: Change): boolean => change.repair !== 'start' || change.cause === 'never-started';

/**
 * Whether the stack's planned changes depend on containers of other stacks. Those may have changed in this run, or
 * failed to, so the stack must be observed again.
 */
const isAffectedByOthers = (planned: EvaluatedStack | undefined): boolean =>
  planned !== undefined &&
  (planned.diff.changes.some((change) => change.cause === 'network-changed' || isDisplacement(change)) ||
    planned.resolved.desired.services.some((service) => listJoinedContainers(service).length > 0));

function createStillDiffersFault(changes: readonly Change[]): Fault {
  const message = `the stack still differs after ${MAX_ROUNDS} repair rounds: ${changes.map(formatChange).join('; ')}`;
  return changes.every((change) => change.cause === 'file-edited')
    ? new Fault('FILE_REWRITTEN', `the service modifies a tracked file each time it starts; ${message}`)
    : new Fault('STILL_DIFFERS', message);
}

/**
 * Checks the storage, uninstalls the stacks that this one replaces, and records that containers are about to change.
 * Call it before any of `changes` is made.
 */
export async function beginChanges(
  run: DeployRun,
  ctx: StepContext,
  evaluated: EvaluatedStack,
  changes: readonly Change[],
  uninstallPredecessors: UninstallPredecessors,
): Promise<void> {
  const { store } = run.deps;
  await beginStorageChange(run.ctx.forStack(evaluated.stack).deps, evaluated, {
    signal: ctx.signal,
    note: ctx.note,
    stopServices: (services) => stopUntilReplaced(run.ctx, evaluated, services, ctx.signal),
  });
  await uninstallPredecessors(evaluated, ctx);
  store.flushOnce(() => {
    attempts(store, evaluated.name).markChanged();
    expectChanges(run.deps, { ...evaluated, diff: { ...evaluated.diff, changes } });
  });
}

/** Returns false if a one-shot has ended the changes early, with a failure that the deploy gets past. */
export async function applyChanges(run: DeployRun, ctx: StepContext, evaluated: EvaluatedStack): Promise<boolean> {
  try {
    await run.ctx.runtimeFor(evaluated.stack).apply(evaluated, {
      ...ctx,
      newer: trackNewerCommit(run, evaluated, ctx),
      mayFail: (service) => mayFail(run.deps, evaluated, service),
      canMigrate: (container) => canMigrate(run.ctx, evaluated, container, ctx.signal),
    });
    return true;
  } catch (error) {
    if (!(error instanceof Fault)) throw error;
    const service = findFailedOneShotName(error);
    if (service === null) throw error;
    const problem = { service, code: 'ONE_SHOT_FAILED', message: error.message } as const;
    if (await excuseFailedOneShots(run.ctx, evaluated, [problem], ctx)) return false;
    throw error;
  }
}

export function converge(
  run: DeployRun,
  deadlineMs: number,
  acquireWorker: AcquireWorker,
  uninstallPredecessors: UninstallPredecessors,
): Step<DeployTarget> {
  const { store, state } = run.deps;
  const hasOwnerCorrections = (evaluated: EvaluatedStack): boolean =>
    run.ctx.runtimeFor(evaluated.stack).hasOwnerCorrections(evaluated);
  return {
    name: 'converge',
    title: 'converge',
    touches: 'runtime',
    deadlineMs,
    applicable: () => true,
    async check(ctx, { payload }) {
      const evaluated = await getEvaluation(run, ctx, payload.stack);
      const { changes } = evaluated.diff;
      return changes.length > 0 ? toCheckResult(changes.map(formatChange)) : !hasOwnerCorrections(evaluated);
    },
    async execute(ctx, { payload }) {
      const release = await runUntilSuperseded(ctx.signal, run.controller?.superseded.get(payload.stack), (signal) =>
        acquireWorker(signal, payload.stack),
      );
      try {
        const { refusedClients = [] } = findUnfinishedRestore(run.deps, payload.stack) ?? {};
        let hasBegun = false;
        for (let round = 1; ; round++) {
          const fresh = hasBegun || ctx.fresh || isAffectedByOthers(run.stacks.get(payload.stack));
          const evaluated = await getEvaluation(run, { cache: ctx.cache, fresh }, payload.stack);
          const changes = evaluated.diff.changes.filter(
            (change) => isRepeatable(change) || (round === 1 && !refusedClients.includes(change.service)),
          );
          if (changes.length === 0 && !hasOwnerCorrections(evaluated))
            return store.flushOnce(() => {
              confirmStorage(run.deps, evaluated);
              attempts(store, payload.stack).markConverged();
            });
          confirmStorage(run.deps, evaluated);
          if (hasBegun) await assertNoNewImage(run.deps, run.stacks.get(payload.stack), evaluated);
          else await beginChanges(run, ctx, evaluated, changes, uninstallPredecessors);
          hasBegun = true;
          if (round > MAX_ROUNDS) throw createStillDiffersFault(changes);
          if (!(await applyChanges(run, ctx, { ...evaluated, diff: { ...evaluated.diff, changes } }))) {
            // The changes that wait for the failed one-shot are all still to be made, so this round does not count.
            round--;
            continue;
          }
          // What follows only verifies the result and makes small repairs, so the next stack can start.
          run.scheduler.releaseWorker(payload.stack);
          state.stack.editedFiles.delete(payload.stack);
          const reloaded = listReloadMounts(evaluated.resolved.desired);
          if (reloaded) state.stack.reloadedMounts.put(payload.stack, reloaded);
        }
      } finally {
        release();
      }
    },
    // The settle step checks what the containers do after they start.
    verify: () => {},
  };
}
