// Stores what other processes need to show a request's activity. It is only for display, and authorises nothing.
import { isDeepStrictEqual } from 'node:util';
import { isTerminal } from '../../core/request/lifecycle.ts';
import { listRequestTargets } from '../../core/spec/kinds/request.ts';
import type { TransferProgress } from '../../core/transfer.ts';
import type { OpenRequest } from '../../state/records/open-request.ts';
import type { Dependencies } from '../dependencies.ts';
import { watchTransfers } from '../transfer-meter.ts';
import type { TrustSnapshot } from '../trust/trust-snapshot.ts';

export const OPEN_STATES: readonly string[] = ['awaitingApprovals', 'scheduled', 'ready'];

/** Unsigned requests are left out, because anyone who can push can add them. */
export function recordOpenRequests({ state }: Dependencies, { requests, ledger }: TrustSnapshot): void {
  const open = requests.flatMap(({ id, evaluation }): OpenRequest[] => {
    const { request, requester, missing, mayStillSign } = evaluation;
    if (request === null || requester === null || !OPEN_STATES.includes(evaluation.state)) return [];
    if (isTerminal(ledger.snapshot(id)?.state ?? 'observed')) return [];
    const stacks = listRequestTargets(request);
    return stacks.length === 0 ? [] : [{ id, stacks, missing, mayStillSign }];
  });
  // This runs on every poll, so it writes only after a change.
  if (!isDeepStrictEqual(open, state.request.open.get() ?? [])) state.request.open.put(open);
}

/** Stores the figures of each transfer that `work` runs for the request. */
export function recordTransfers<T>({ state, clock }: Dependencies, id: string, work: () => Promise<T>): Promise<T> {
  const store = (progress: TransferProgress | null): void => {
    try {
      if (progress === null) state.request.transfers.delete(id);
      else state.request.transfers.put(id, { progress, atMs: clock.nowMs() }, 'soon');
    } catch {
      // The next step that must be stored reports the error.
    }
  };
  return watchTransfers(store, work);
}
