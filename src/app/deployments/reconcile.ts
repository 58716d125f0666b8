// Triggers the running controller, or reconciles once in this process if there is none.

import { Fault, keepFault } from '../../core/fault.ts';
import type { RunRecord } from '../../core/status/event.ts';
import type { OperationContext } from '../../operations/context.ts';
import { recordCurrentNeeds } from '../../operations/protection/record-needs.ts';
import type { Call, ConfirmedCall, Detailed } from '../call.ts';
import { listRequests } from '../requests/list.ts';
import { checkTip, fetchFleet } from '../source.ts';
import { requireStack } from '../stacks/lookup.ts';
import { waitForCondition } from '../stacks/wait.ts';
import { triggerStacks } from '../system/controller-link.ts';
import { type AcceptInput, acceptHolds } from './accept-hold.ts';
import { applyPlan } from './apply-plan.ts';
import { withImageCheck } from './check-images.ts';
import { createPlan, type PlanView } from './plan.ts';
import { updateBlockedStatuses } from './record-status.ts';
import { skipWaitingRehearsals, withoutRehearsals } from './skip-rehearsal.ts';

const ACKNOWLEDGE_TIMEOUT_MS = 30_000;

export interface ReconcileInput extends AcceptInput {
  /** By default, all stacks. */
  readonly stacks?: readonly string[];
  /** Waits until the controller has made the stacks Ready at the newest commit. */
  readonly wait: boolean;
  readonly timeoutMs: number;
  readonly failFast?: boolean;
  /** Asks the registry for moved tags first. */
  readonly checkImages?: boolean;
  /** Deploys the waiting updates of the named stacks without rehearsing them. */
  readonly skipRehearsal?: boolean;
}

export type ReconcileNowResult =
  | { readonly by: 'controller'; readonly stacks: readonly string[] }
  | {
      readonly by: 'controller';
      readonly revision: string;
      readonly ready: readonly string[];
      readonly notReady: readonly string[];
      /** The stacks in `notReady` that have failed. Absent if there are none. */
      readonly failures?: readonly { readonly stack: string; readonly cause: string }[];
    }
  | { readonly by: 'this process'; readonly revision: string; readonly runs: readonly RunRecord[] };

export interface LocalReconcile {
  readonly view: PlanView;
  readonly failures: ReadonlyMap<string, Fault>;
  /** The approved requests, which only a controller executes, or the error that prevented listing them. */
  readonly readyRequests: readonly string[] | Fault;
}

type ReconcileCall = Omit<ConfirmedCall<PlanView>, 'confirm'>;

/**
 * Triggers the running controller, in which case the reply's `details` are null. Without a controller, it reconciles
 * once in this process.
 */
export async function reconcileNow(
  ctx: OperationContext,
  input: ReconcileInput,
  call: ReconcileCall,
): Promise<Detailed<ReconcileNowResult, LocalReconcile | null>> {
  const { stacks = [], wait, timeoutMs } = input;
  for (const stack of stacks) await requireStack(ctx, stack);
  let busyMs = 0;
  const local = await withImageCheck(ctx, input, call, async () => {
    await acceptHolds(ctx, { ...input, stacks }, call);
    if (input.skipRehearsal) await skipWaitingRehearsals(ctx, { stacks }, call);
    const patienceMs = wait ? timeoutMs : Math.min(timeoutMs, ACKNOWLEDGE_TIMEOUT_MS);
    const sinceMs = ctx.deps.clock.nowMs();
    const isTriggered = await triggerStacks(ctx, stacks, { fetch: true, timeoutMs: patienceMs, stop: call.stop });
    busyMs = Math.max(0, ctx.deps.clock.nowMs() - sinceMs - ACKNOWLEDGE_TIMEOUT_MS);
    return isTriggered ? null : reconcileLocally(ctx, input, call);
  });
  if (local) return local;
  call.note('reconcile triggered on the controller');
  // A long wait for a busy controller counts towards the timeout.
  const rest = { ...input, timeoutMs: timeoutMs - busyMs };
  return { result: wait ? await waitUntilReady(ctx, rest, call) : { by: 'controller', stacks }, details: null };
}

export async function waitUntilReady(
  ctx: OperationContext,
  input: ReconcileInput,
  call: Call,
): Promise<ReconcileNowResult> {
  // Fail early: no stack can become Ready at a commit that was not accepted.
  const rejection = await checkTip(ctx);
  if (rejection) throw rejection;
  const snapshot = await fetchFleet(ctx);
  const revision = snapshot.revision.commit;
  const { stacks: valid, broken } = snapshot.fleet;
  const stacks = input.stacks?.length ? input.stacks : [...valid.keys(), ...(input.failFast ? broken.keys() : [])];
  const results = await waitForCondition(ctx, { ...input, stacks, type: 'Ready', revision }, call);
  const ready = results.flatMap(({ stack, outcome }) => (outcome === 'met' ? stack : []));
  const notReady = results.flatMap(({ stack, outcome }) => (outcome === 'met' ? [] : stack));
  const failures = results.flatMap(({ stack, cause }) => (cause === undefined ? [] : { stack, cause }));
  return { by: 'controller', revision, ready, notReady, ...(failures.length > 0 && { failures }) };
}

async function reconcileLocally(
  ctx: OperationContext,
  { stacks = [], skipRehearsal }: ReconcileInput,
  { onPreview, ...call }: ReconcileCall,
): Promise<Detailed<ReconcileNowResult, LocalReconcile>> {
  call.note('no controller is running on this state directory; reconciling once in this process');
  const planned = await createPlan(ctx, stacks, { prune: false, obeysWindows: true, followsLocalTags: false });
  // Uninstalling is left to `apply`, which asks for confirmation.
  const view: PlanView = { ...planned, prunePlan: { ...planned.prunePlan, removable: [], guard: null } };
  onPreview(skipRehearsal ? withoutRehearsals(view) : view);
  if (view.rejection) throw view.rejection;
  updateBlockedStatuses(ctx, view);
  const { outcome, failures } = await applyPlan(ctx, view, { ...call, prune: false });
  await recordCurrentNeeds(ctx);
  return {
    result: { by: 'this process', revision: view.snapshot.revision.commit, runs: outcome?.runs ?? [] },
    details: { view, failures, readyRequests: await listReadyRequests(ctx) },
  };
}

async function listReadyRequests(ctx: OperationContext): Promise<readonly string[] | Fault> {
  if (!ctx.deps.trust?.anchor) return [];
  const requests = await listRequests(ctx).catch(keepFault);
  if (requests instanceof Fault) return requests;
  return requests
    .filter(({ evaluation, isUnmerged }) => !isUnmerged && evaluation?.state === 'ready')
    .map(({ id }) => id);
}
