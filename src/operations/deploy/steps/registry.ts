// Creates the steps of a deploy, in order.

import type { Step } from '../../../engine/step.ts';
import { afterMigrations, countMigrationWaits, outlastMigrations } from '../await-migrations.ts';
import { checkAgainAfter } from '../check-again.ts';
import type { DeployOptions } from '../deploy-options.ts';
import type { DeployRun, DeployTarget } from '../deploy-run.ts';
import { findUnreportedCommand, findUnreportedOneShot, watchMigrations } from '../failed-migrations.ts';
import { abortWhenSuperseded } from '../newer-commit.ts';
import type { UninstallPredecessors } from '../predecessors.ts';
import type { AcquireWorker } from '../report-steps.ts';
import { explainSlowHealthchecks } from '../slow-healthchecks.ts';
import { withStoppedClients } from '../stopped-clients.ts';
import { watchServices } from '../watch-services.ts';
import { askAfterUpdate } from './ask.ts';
import { checkDatabases } from './check-databases.ts';
import { converge } from './converge.ts';
import { buildImages, pullImages } from './images.ts';
import { materialize } from './materialize.ts';
import { mintSecrets } from './mint-secrets.ts';
import { record } from './record.ts';
import { createFinishHooksStep, createHooksStep, type RecordHook } from './run-hooks.ts';
import { backUpBeforeUpdate, isBackupAhead, rehearseUpdate, requireWholeBackup } from './safeguards.ts';
import { settle } from './settle.ts';

/** What only some of the steps need. */
export interface StepInputs extends Pick<DeployOptions, 'policy' | 'clients' | 'upgradeDatabases'> {
  readonly acquireWorker: AcquireWorker;
  readonly uninstallPredecessors: UninstallPredecessors;
  readonly recordHook: RecordHook;
}

export function deploySteps(run: DeployRun, inputs: StepInputs): readonly Step<DeployTarget>[] {
  const { policy, clients, upgradeDatabases, acquireWorker, uninstallPredecessors, recordHook } = inputs;
  const { timeoutMs } = run.deps.settings;
  const getTimeout = (stack: string): number => run.stacks.get(stack)?.stack.timeoutMs ?? timeoutMs;
  const maxTimeoutMs = Math.max(timeoutMs, ...[...run.stacks.keys()].map(getTimeout));
  const rolloutMs = [...run.stacks.values()].map(
    (stack) =>
      run.ctx.runtimeFor(stack.stack).estimateRollout(stack, getTimeout(stack.name)).applyMs +
      countMigrationWaits(run, stack) * getTimeout(stack.name),
  );
  // A timer fires at once if it is set for longer than this.
  const convergeMs = Math.min(maxTimeoutMs + Math.max(0, ...rolloutMs), 2 ** 31 - 1);
  const watch = (step: Step<DeployTarget>): Step<DeployTarget> =>
    watchServices(run, step, upgradeDatabases !== undefined);
  const prepare = (step: Step<DeployTarget>): Step<DeployTarget> =>
    afterMigrations(run, checkAgainAfter(run, watch(abortWhenSuperseded(run, step))));
  const outlast = (step: Step<DeployTarget>): Step<DeployTarget> =>
    explainSlowHealthchecks(run, outlastMigrations(run, watch(step)));
  return [
    watchMigrations(run, createFinishHooksStep(run, recordHook)),
    mintSecrets(run),
    prepare(pullImages(run, acquireWorker)),
    prepare(rehearseUpdate(run, policy)),
    afterMigrations(
      run,
      requireWholeBackup(
        run,
        materialize(run, (ctx, stack) => isBackupAhead(run, ctx, stack)),
      ),
    ),
    prepare(buildImages(run, acquireWorker)),
    prepare(requireWholeBackup(run, backUpBeforeUpdate(run))),
    afterMigrations(run, checkDatabases(run, upgradeDatabases)),
    watchMigrations(
      run,
      afterMigrations(
        run,
        outlast(requireWholeBackup(run, createHooksStep(run, 'before', recordHook, uninstallPredecessors))),
      ),
      findUnreportedCommand,
    ),
    ...withStoppedClients(
      run,
      clients,
      watchMigrations(
        run,
        afterMigrations(run, outlast(converge(run, convergeMs, acquireWorker, uninstallPredecessors))),
        findUnreportedOneShot,
      ),
      watchMigrations(run, outlast(settle(run, getTimeout, clients))),
    ),
    watch(createHooksStep(run, 'after', recordHook, uninstallPredecessors)),
    watch(abortWhenSuperseded(run, askAfterUpdate(run, getTimeout))),
    record(run),
  ];
}
