// Creates the steps of a deploy, in order.

import type { Step } from '../../../engine/step.ts';
import type { DeployRun, DeployTarget } from '../deploy-run.ts';
import { abortWhenSuperseded } from '../newer-commit.ts';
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
    (stack) => run.ctx.runtimeFor(stack.stack).estimateRollout(stack, getTimeout(stack.name)).applyMs,
  );
  // A timer fires at once if it is set for longer than this.
  const convergeMs = Math.min(maxTimeoutMs + Math.max(0, ...rolloutMs), 2 ** 31 - 1);
  return [
    createFinishHooksStep(run),
    mintSecrets(run),
    watchServices(run, abortWhenSuperseded(run, pullImages(run))),
    watchServices(run, abortWhenSuperseded(run, rehearseUpdate(run))),
    materialize(run),
    watchServices(run, abortWhenSuperseded(run, buildImages(run))),
    watchServices(run, abortWhenSuperseded(run, backUpBeforeUpdate(run))),
    checkDatabases(run),
    watchServices(run, createHooksStep(run, 'before')),
    watchServices(run, converge(run, convergeMs)),
    watchServices(run, settle(run, getTimeout)),
    watchServices(run, createHooksStep(run, 'after')),
    watchServices(run, abortWhenSuperseded(run, askAfterUpdate(run, getTimeout))),
    record(run),
  ];
}
