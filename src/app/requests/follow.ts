// Follows a published request until the controller on this host has finished it.
import { Fault } from '../../core/fault.ts';
import { isClaimed, isTerminal, type RequestSnapshot, WAITING_REASON } from '../../core/request/lifecycle.ts';
import { FLEET } from '../../core/state/stack-id.ts';
import type { OperationContext } from '../../operations/context.ts';
import { listRequestProgress } from '../../operations/requests/request-progress.ts';
import type { Call } from '../call.ts';
import { findController, notifyController } from '../system/controller-link.ts';

const POLL_MS = 500;
/**
 * How long the wait goes on after the controller has stopped. It leaves the controller's service enough time to
 * restart.
 */
const RESTART_MS = 30_000;
const UNSEEN_MS = 2 * 60_000;
/** How long to wait for a request that has not started. One that has started is followed for as long as it takes. */
const PENDING_MS = 10 * 60_000;
/**
 * The first delay before the controller is asked to fetch again, because it looks at a pending request only when it
 * fetches. The delay then doubles, since each attempt may read the whole archive.
 */
const FIRST_RETRY_MS = 5_000;

export interface FollowedRequest {
  /** Null if the controller has not seen the request. */
  readonly snapshot: RequestSnapshot | null;
  /** Why the wait ended. In all cases but `finished`, the request can still run. */
  readonly end: 'finished' | 'no-controller' | 'unseen' | 'pending' | 'stopped';
}

export async function followRequest(
  ctx: OperationContext,
  { id }: { readonly id: string },
  call: Call,
): Promise<FollowedRequest> {
  const { clock, trust } = ctx.deps;
  const ledger = trust?.ledger;
  if (!ledger) throw new Fault('USAGE', "cannot wait for a request: this host's settings have no trust anchor");
  const report = createReporter(ctx, id, call);
  const startMs = clock.nowMs();
  let aliveAtMs = Number.NEGATIVE_INFINITY;
  let retry = { atMs: startMs, delayMs: FIRST_RETRY_MS };
  try {
    for (;;) {
      const snapshot = ledger.snapshot(id);
      const nowMs = clock.nowMs();
      report(snapshot);
      if (snapshot && isTerminal(snapshot.state)) return { snapshot, end: 'finished' };
      if (call.stop.aborted) return { snapshot, end: 'stopped' };
      if (findController(ctx)) aliveAtMs = nowMs;
      else if (nowMs - aliveAtMs > RESTART_MS) return { snapshot, end: 'no-controller' };
      if (snapshot === null && nowMs - startMs > UNSEEN_MS) return { snapshot, end: 'unseen' };
      // A scheduled request with the reason `authorised` counts as under way: the controller is planning it, or is busy
      // with an earlier one. Any other reason names an obstacle.
      const isUnderWay = isClaimed(snapshot) || (snapshot?.state === 'scheduled' && snapshot.reason === 'authorised');
      if (!isUnderWay && nowMs - startMs > PENDING_MS) return { snapshot, end: 'pending' };
      if (!isUnderWay && nowMs >= retry.atMs) {
        await notifyController(ctx, FLEET, true, call.trigger);
        retry = { atMs: clock.nowMs() + retry.delayMs, delayMs: retry.delayMs * 2 };
      }
      await clock.sleep(POLL_MS);
    }
  } finally {
    call.onTransfer?.(null);
  }
}

/** Returns a function that reports what has changed since its last call. */
function createReporter(
  { deps }: OperationContext,
  id: string,
  { note, onTransfer }: Call,
): (snapshot: RequestSnapshot | null) => void {
  const shown = new Map<string, string>();
  const show = (key: string, line: string): void => {
    if (shown.get(key) !== line) note(line);
    shown.set(key, line);
  };
  return (snapshot) => {
    if (snapshot === null) return;
    if (!isTerminal(snapshot.state)) show('', describeState(snapshot));
    const items = listRequestProgress(deps, id);
    for (const { item, state, transfer } of items) if (!transfer) show(item, `  ${item}: ${state}`);
    onTransfer?.(items.find(({ transfer }) => transfer)?.transfer ?? null);
  };
}

function describeState(snapshot: RequestSnapshot): string {
  const { state, reason, detail } = snapshot;
  if (reason === WAITING_REASON) return `the request waits: ${detail}`;
  if (isClaimed(snapshot)) return 'the controller is running the request';
  if (state === 'scheduled' && reason === 'authorised') return 'the controller is checking the request';
  return `the request is pending: ${[reason, detail].filter((part) => part !== '').join(': ')}`;
}
