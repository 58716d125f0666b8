// Creates the steps of a deploy, each from a row whose flags say what happens around it.

import type { Step } from '../../../engine/step.ts';
import { countMigrationWaits } from '../await-migrations.ts';
import type { DeployOptions } from '../deploy-options.ts';
import { DEPLOY_STEPS, type DeployStepName } from '../deploy-plan.ts';
import type { DeployRun, DeployTarget } from '../deploy-run.ts';
import { findUnreportedCommand, findUnreportedOneShot } from '../failed-migrations.ts';
import type { UninstallPredecessors } from '../predecessors.ts';
import type { AcquireWorker } from '../report-steps.ts';
import { withStoppedClients } from '../stopped-clients.ts';
import { askAfterUpdate } from './ask.ts';
import { checkDatabases } from './check-databases.ts';
import { converge } from './converge.ts';
import { applyFlags, type StepRow } from './flags.ts';
import { buildImages, pullImages } from './images.ts';
import { materialize } from './materialize.ts';
import { mintSecrets } from './mint-secrets.ts';
import { record } from './record.ts';
import { createFinishHooksStep, createHooksStep, type RecordHook } from './run-hooks.ts';
import { backUpBeforeUpdate, isBackupAhead, rehearseUpdate } from './safeguards.ts';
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
  const preparation = { waitsForMigrations: true, checksStartAgain: true, heals: true, endsWhenSuperseded: true };
  const change = { marksFailedMigrations: true, waitsForHealth: true, heals: true };
  const rows: Readonly<Record<DeployStepName, StepRow>> = {
    'finish-hooks': { step: createFinishHooksStep(run, recordHook), marksFailedMigrations: true },
    'mint-secrets': { step: mintSecrets(run) },
    'pull-images': { step: pullImages(run, acquireWorker), ...preparation },
    rehearse: { step: rehearseUpdate(run, policy), ...preparation },
    materialize: {
      step: materialize(run, (ctx, stack) => isBackupAhead(run, ctx, stack)),
      waitsForMigrations: true,
      needsWholeBackup: true,
    },
    'build-images': { step: buildImages(run, acquireWorker), ...preparation },
    'back-up': { step: backUpBeforeUpdate(run), ...preparation, needsWholeBackup: true },
    'check-databases': { step: checkDatabases(run, upgradeDatabases), waitsForMigrations: true },
    'pre-hooks': {
      step: createHooksStep(run, 'before', recordHook, uninstallPredecessors),
      ...change,
      findUnreported: findUnreportedCommand,
      waitsForMigrations: true,
      needsWholeBackup: true,
    },
    converge: {
      step: converge(run, convergeMs, acquireWorker, uninstallPredecessors),
      ...change,
      findUnreported: findUnreportedOneShot,
      waitsForMigrations: true,
    },
    settle: { step: settle(run, getTimeout, clients), ...change },
    'post-hooks': { step: createHooksStep(run, 'after', recordHook, uninstallPredecessors), heals: true },
    ask: { step: askAfterUpdate(run, getTimeout), heals: true, endsWhenSuperseded: true },
    record: { step: record(run) },
  };
  const steps = DEPLOY_STEPS.map((name) => applyFlags(run, rows[name], upgradeDatabases !== undefined));
  return withStoppedClients(run, clients, steps);
}
