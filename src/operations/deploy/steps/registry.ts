// Creates the steps of a deploy, in order.

import type { Step } from '../../../engine/step.ts';
import { afterMigrations, countMigrationWaits, outlastMigrations } from '../await-migrations.ts';
import type { DeployRun, DeployTarget } from '../deploy-run.ts';
import { abortWhenSuperseded } from '../newer-commit.ts';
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
import { createFinishHooksStep, createHooksStep } from './run-hooks.ts';
import { backUpBeforeUpdate, rehearseUpdate } from './safeguards.ts';
import { settle } from './settle.ts';

export function deploySteps(run: DeployRun): readonly Step<DeployTarget>[] {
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
  const guard = (step: Step<DeployTarget>): Step<DeployTarget> => afterMigrations(run, watchServices(run, step));
  const outlast = (step: Step<DeployTarget>): Step<DeployTarget> =>
    explainSlowHealthchecks(run, outlastMigrations(run, watchServices(run, step)));
  return [
    createFinishHooksStep(run),
    mintSecrets(run),
    guard(abortWhenSuperseded(run, pullImages(run))),
    guard(abortWhenSuperseded(run, rehearseUpdate(run))),
    afterMigrations(run, materialize(run)),
    guard(abortWhenSuperseded(run, buildImages(run))),
    guard(abortWhenSuperseded(run, backUpBeforeUpdate(run))),
    afterMigrations(run, checkDatabases(run)),
    afterMigrations(run, outlast(createHooksStep(run, 'before'))),
    ...withStoppedClients(
      run,
      afterMigrations(run, outlast(converge(run, convergeMs))),
      outlast(settle(run, getTimeout)),
    ),
    watchServices(run, createHooksStep(run, 'after')),
    watchServices(run, abortWhenSuperseded(run, askAfterUpdate(run, getTimeout))),
    record(run),
  ];
}
