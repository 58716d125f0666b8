// Defines what may happen around a deploy step, and the order in which it happens.

import { runUntilSuperseded } from '../../../core/async/superseded.ts';
import type { Step } from '../../../engine/step.ts';
import { awaitEarlierMigrations, extendDeadline, outlastMigrations } from '../await-migrations.ts';
import { checkStartAgain } from '../check-again.ts';
import type { DeployRun, DeployTarget, StepWork } from '../deploy-run.ts';
import { type FindUnreported, watchMigrations } from '../failed-migrations.ts';
import { explainSlowHealthchecks } from '../slow-healthchecks.ts';
import { watchServices } from '../watch-services.ts';
import { requireWholeBackup } from './safeguards.ts';

/** Each flag covers the work of those below it. */
export interface StepRow {
  readonly step: Step<DeployTarget>;
  /** The step may run a migration, whose failure must keep the controller from running it again. */
  readonly marksFailedMigrations?: boolean;
  readonly findUnreported?: FindUnreported;
  /** The step starts only when the containers of an earlier deploy have ended their migrations. */
  readonly waitsForMigrations?: boolean;
  /** The step may take long, so the start check is repeated after it. */
  readonly checksStartAgain?: boolean;
  /** The step waits for containers to become healthy, which may be slow to be checked or may be migrating. */
  readonly waitsForHealth?: boolean;
  /** The services that the step leaves alone are healed meanwhile. */
  readonly heals?: boolean;
  /** Only for a step that leaves the containers as they are. */
  readonly endsWhenSuperseded?: boolean;
  /** The update is held before the step if its backup would lack data. */
  readonly needsWholeBackup?: boolean;
}

/** `isUpgrade` is set if the deploy may replace the files of its databases. */
export function applyFlags(run: DeployRun, row: StepRow, isUpgrade: boolean): Step<DeployTarget> {
  const { step } = row;
  const own: Step<DeployTarget> = {
    ...step,
    execute(ctx, target) {
      const work: StepWork = async (workCtx) => {
        if (row.needsWholeBackup) await requireWholeBackup(run, workCtx, target.id);
        await step.execute(workCtx, target);
      };
      if (!row.endsWhenSuperseded) return work(ctx);
      const superseded = run.controller?.superseded.get(target.id);
      return runUntilSuperseded(ctx.signal, superseded, (signal) => work({ ...ctx, signal }));
    },
  };
  const watched = row.heals ? watchServices(run, own, isUpgrade) : own;
  return {
    ...step,
    ...(row.waitsForMigrations &&
      step.deadlineMs !== undefined && { deadlineMs: extendDeadline(run, step.deadlineMs) }),
    execute(ctx, target) {
      const stack = target.id;
      const tryOnce: StepWork = async (tryCtx) => watched.execute(tryCtx, target);
      const work = async (): Promise<void> => {
        if (row.waitsForMigrations) await awaitEarlierMigrations(run, ctx, stack);
        if (!row.waitsForHealth) await tryOnce(ctx);
        else await explainSlowHealthchecks(run, ctx, stack, () => outlastMigrations(run, ctx, stack, tryOnce));
        if (row.checksStartAgain) await checkStartAgain(run, ctx, stack);
      };
      return row.marksFailedMigrations ? watchMigrations(run, ctx, stack, work, row.findUnreported) : work();
    },
  };
}
