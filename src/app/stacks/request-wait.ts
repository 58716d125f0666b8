// Words the status of a stack that is held until its data is back. The stored advice to request its recovery is outdated
// once someone has done so.
import type { RequestActivity } from '../../core/request/activity.ts';
import type { Hold } from '../../core/state/applied.ts';
import type { Condition } from '../../core/status/condition.ts';
import { isUnrestoredHold } from '../../operations/reconcile/request-holds.ts';

interface HeldStatus {
  readonly conditions: readonly Condition[];
  readonly holds: readonly Hold[];
  /** Null if the stack is not deployed. */
  readonly revision: string | null;
}

/** Adds the request to a stack's status. If the stack waits for that request, its messages say so. */
export function withRequest<Status extends HeldStatus>(
  status: Status,
  request: RequestActivity | undefined,
): Status & { readonly request?: RequestActivity } {
  if (request === undefined) return status;
  if (status.revision !== null) return { ...status, request };
  const message = `waiting for request ${request.id} to restore the stack from an archive`;
  return {
    ...status,
    request,
    conditions: status.conditions.map((condition) =>
      condition.reason === 'Held' ? { ...condition, message } : condition,
    ),
    holds: status.holds.map((hold) => (isUnrestoredHold(hold) ? { ...hold, reason: message } : hold)),
  };
}
