// Gives a container that may be migrating at its start the stack's timeout to become healthy. A step that fails waits
// for such containers before a rollback can follow, and a deploy waits for those of the deploy that it follows.

import { runUntilSuperseded } from '../../core/async/superseded.ts';
import { listProjectContainers } from '../../core/diff/containers.ts';
import { Fault } from '../../core/fault.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import { isOutageCode } from '../../core/status/fault-reason.ts';
import { START_PERIOD_HINT } from '../../core/status/health.ts';
import type { StepContext } from '../../engine/step.ts';
import { isAttemptOf } from '../images/stack-images.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { createContainerFault, findFailure } from '../runtime/compose/wait.ts';
import { type DeployRun, getEvaluation, refreshHealth, type StepWork } from './deploy-run.ts';
import { hasOwnHealthcheck, listNewMigrators, wasRunning } from './migrating-containers.ts';
import { watchDuring } from './watch-services.ts';

const POLL_MS = 1_000;

/** Counts the services for which the converge step may have to wait out the timeout, one after the other. */
export function countMigrationWaits({ ctx }: DeployRun, evaluated: EvaluatedStack): number {
  const { services } = evaluated.resolved.desired;
  const awaited = services
    .flatMap(({ dependsOn }) => dependsOn)
    .flatMap(({ condition, service }) => (condition === 'service_healthy' ? service : []));
  return services.filter((one) => awaited.includes(one.name) && !hasOwnHealthcheck(ctx, evaluated, one)).length;
}

/** Adds the longest wait for an earlier deploy's container, or the step would fail and roll back a running migration. */
export function extendDeadline({ ctx, deps, stacks }: DeployRun, deadlineMs: number): number {
  const waitsMs = [...stacks.values()].map((planned) => {
    const { services, project } = planned.resolved.desired;
    const isAwaited = ({ health, service }: ObservedContainer): boolean =>
      (health === 'starting' || health === 'unhealthy') &&
      services.some((one) => one.name === service && !hasOwnHealthcheck(ctx, planned, one));
    const mayWait = planned.attempt?.touched && listProjectContainers(planned.index, project).some(isAwaited);
    return mayWait ? (planned.stack.timeoutMs ?? deps.settings.timeoutMs) : 0;
  });
  // A timer fires at once if it is set for longer than this.
  return Math.min(deadlineMs + Math.max(0, ...waitsMs), 2 ** 31 - 1);
}

/** Waits for the containers that an interrupted or superseded deploy has left migrating. */
export async function awaitEarlierMigrations(run: DeployRun, ctx: StepContext, stack: string): Promise<void> {
  const planned = run.stacks.get(stack)!;
  if (!planned.attempt?.touched || planned.rolledBackFrom?.isManual || run.isNested) return;
  const evaluated = await getEvaluation(run, { cache: ctx.cache, fresh: false }, stack);
  // A repeated deploy first makes the changes that are left, because the container may be waiting for those.
  const isRepeated =
    planned.attempt.revision === planned.snapshot.revision.commit && isAttemptOf(planned.attempt, planned);
  const isAtRisk = ({ service }: ObservedContainer): boolean =>
    !isRepeated || evaluated.diff.changes.some((change) => change.service === service);
  const migrators = await listNewMigrators(run, evaluated, ctx.signal);
  const pending = migrators.filter((one) => one.health !== 'healthy' && wasRunning(run, stack, one) && isAtRisk(one));
  if (pending.length === 0) return;
  // A container that fails here is judged by the later steps, which may repair it.
  await waitAndHeal(run, ctx, stack, pending, run.startedAtMs);
  await getEvaluation(run, { cache: ctx.cache, fresh: true }, stack);
}

/** Waits for the containers that a pre hook has started for its job. The job itself shows whether they work. */
export async function awaitMigrations(run: DeployRun, ctx: StepContext, stack: string): Promise<void> {
  const evaluated = await getEvaluation(run, { cache: ctx.cache, fresh: false }, stack);
  const pending = (await listNewMigrators(run, evaluated, ctx.signal)).filter(({ health }) => health === 'unhealthy');
  await waitForMigrations(run, ctx, stack, pending, run.startedAtMs);
}

/** Holds back a step's failure while containers may be migrating, and repeats the step if only health was lacking. */
export async function outlastMigrations(
  run: DeployRun,
  ctx: StepContext,
  stack: string,
  work: StepWork,
): Promise<void> {
  const awaited = new Set<string>();
  for (let { fresh } = ctx; ; fresh = true) {
    const sinceMs = run.deps.clock.nowMs();
    try {
      return await work({ ...ctx, fresh });
    } catch (error) {
      if (!(error instanceof Fault) || error.code === 'CANCELLED' || isOutageCode(error.code)) throw error;
      if (ctx.signal.aborted || run.stacks.get(stack)?.resolved.desired.swarm) throw error;
      await outlastFailure(run, ctx, stack, error, { awaited, sinceMs });
    }
  }
}

