// Recognises a migration that has run and failed in an update: a command of `pre_update`, or a one-shot. It may have
// changed data halfway, so its fault gets a mark that keeps the controller from running it again.

import { isOptionalOneShot } from '../../core/compose/optional-dependencies.ts';
import { findFailedOneShotName } from '../../core/diff/compose-hooks.ts';
import { listProjectContainers } from '../../core/diff/containers.ts';
import { isOneShot } from '../../core/diff/one-shots.ts';
import { Fault } from '../../core/fault.ts';
import { getFailedCommand } from '../../core/hook/run-state.ts';
import type { Attempt } from '../../core/state/applied.ts';
import { isOutageCode } from '../../core/status/fault-reason.ts';
import type { FailedMigration } from '../../core/status/limited-attempts.ts';
import { describeTask, listReplicas } from '../../core/swarm/replicas.ts';
import { findService } from '../../core/swarm/stack-objects.ts';
import type { StepContext } from '../../engine/step.ts';
import { digestDeployHooks, digestPhase } from '../hooks/hooks-digest.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { ignoreUnresolved } from '../resolve/invalid-stack.ts';
import { type DeployRun, getEvaluation, type StepWork } from './deploy-run.ts';
import { hasDatabaseJustStarted } from './starting-databases.ts';

/** Finds a failure that no try of the update has reported, as when the controller was stopped during the migration. */
export type FindUnreported = (
  evaluated: EvaluatedStack,
  attempt: Attempt,
  signal: AbortSignal,
) => Promise<Fault | null>;

/**
 * Marks the step's fault if a migration has failed. If `findUnreported` finds an earlier failure, the controller's step
 * fails with that one instead of running the migration again.
 */
export async function watchMigrations(
  run: DeployRun,
  ctx: StepContext,
  stack: string,
  work: StepWork,
  findUnreported?: FindUnreported,
): Promise<void> {
  const { store, isCopy } = run.deps;
  const attempt = store.attempt(stack);
  const isExempt = run.isNested || isCopy || run.stacks.get(stack)?.stack.repeatsMigrations;
  if (attempt?.operation !== 'update' || isExempt) return work(ctx);
  try {
    if (findUnreported && run.controller && attempt.count > 1) {
      const evaluated = await getEvaluation(run, { cache: ctx.cache, fresh: false }, stack);
      const unreported = await findUnreported(evaluated, attempt, ctx.signal);
      if (unreported) throw unreported;
    }
    return await work(ctx);
  } catch (error) {
    if (!(error instanceof Fault) || error.code === 'CANCELLED' || isOutageCode(error.code)) throw error;
    const failedMigration = ctx.signal.aborted ? null : await judgeFailure(run, ctx, attempt, error);
    if (!failedMigration) throw error;
    throw new Fault(error.code, error.message, { data: { ...error.data, ...failedMigration }, cause: error });
  }
}

export const findUnreportedCommand: FindUnreported = async (evaluated, { unreportedCommand: failed }) =>
  failed?.phase === digestPhase(evaluated, 'pre_update')
    ? new Fault('HOOK_FAILED', failed.message, {
        data: { stack: evaluated.name, phase: 'pre_update', outcome: 'failed', ...failed.command },
      })
    : null;

export const findUnreportedOneShot: FindUnreported = async (evaluated, attempt, signal) => {
  const failed = await listFailedOneShots(evaluated, attempt, signal);
  const isDue = (name: string): boolean =>
    evaluated.diff.changes.some(({ service, repair }) => service === name && repair === 'start');
  const first = failed.find(({ service }) => isDue(service));
  if (!first) return null;
  return new Fault('ONE_SHOT_FAILED', `service ${first.service} ${first.problem}`, {
    data: { service: first.service },
  });
};

/** Returns null if no migration has run and failed. If the engine cannot be read, the database counts as ready. */
async function judgeFailure(
  run: DeployRun,
  ctx: StepContext,
  attempt: Attempt,
  fault: Fault,
): Promise<FailedMigration | null> {
  const { cache, signal } = ctx;
  const { stack } = attempt;
  const command = getFailedCommand(fault);
  if (!command && fault.code === 'HOOK_FAILED') return null;
  const planned = run.stacks.get(stack)!;
  const evaluated = (await getEvaluation(run, { cache, fresh: true }, stack).catch(ignoreUnresolved)) ?? planned;
  // Swarm reports a task that it has rejected, and that never ran, with the same code.
  const named = evaluated.resolved.desired.swarm ? null : findFailedOneShotName(fault)?.replace(/\.pre_start$/, '');
  const service =
    command?.commandService ?? named ?? (await listFailedOneShots(evaluated, attempt, signal))[0]?.service;
  if (service === undefined) return null;
  const isEarly = await hasDatabaseJustStarted(run, evaluated, { service, command }, ctx).catch(ignoreUnresolved);
  return {
    migrationFailedAtMs: run.deps.clock.nowMs(),
    ...(!isEarly && { unrepeatedHooks: digestDeployHooks(planned) }),
  };
}

/** Lists the attempt's one-shots whose failure is not recorded yet, except those that a deploy gets past. */
async function listFailedOneShots(
  { applied, index, resolved, failedOneShots }: EvaluatedStack,
  { startedAtMs, migrationFailedAtMs }: Attempt,
  signal: AbortSignal,
): Promise<readonly { readonly service: string; readonly problem: string }[]> {
  const sinceMs = migrationFailedAtMs === undefined ? startedAtMs : migrationFailedAtMs + 1;
  const { project, services } = resolved.desired;
  const { swarm, atMs } = index.observed;
  const findProblem = (name: string): string | undefined => {
    const service = resolved.desired.swarm && swarm && findService(swarm, project, name);
    if (service) {
      const task = listReplicas(swarm, service, atMs)
        .flatMap(({ state, task, failures }) => (state === 'completed' ? [] : [task, ...failures]))
        .find(({ Status, CreatedAt }) => Status.State === 'failed' && Date.parse(CreatedAt) >= sinceMs);
      return task && `has stopped: ${describeTask(swarm, task)}`;
    }
    const container = listProjectContainers(index, project).find(
      ({ service, state, exitCode, detail }) =>
        service === name && state === 'exited' && exitCode !== 0 && Date.parse(detail?.startedAt ?? '') >= sinceMs,
    );
    return container && `exited with code ${container.exitCode}`;
  };
  const failed = services.flatMap(({ name, oneShot }) => {
    const problem = (oneShot ?? isOneShot(applied, name)) && !failedOneShots?.includes(name) && findProblem(name);
    return problem ? { service: name, problem } : [];
  });
  if (failed.length === 0 || resolved.desired.swarm) return failed;
  const model = await resolved.project(signal);
  return failed.filter(({ service }) => !isOptionalOneShot(model, service));
}
