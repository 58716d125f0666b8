// Lets a restored stack come up although it needs one of its own clients, which the restore has stopped. The clients
// start as soon as their rows are ready, and a service that has failed without them gets a second try.

import { Fault, type FaultCode, ignoreFault } from '../../core/fault.ts';
import type { Step, StepContext } from '../../engine/step.ts';
import { runBeside } from '../repeat-during.ts';
import { type DeployRun, type DeployTarget, getEvaluation, type StoppedClients } from './deploy-run.ts';

type DeployStep = Step<DeployTarget>;

const POLL_MS = 1_000;
/** A timer fires at once if it is set for longer than this. */
const MAX_TIMER_MS = 2 ** 31 - 1;
/** The failures that a missing client can cause. Compose itself runs a service's `post_start` hooks. */
const SERVICE_CODES: ReadonlySet<FaultCode> = new Set([
  ...(['SERVICE_CRASHED', 'SERVICE_UNHEALTHY', 'ONE_SHOT_FAILED', 'SETTLE_TIMEOUT'] as const),
  ...(['UPDATE_PAUSED', 'UPDATE_ROLLED_BACK', 'COMPOSE_FAILED'] as const),
]);

/** Changes the steps `converge` and `settle`, unless no client is stopped. */
export function withStoppedClients(
  run: DeployRun,
  clients: StoppedClients | undefined,
  steps: readonly DeployStep[],
): readonly DeployStep[] {
  if (!clients?.exist) return steps;
  const converge = steps.find(({ name }) => name === 'converge')!;
  const settle = steps.find(({ name }) => name === 'settle')!;
  const limitMs = converge.deadlineMs ?? run.deps.settings.timeoutMs;
  const withRetry = (step: DeployStep): DeployStep => ({
    ...step,
    async execute(ctx, target) {
      try {
        return await step.execute(ctx, target);
      } catch (error) {
        if (ctx.signal.aborted || !(error instanceof Fault) || !SERVICE_CODES.has(error.code)) throw error;
        const evaluate = () => getEvaluation(run, { cache: ctx.cache, fresh: true }, target.id);
        if (!(await clients.prepareRetry(evaluate, error, ctx.signal))) throw error;
        ctx.note('trying again, now that the clients run');
        await withTimeLimit(run, ctx, limitMs, error, async (signal) =>
          converge.execute({ ...ctx, signal, fresh: true }, target),
        );
        if (step === settle) await settle.execute({ ...ctx, fresh: true }, target);
      }
    },
  });
  const watched: DeployStep = {
    ...converge,
    // A one-shot that waits for a client uses up the first half.
    deadlineMs: Math.min(2 * limitMs, MAX_TIMER_MS),
    execute: (ctx, target) =>
      runBeside(
        (ended) => watchRows(run, ctx, target.id, clients, ended, limitMs),
        async () => converge.execute(ctx, target),
      ),
  };
  return steps.with(steps.indexOf(converge), withRetry(watched)).with(steps.indexOf(settle), withRetry(settle));
}

/** Throws `fault` if the work does not end in time. */
async function withTimeLimit(
  { deps }: DeployRun,
  { signal }: StepContext,
  limitMs: number,
  fault: Fault,
  work: (signal: AbortSignal) => Promise<void>,
): Promise<void> {
  const limit = new AbortController();
  deps.clock.sleep(limitMs, limit.signal, true).then(
    () => limit.abort(),
    () => {},
  );
  try {
    await work(AbortSignal.any([signal, limit.signal]));
  } catch (error) {
    throw limit.signal.aborted && !signal.aborted ? fault : error;
  } finally {
    limit.abort();
  }
}

/** Starts the clients during the converge step, in which Compose may be waiting for a service that needs them. */
async function watchRows(
  run: DeployRun,
  { cache, signal }: StepContext,
  stack: string,
  clients: StoppedClients,
  ended: AbortSignal,
  limitMs: number,
): Promise<void> {
  const { clock } = run.deps;
  const planned = await getEvaluation(run, { cache, fresh: false }, stack);
  const { evaluator, observer } = run.ctx.forStack(planned.stack);
  const { desired } = planned.resolved;
  const untilMs = clock.nowMs() + limitMs;
  const check = async (): Promise<boolean> => {
    const current = await evaluator.reevaluate(planned, await observer.observeStacks([desired]));
    if (ended.aborted) return false;
    // A one-shot that has completed before may be about to run again.
    const unready = [...current.health.problems, ...current.diff.changes].map(({ service }) => service);
    return clients.start(current, unready, { signal, isOverdue: clock.nowMs() >= untilMs });
  };
  for (;;) {
    await clock.sleep(POLL_MS, ended, true).catch(() => {});
    if (ended.aborted || (await check().catch(ignoreFault))) return;
  }
}