/** Returns if the step is worth repeating. `awaited` collects container IDs, so that each container is excused once. */
async function outlastFailure(
  run: DeployRun,
  ctx: StepContext,
  stack: string,
  fault: Fault,
  { awaited, sinceMs }: { readonly awaited: Set<string>; readonly sinceMs: number },
): Promise<void> {
  const { code, data } = fault;
  const isAboutHealth = code === 'SERVICE_UNHEALTHY';
  // While the engine cannot be read, an unhealthy container may still be migrating, so the engine's error counts.
  const evaluated = await getEvaluation(run, { cache: ctx.cache, fresh: true }, stack).catch((error: unknown) =>
    Promise.reject(isAboutHealth ? error : fault),
  );
  const isBlamed = ({ name, service }: ObservedContainer): boolean =>
    name === data['container'] || service === data['service'];
  const pending = (await listNewMigrators(run, evaluated, ctx.signal)).filter(
    (one) => !awaited.has(one.id) && (isBlamed(one) ? isAboutHealth : one.health !== 'healthy'),
  );
  for (const { id } of pending) awaited.add(id);
  if (pending.length > 0) run.scheduler.releaseWorker(stack);
  const failure = await waitAndHeal(run, ctx, stack, pending, sinceMs);
  if (!isAboutHealth) throw fault;
  if (failure && pending.some(isBlamed)) throw failure;
  if (!failure && pending.length > 0 && data['order'] === undefined) return;
  throw new Fault(code, `${fault.message.trimEnd()}; ${START_PERIOD_HINT}`, { data, cause: fault });
}

/** No step changes a container during this wait, so every service that the deploy leaves alone can be healed. */
const waitAndHeal: typeof waitForMigrations = (run, ctx, stack, containers, sinceMs) =>
  watchDuring(run, ctx, stack, 'settle', () => waitForMigrations(run, ctx, stack, containers, sinceMs));

/**
 * Waits until each container is healthy, has stopped or has used up the timeout, and returns the first failure. The time
 * counts from the container's start, so that retries do not renew it. A node's clock may be wrong, so the time of a
 * container that this deploy has started begins no earlier than `sinceMs`.
 */
async function waitForMigrations(
  run: DeployRun,
  ctx: StepContext,
  stack: string,
  containers: readonly ObservedContainer[],
  sinceMs: number,
): Promise<Fault | null> {
  const { clock, settings } = run.deps;
  const timeoutMs = run.stacks.get(stack)?.stack.timeoutMs ?? settings.timeoutMs;
  const getDeadlineMs = (one: ObservedContainer): number => {
    const startedMs = Math.min(Date.parse(one.detail?.startedAt ?? '') || sinceMs, clock.nowMs());
    return (wasRunning(run, stack, one) ? startedMs : Math.max(startedMs, sinceMs)) + timeoutMs;
  };
  const deadlines = new Map(containers.map((one) => [one, getDeadlineMs(one)]));
  let fault: Fault | null = null;
  for (let shown = ''; deadlines.size > 0;) {
    const { observed } = (await refreshHealth(run, ctx, stack)).index;
    const states = new Set<string>();
    for (const [before, deadlineMs] of deadlines) {
      const now = observed.containers.find(({ id }) => id === before.id);
      const failure = findEnd(before, now, clock.nowMs() >= deadlineMs);
      if (failure)
        fault ??= await createContainerFault(run.ctx.forStack(stack), failure.code, now ?? before, failure.problem);
      if (failure || now?.health === 'healthy') deadlines.delete(before);
      else states.add(`service ${before.service}, which is ${now?.health}`);
    }
    if (states.size === 0) break;
    const message = `waiting for ${[...states].join(', and ')} but may be migrating its data, until the stack's \`timeout\``;
    if (message !== shown) ctx.note(message);
    shown = message;
    await runUntilSuperseded(ctx.signal, run.controller?.superseded.get(stack), (signal) =>
      clock.sleep(POLL_MS, signal),
    );
  }
  return fault;
}

function findEnd(
  before: ObservedContainer,
  now: ObservedContainer | undefined,
  isOverdue: boolean,
): ReturnType<typeof findFailure> {
  if (!now) return { code: 'SERVICE_CRASHED', problem: 'was removed' };
  const failure = findFailure(now);
  if (failure?.code === 'SERVICE_CRASHED') return failure;
  if (now.detail && before.detail && now.detail.restartCount > before.detail.restartCount)
    return { code: 'SERVICE_CRASHED', problem: 'restarted unexpectedly' };
  if (!isOverdue || now.health === 'healthy') return null;
  return { code: 'SERVICE_UNHEALTHY', problem: `is still ${now.health} at the end of the stack's \`timeout\`` };
}
