// The deploy step that waits until the stack has stayed healthy for the settle period. A successful `up` does not prove
// that.

import { listProjectContainers } from '../../../core/diff/containers.ts';
import { Fault } from '../../../core/fault.ts';
import { assessHealth, type Health, type HealthProblem } from '../../../core/status/health.ts';
import { planKey } from '../../../engine/cache.ts';
import type { Step } from '../../../engine/step.ts';
import type { Dependencies } from '../../dependencies.ts';
import { hasImageUpdates } from '../../images/stack-images.ts';
import { readLogTail } from '../../runtime/log-tail.ts';
import { createSupersededFault, type DeployRun, type DeployTarget, getEvaluation } from '../deploy-run.ts';

export const settledKey = planKey<Health>('settled');

export function settle(run: DeployRun, getTimeout: (stack: string) => number): Step<DeployTarget> {
  const { clock, settings } = run.deps;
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
      return { satisfied: hasSettled || (inSync && evaluated.health.state === 'healthy') };
    },
    async execute(ctx, { payload }) {
      const superseded = run.superseded?.get(payload.stack);
      const signal = superseded ? AbortSignal.any([ctx.signal, superseded]) : ctx.signal;
      const startMs = clock.nowMs();
      const deadline = startMs + getTimeout(payload.stack);
      const initialRestarts = new Map<string, number>();
      let healthySinceMs: number | null = null;
      let samples = 0;
      const intervalMs = Math.max(50, Math.floor(settings.settleMs / settings.settleSamples));
      for (;;) {
        ctx.signal.throwIfAborted();
        // Do not wait for a revision that is about to be replaced.
        if (superseded?.aborted) throw createSupersededFault();
        const evaluated = await getEvaluation(run, { cache: ctx.cache, fresh: true }, payload.stack);
        const { desired } = evaluated.resolved;
        const { deps } = run.ctx.forStack(evaluated.stack);
        const containers = listProjectContainers(evaluated.index, desired.project);
        const restarts = new Map<string, number>();
        for (const container of containers) {
          const count = container.detail?.restartCount ?? 0;
          if (!initialRestarts.has(container.id)) initialRestarts.set(container.id, count);
          restarts.set(container.id, count - (initialRestarts.get(container.id) ?? 0));
        }
        const health = assessHealth(desired, containers, evaluated.applied, restarts);
        const now = clock.nowMs();
        if (health.state === 'failed') throw await createHealthFault(deps, health.problems);
        if (health.state === 'healthy') {
          healthySinceMs ??= now;
          samples++;
          if (now - healthySinceMs >= settings.settleMs && samples >= settings.settleSamples) {
            ctx.cache.set(settledKey.at(payload.stack), health);
            return;
          }
        } else {
          healthySinceMs = null;
          samples = 0;
        }
        if (now >= deadline) throw await createHealthFault(deps, health.problems);
        await clock.sleep(Math.min(intervalMs, Math.max(10, deadline - now)), signal).catch(() => {
          ctx.signal.throwIfAborted();
        });
      }
    },
    verify: () => {},
  };
}

async function createHealthFault(deps: Dependencies, problems: readonly HealthProblem[]): Promise<Fault> {
  // A failed one-shot comes first, because its code limits the retries.
  const worst =
    problems.find(({ code }) => code === 'ONE_SHOT_FAILED') ??
    problems.find(({ code }) => code !== 'SETTLE_TIMEOUT') ??
    problems[0];
  if (!worst) return new Fault('SETTLE_TIMEOUT', 'the stack did not settle in time');
  const tail = worst.containerId ? await readLogTail(deps, worst.containerId) : [];
  return new Fault(worst.code, problems.map((problem) => problem.message).join('; '), {
    data: { service: worst.service, ...(tail.length > 0 ? { log: tail } : {}) },
  });
}
