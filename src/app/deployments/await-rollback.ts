// Waits until the controller has carried out a rollback, so that the command can report how it ended.

import { Fault } from '../../core/fault.ts';
import { findCondition } from '../../core/status/condition.ts';
import { formatAge, shortenRevision } from '../../core/status/format-condition.ts';
import { isFailure } from '../../core/status/status-events.ts';
import type { OperationContext } from '../../operations/context.ts';
import { listVisibleHolds } from '../../operations/reconcile/current-hold.ts';
import { findVersionCommit } from '../../operations/reconcile/list-versions.ts';
import { readRollback } from '../../operations/reconcile/wanted-version.ts';
import { listChangingRuns } from '../../state/live-runs.ts';
import { nameRestoredVersions } from '../../state/restored-revisions.ts';
import type { Call, StackInput } from '../call.ts';
import { requireStack } from '../stacks/lookup.ts';
import { findController } from '../system/controller-link.ts';
import { followSteps } from '../system/deploy-steps.ts';

const POLL_MS = 100;
/** How long the controller may take to store the status after a run. */
const STATUS_DELAY_MS = 5_000;

export interface AwaitRollbackInput extends StackInput {
  /** The full ID of the target commit. By default, that of the stack's present rollback. */
  readonly to?: string | undefined;
  readonly timeoutMs: number;
}

export type RollbackEnd =
  | { readonly outcome: 'succeeded' }
  /** No controller is running. One that starts carries out the rollback in its first pass. */
  | { readonly outcome: 'queued' }
  /** `unfinished` means that the wait has ended, but the rollback may still succeed. */
  | { readonly outcome: 'failed' | 'unfinished'; readonly message: string };

/** Ignores the attempts that ended before `sinceMs`. */
export async function awaitRollback(
  ctx: OperationContext,
  { stack, to: target, timeoutMs }: AwaitRollbackInput,
  { stop, note }: Call,
  sinceMs = 0,
): Promise<RollbackEnd> {
  const { deps } = ctx;
  await requireStack(ctx, stack);
  if (!findController(ctx)) return { outcome: 'queued' };
  // The record of a rollback that only changes images is gone as soon as it has succeeded.
  const rollback = readRollback(deps, stack);
  const askedAtMs = Math.max(rollback?.request?.atMs ?? 0, sinceMs);
  const to = target ?? rollback?.instead;
  if (to === undefined) throw new Fault('NOT_FOUND', `stack ${stack} has no rollback to wait for`);
  const deadlineMs = deps.clock.nowMs() + timeoutMs;
  const listNewSteps = followSteps(deps, [stack]);
  const subject = nameRollback(deps, stack, to);
  for (let shown = ''; ; await deps.clock.sleep(POLL_MS, stop)) {
    const end = judgeRollback(ctx, stack, to, askedAtMs);
    for (const { line } of listNewSteps()) note(`${stack}: ${line}`);
    if (end) return end;
    if (!findController(ctx))
      return { outcome: 'unfinished', message: `the controller has stopped; it finishes ${subject} at its next start` };
    if (deps.clock.nowMs() >= deadlineMs)
      return { outcome: 'unfinished', message: `${subject} has not ended after ${formatAge(timeoutMs)}, and goes on` };
    const ready = findCondition(deps.store.conditions(stack), 'Ready');
    const isBlocked = ready && ready.status !== 'True' && !isFailure(ready) && ready.sinceMs >= askedAtMs;
    if (isBlocked && ready.reason !== 'Progressing' && ready.message !== shown) note(`${stack}: ${ready.message}`);
    if (isBlocked) shown = ready.message;
  }
}

const nameRollback = (deps: OperationContext['deps'], stack: string, to: string): string =>
  nameRestoredVersions(deps.state, `the rollback to ${shortenRevision(findVersionCommit(deps, stack, to))}`);

/** Returns null while the rollback is under way. */
function judgeRollback({ deps }: OperationContext, stack: string, to: string, askedAtMs: number): RollbackEnd | null {
  const { store, state } = deps;
  const subject = nameRollback(deps, stack, to);
  const [latest] = listChangingRuns(store, { stack, limit: 1 });
  const run = store.runs({ stack, operations: ['rollback', 'deploy', 'heal'] }).find(({ revision }) => revision === to);
  if (run?.outcome === 'running') return null;
  const ended = run && run.endedAtMs > askedAtMs ? run : undefined;
  const ready = findCondition(store.conditions(stack), 'Ready');
  const isAnswered = state.controller.pendingRetries.get(stack) === null;
  // The controller stores the stack's status shortly after the run ends. Wait for that, so that the user's next command
  // finds the status up to date.
  const isReported = isAnswered && ready?.reason !== 'Progressing';
  if (ended && !isReported && deps.clock.nowMs() - ended.endedAtMs < STATUS_DELAY_MS) return null;
  if (ended?.outcome === 'succeeded') return { outcome: 'succeeded' };
  if (ended?.outcome === 'failed') return { outcome: 'failed', message: `${subject} failed: ${ended.message}` };
  const rollback = readRollback(deps, stack);
  const isDeploySince = latest?.operation === 'deploy' && latest.revision !== to && latest.startedAtMs > askedAtMs;
  // The controller may start to retry the commit that is being rolled back before it hears of the rollback. The
  // rollback then cancels that deploy, so it does not count as a newer one.
  const isOvertaken = isDeploySince && !rollback?.isHeld && latest.revision !== rollback?.revision;
  if (isOvertaken || rollback?.instead !== to)
    return { outcome: 'failed', message: `a newer commit or command has replaced ${subject}` };
  const [hold] = listVisibleHolds(deps, stack).filter(({ service }) => service === '');
  if (hold) return { outcome: 'unfinished', message: `${subject} waits, because the stack is now ${hold.kind}` };
  // If the controller refuses the commit to roll back to, it starts no run, and only the stack's status shows the
  // failure.
  return ready?.reason === 'RollbackFailed' && isAnswered ? { outcome: 'failed', message: ready.message } : null;
}
