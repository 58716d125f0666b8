// The deploy step that waits until the stack has stayed healthy for the settle period. A successful `up` does not prove
// that.

import { createSupersededFault } from '../../../core/async/superseded.ts';
import { Fault } from '../../../core/fault.ts';
import { isSameDefinition } from '../../../core/render/desired-digest.ts';
import type { Health, HealthProblem } from '../../../core/status/health.ts';
import { planKey } from '../../../engine/cache.ts';
import type { Step } from '../../../engine/step.ts';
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
const MIN_READY_POLL_MS = 200;

export const settledKey = planKey<Health>('settled');

export function settle(
  run: DeployRun,
  getTimeout: (stack: string) => number,
  clients: Pick<StoppedClients, 'start'> | undefined,
): Step<DeployTarget> {
  const { clock, settings } = run.deps;
  const { readiness } = run.ctx;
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
      const isProven = !isRestoring && !readiness;
      return { satisfied: hasSettled || (inSync && isProven && evaluated.health.state === 'healthy') };
    },
    async execute(ctx, { payload }) {
      run.scheduler.releaseWorker(payload.stack);
      const superseded = run.controller?.superseded.get(payload.stack);
      const signal = superseded ? AbortSignal.any([ctx.signal, superseded]) : ctx.signal;
      const planned = await getEvaluation(run, { cache: ctx.cache, fresh: false }, payload.stack);
      const runtime = run.ctx.runtimeFor(planned.stack);
      const assessHealth = runtime.watchHealth(listUntouchedFailures(run, payload.stack));
      const { brokenServices = [] } = findUnfinishedRestore(run.deps, payload.stack) ?? {};
      const timeoutMs =
        getTimeout(payload.stack) + runtime.estimateRollout(planned, getTimeout(payload.stack)).settleMs;
      const startedAtMs = clock.nowMs();
      let deadline = startedAtMs + timeoutMs;
      let progress = 0;
      ctx.note('waiting until the services are stable');
      const reportWaiting = createWaitReporter(run.deps, payload.stack, (line) => ctx.note(line));
      let healthySinceMs: number | null = null;
      let samples = 0;
      const intervalMs = Math.max(50, Math.floor(settings.settleMs / settings.settleSamples));
      let isCurrent = Math.abs(clock.nowMs() - planned.index.observed.atMs) <= MAX_FIRST_SAMPLE_AGE_MS;
      for (;;) {
        ctx.signal.throwIfAborted();
        // Do not wait for a revision that is about to be replaced.
        if (superseded?.aborted) throw createSupersededFault();
        const evaluated = isCurrent ? planned : await refreshHealth(run, ctx, payload.stack);
        isCurrent = false;
        confirmStorage(run.deps, evaluated);
        if (await runtime.continueRollout?.(evaluated, ctx)) continue;
        const health = ignoreServices(assessHealth(evaluated), brokenServices);
        const unready = health.problems.map(({ service }) => service);
        if (await clients?.start(evaluated, unready, ctx)) {
          deadline = clock.nowMs() + timeoutMs;
          continue;
        }
        const now = clock.nowMs();
        if (health.state === 'failed' && (await excuseFailedOneShots(run.ctx, evaluated, health.problems, ctx)))
          continue;
        if (health.state === 'failed') throw await createHealthFault(run, evaluated, health.problems);
        if ((health.progress ?? 0) > progress) {
          progress = health.progress ?? 0;
          deadline = now + timeoutMs;
        }
        reportWaiting(health.problems);
        if (health.state === 'healthy') {
          healthySinceMs ??= now;
          samples++;
        } else {
          healthySinceMs = null;
          samples = 0;
        }
        const remainingMs = (healthySinceMs ?? Infinity) + settings.settleMs - now;
        const hasSettled = remainingMs <= 0 && samples >= settings.settleSamples;
        if (hasSettled || (await readiness?.isReady(evaluated, health, signal))) {
          ctx.cache.set(settledKey.at(payload.stack), health);
          return;
        }
        if (now >= deadline) throw await createHealthFault(run, evaluated, health.problems);
        // The live update waits for its rehearsal, so a copy is sampled more often, and right at the end of its time.
        const pauseMs = readiness
          ? Math.max(MIN_READY_POLL_MS, Math.min(Math.floor((now - startedAtMs) / 8), remainingMs))
          : intervalMs;
        await clock.sleep(Math.min(pauseMs, intervalMs, Math.max(10, deadline - now)), signal).catch(() => {
          ctx.signal.throwIfAborted();
        });
      }
    },
    verify: () => {},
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
