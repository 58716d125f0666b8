// Follows the stacks of a lost host until each of them runs again, or it is clear that it does not.
import { isClaimed } from '../../core/request/lifecycle.ts';
import { FLEET } from '../../core/state/stack-id.ts';
import { findCondition, type Reason } from '../../core/status/condition.ts';
import type { OperationContext } from '../../operations/context.ts';
import { isUnrestoredHold } from '../../operations/reconcile/request-holds.ts';
import { isLocked } from '../../state/leases.ts';
import type { Call } from '../call.ts';
import { type StackSummary, summarizeStacks } from '../stacks/status.ts';
import { findController, notifyController } from '../system/controller-link.ts';

const POLL_MS = 500;
/** How long to wait while the controller works on none of the stacks. Work is followed for as long as it takes. */
const IDLE_MS = 10 * 60_000;
/** The first delay before the controller is asked to fetch again. It doubles, since each attempt may read archives. */
const FIRST_FETCH_MS = 5_000;

/** For these reasons, a stack that runs is kept from git's version for a long time. */
const STEADY_REASONS: readonly Reason[] = ['Suspended', 'OutsideWindow', 'RolledBack'];

export interface StackProgress {
  readonly stack: string;
  /** A stack is `paused` if the operator had suspended it, and it needs no restore. */
  readonly state: 'runs' | 'paused' | 'failed' | 'pending';
  readonly message: string;
}

export async function followRecovery(
  ctx: OperationContext,
  { stacks }: { readonly stacks: readonly string[] },
  call: Call,
): Promise<readonly StackProgress[]> {
  const { clock, trust } = ctx.deps;
  const requestIds = new Map<string, string>();
  const shown = new Map<string, string>();
  let workedAtMs = clock.nowMs();
  let fetch = { atMs: clock.nowMs(), delayMs: FIRST_FETCH_MS };
  try {
    for (; ; await clock.sleep(POLL_MS)) {
      const summaries = summarizeStacks(ctx, stacks);
      for (const { name, request } of summaries) if (request) requestIds.set(name, request.id);
      const progress = summaries.map((summary) => judgeStack(ctx, summary, requestIds.get(summary.name)));
      const changed = progress.filter(({ stack, message }) => shown.get(stack) !== message);
      for (const { stack, message } of changed) shown.set(stack, message);
      for (const [message, group] of Map.groupBy(changed, ({ message }) => message))
        call.note(`${group.map(({ stack }) => stack).join(', ')}: ${message}`);
      call.onTransfer?.(summaries.find(({ request }) => request?.transfer)?.request?.transfer ?? null);

      const isExecuting = [...requestIds.values()].some((id) => isClaimed(trust?.ledger?.snapshot(id) ?? null));
      if (!isExecuting && progress.every(({ state }) => state !== 'pending')) return progress;
      const isWorking = summaries.some(({ name, request }) => request?.isRunning ?? isDeployingFirst(ctx, name));
      if (isWorking && findController(ctx)) workedAtMs = clock.nowMs();
      if (call.stop.aborted || clock.nowMs() - workedAtMs > IDLE_MS) return progress;
      if (isWorking || clock.nowMs() < fetch.atMs) continue;
      await notifyController(ctx, FLEET, true, call.trigger);
      fetch = { atMs: clock.nowMs() + fetch.delayMs, delayMs: 2 * fetch.delayMs };
    }
  } finally {
    call.onTransfer?.(null);
  }
}

/** The retries of a failing deploy do not count as work, or the wait would never end. */
const isDeployingFirst = ({ deps }: OperationContext, stack: string): boolean =>
  deps.store.attempt(stack)?.count === 1 && isLocked(deps, stack);

/** `requestId` is the last request that was seen for the stack. */
function judgeStack({ deps }: OperationContext, summary: StackSummary, requestId: string | undefined): StackProgress {
  const { name: stack, request, holds, conditions, revision } = summary;
  const result = (state: StackProgress['state'], message: string): StackProgress => ({ stack, state, message });
  if (request) return result('pending', request.step);
  const outcome = requestId === undefined ? undefined : deps.state.request.recoveries.get(requestId)?.outcomes[stack];
  if (outcome?.state === 'failed' || outcome?.state === 'blocked')
    return result('failed', `was not restored: ${outcome.message}`);
  if (holds.some(isUnrestoredHold)) {
    if (requestId === undefined) return result('pending', 'waiting for the request');
    return result('failed', `was not restored; \`windlass requests ${requestId}\` says why`);
  }
  const ready = findCondition(conditions, 'Ready');
  if (ready?.reason === 'Suspended' && revision === null) return result('paused', `stays suspended: ${ready.message}`);
  const isHealthy = revision !== null && findCondition(conditions, 'Healthy')?.status === 'True';
  const hold = holds.find(({ service }) => service === '');
  if (isHealthy && hold) return result('runs', `runs, and stays ${hold.kind} until \`windlass resume ${stack}\``);
  if (isHealthy && ready && STEADY_REASONS.includes(ready.reason)) return result('runs', `runs; ${ready.message}`);
  // A restored stack first runs the archive's version. The deploy from git that follows may still fail.
  const isOfArchive = deps.state.archive.syntheticCommits.get(ready?.revision ?? '') !== null;
  const followsGit = !deps.state.controller.bootstrap.get()?.requestStacks.includes(stack);
  if (revision !== null && ready?.status === 'True' && !(isOfArchive && followsGit)) return result('runs', 'runs');
  const stalled = findCondition(conditions, 'Stalled');
  if (stalled?.status === 'True') return result('failed', stalled.message);
  return result('pending', ready?.status === 'False' && ready.reason !== 'Held' ? ready.message : 'deploying from git');
}
