// The second half of a remote `reconcile --wait`.
import { FLEET } from '../../controller/fleet-status.ts';
import { Fault } from '../../core/fault.ts';
import type { OperationContext } from '../../operations/context.ts';
import type { Call } from '../call.ts';
import { type ReconcileInput, type ReconcileNowResult, waitUntilReady } from '../deployments/reconcile.ts';

/** Throws if the controller's last fetch failed: the stacks would otherwise count as Ready at an old commit. */
export function waitUntilReadyAtLastFetch(
  ctx: OperationContext,
  input: Omit<ReconcileInput, 'wait'>,
  call: Call,
): Promise<ReconcileNowResult> {
  const outage = ctx.deps.store.conditions(FLEET).find(({ reason }) => reason === 'SourceUnreachable');
  if (outage) throw new Fault('GIT_UNREACHABLE', outage.message);
  return waitUntilReady(ctx, { ...input, wait: true }, call);
}
