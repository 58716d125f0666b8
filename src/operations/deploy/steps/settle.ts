// The deploy step that waits until the stack has stayed healthy for the settle period. A successful `up` does not prove
// that.

import { createSupersededFault } from '../../../core/async/superseded.ts';
import { Fault } from '../../../core/fault.ts';
import { isSameDefinition } from '../../../core/render/desired-digest.ts';
import type { Health, HealthProblem } from '../../../core/status/health.ts';
import { StabilityWindow } from '../../../core/status/stability-window.ts';
import { planKey } from '../../../engine/cache.ts';
import type { Step, StepContext } from '../../../engine/step.ts';
import { findUnfinishedRestore } from '../../../state/unfinished-restores.ts';
import { hasImageUpdates } from '../../images/stack-images.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { formatHealthCheck } from '../../runtime/health-check-output.ts';
import { confirmStorage } from '../../storage/track-storage.ts';
import { type DeployRun, type DeployTarget, getEvaluation, refreshHealth, type StoppedClients } from '../deploy-run.ts';
import { excuseFailedOneShots } from '../failed-one-shots.ts';
import { sortByCause } from '../failure-log.ts';
import { createWaitReporter } from '../report-waiting.ts';

/**
 * The converge step ends by observing the stack. Up to this age, that observation serves as the first health sample.
 */
const MAX_FIRST_SAMPLE_AGE_MS = 250;

type Clients = Pick<StoppedClients, 'start'> | undefined;

export const settledKey = planKey<Health>('settled');

export function settle(run: DeployRun, getTimeout: (stack: string) => number, clients: Clients): Step<DeployTarget> {
  return {
    name: 'settle',
    title: 'wait until stable',
    touches: 'nothing',
    applicable: () => true,
    async check(ctx, { payload }) {
      const evaluated = await getEvaluation(run, ctx, payload.stack);
      const hasSettled = ctx.cache.get(settledKey.at(payload.stack)) !== undefined;
      const inSync =
        evaluated.diff.changes.length === 0 &&
        !hasImageUpdates(evaluated.images) &&
        evaluated.applied?.desired.digest === evaluated.resolved.desired.digest;
      // A restore and its rollback change the data, so a definition that has settled before may still crash.
      const isRestoring =
        run.deps.store.attempt(payload.stack)?.operation === 'restore' ||
        findUnfinishedRestore(run.deps, payload.stack) !== null;
      // The version that a rehearsal's copy runs may never have settled there.
      const isProven = !isRestoring && !run.ctx.readiness;
      return { satisfied: hasSettled || (inSync && isProven && evaluated.health.state === 'healthy') };
    },
    async execute(ctx, { payload }) {
      run.scheduler.releaseWorker(payload.stack);
      const planned = await getEvaluation(run, { cache: ctx.cache, fresh: false }, payload.stack);
      const health = await waitUntilStable(run, ctx, planned, getTimeout(payload.stack), clients);
      ctx.cache.set(settledKey.at(payload.stack), health);
    },
    verify: () => {},
  };
}

async function waitUntilStable(
  run: DeployRun,
  ctx: StepContext,
  planned: EvaluatedStack,
  stackTimeoutMs: number,
  clients: Clients,
): Promise<Health> {
  const { clock, settings } = run.deps;
  const { readiness } = run.ctx;
  const superseded = run.controller?.superseded.get(planned.name);
  const signal = superseded ? AbortSignal.any([ctx.signal, superseded]) : ctx.signal;
  const timeoutMs =
    stackTimeoutMs + run.ctx.runtimeFor(planned.stack).estimateRollout(planned, stackTimeoutMs).settleMs;
  const window = new StabilityWindow({ ...settings, timeoutMs }, clock.nowMs());
  const sampleHealth = createSampler(run, ctx, planned, clients, window);
  ctx.note('waiting until the services are stable');
  const reportWaiting = createWaitReporter(run.deps, planned.name, ctx.note);
  for (;;) {
    const { evaluated, health } = await sampleHealth();
    if (health.state === 'failed') {
      if (await excuseFailedOneShots(run.ctx, evaluated, health.problems, ctx)) continue;
      throw await createHealthFault(run, evaluated, health.problems);
    }
    window.add(health, clock.nowMs());
    reportWaiting(health.problems);
    if (window.isSettled || (await readiness?.isReady(evaluated, health, signal))) return health;
    if (window.isExpired) throw await createHealthFault(run, evaluated, health.problems);
    // The live update waits for its rehearsal, so a copy is sampled more often, and right at the end of its time.
    await clock
      .sleep(readiness ? window.eagerPauseMs : window.pauseMs, signal)
      .catch(() => ctx.signal.throwIfAborted());
  }
}

/**
 * Returns a function that observes the stack's health. It continues Swarm's paused rollouts and starts the clients that
 * a restore has stopped, and observes again after either. Started clients extend the window.
 */
function createSampler(
  run: DeployRun,
  ctx: StepContext,
  planned: EvaluatedStack,
  clients: Clients,
  window: StabilityWindow,
): () => Promise<{ readonly evaluated: EvaluatedStack; readonly health: Health }> {
  const { clock } = run.deps;
  const runtime = run.ctx.runtimeFor(planned.stack);
  const assessHealth = runtime.watchHealth(listUntouchedFailures(run, planned.name));
  const { brokenServices = [] } = findUnfinishedRestore(run.deps, planned.name) ?? {};
  let isCurrent = Math.abs(clock.nowMs() - planned.index.observed.atMs) <= MAX_FIRST_SAMPLE_AGE_MS;
  return async () => {
    for (;;) {
      ctx.signal.throwIfAborted();
      // Do not wait for a revision that is about to be replaced.
      if (run.controller?.superseded.get(planned.name)?.aborted) throw createSupersededFault();
      const evaluated = isCurrent ? planned : await refreshHealth(run, ctx, planned.name);
      isCurrent = false;
      confirmStorage(run.deps, evaluated, ctx.note);
      if (await runtime.continueRollout?.(evaluated, ctx)) continue;
      const health = ignoreServices(assessHealth(evaluated), brokenServices);
      const unready = health.problems.map(({ service }) => service);
      if (!(await clients?.start(evaluated, unready, ctx))) return { evaluated, health };
      window.extend(clock.nowMs());
    }
  };
}

/** The failure may be that of an ignored service, so the other services get until the timeout to become healthy. */
function ignoreServices(health: Health, ignored: readonly string[]): Health {
  const problems = health.problems.filter(({ service }) => !ignored.includes(service));
  if (problems.length === health.problems.length) return health;
  return { ...health, problems, state: problems.length === 0 ? 'healthy' : 'waiting' };
}

/**
 * Lists the services that did not work before the deploy, and that it leaves alone while it changes others. The list is
 * empty for a heal, because a heal is never rolled back.
 */
function listUntouchedFailures({ stacks, deps, ctx }: DeployRun, stack: string): readonly string[] {
  const planned = stacks.get(stack);
  if (!planned?.applied || planned.diff.changes.length === 0 || deps.store.attempt(stack)?.operation === 'heal')
    return [];
  const deployed = new Map(planned.applied.desired.services.map((service) => [service.name, service]));
  // Starting a stopped container does not change what it runs.
  const changed = planned.diff.changes.filter(({ repair }) => repair !== 'start').map(({ service }) => service);
  return planned.resolved.desired.services
    .filter((service) => !changed.includes(service.name) && isSameDefinition(deployed.get(service.name), service))
    .map(({ name }) => name)
    .filter((name) => ctx.runtimeFor(planned.stack).assessService(planned, name) !== 'working');
}

async function createHealthFault(
  run: DeployRun,
  evaluated: EvaluatedStack,
  problems: readonly HealthProblem[],
): Promise<Fault> {
  const { stack, index } = evaluated;
  const causes = sortByCause(evaluated, problems);
  // A halted update and a failed one-shot come first, because their codes limit the retries.
  const worst =
    causes.find(({ code }) => code === 'UPDATE_ROLLED_BACK' || code === 'UPDATE_PAUSED') ??
    causes.find(({ code }) => code === 'ONE_SHOT_FAILED') ??
    causes.find(({ code }) => code !== 'SETTLE_TIMEOUT') ??
    causes[0];
  if (!worst) return new Fault('SETTLE_TIMEOUT', 'the stack did not settle in time');
  const tail = await run.ctx.runtimeFor(stack).readLogTail(worst);
  const container = worst.containerId && index.observed.containers.find(({ id }) => id === worst.containerId);
  const healthCheck = container && formatHealthCheck(run.deps, container);
  return new Fault(worst.code, problems.map((problem) => problem.message).join('; '), {
    data: {
      service: worst.service,
      ...(container && container.exitCode !== null ? { exitCode: container.exitCode } : {}),
      ...(tail.length > 0 ? { log: tail } : {}),
      ...(healthCheck ? { healthCheck } : {}),
    },
  });
}
