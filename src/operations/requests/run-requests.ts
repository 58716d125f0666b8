// Evaluates the requests at a branch tip, then claims and runs the authorised ones, each at most once.
import { ignoreFault } from '../../core/fault.ts';
import type { RequestSnapshot } from '../../core/request/lifecycle.ts';
import type { OperationContext } from '../context.ts';
import { type EvaluatedRequest, loadTrustSnapshot, type TrustSnapshot } from '../trust/trust-snapshot.ts';
import { claimAndExecute, findBlockingRequest, resumeClaimedRequests } from './execute-request.ts';
import { reportIgnoredFiles, reportRemovedRequests } from './file-warnings.ts';
import { checkPremise, deleteExpiredPremises, recordPremise } from './premise/check-premise.ts';
import { orderRequests } from './premise/request-order.ts';
import { recordOpenRequests } from './record-activity.ts';
import { createStaticHost, type RequestHost } from './request-host.ts';
import { getRequestStack, type RequestLog, recordEvaluation, recordWaiting } from './request-status.ts';

export interface RunRequestsResult {
  readonly ran: readonly RequestSnapshot[];
}

/**
 * Evaluates all requests and runs those that are ready. A failed operation is recorded on its request, not thrown.
 * `log` receives each change immediately, because an operation may take hours.
 */
export async function runRequests(
  ctx: OperationContext,
  tip: string,
  signal: AbortSignal,
  isBusy: (stack: string) => boolean = () => false,
  log: RequestLog = () => {},
  host: RequestHost = createStaticHost(tip),
): Promise<RunRequestsResult> {
  let trust = await loadTrustSnapshot(ctx.deps, tip);
  // Record every request's status up front, so that a long operation does not delay it.
  const recordAll = (): void => {
    for (const request of trust.requests) {
      recordPremise(ctx.deps, trust.ledger, request);
      recordEvaluation(ctx, trust, request, log);
    }
    recordOpenRequests(ctx.deps, trust);
  };
  const finished = await resumeClaimedRequests(ctx, trust, { isBusy, signal, log, host });
  const ran: RequestSnapshot[] = [...finished.done];
  let { isStale } = finished;
  if (!isStale) recordAll();
  for (const id of orderRequests(trust)) {
    // The previous operation may have taken hours, and the next request may have been rejected in the meantime.
    if (host.getTip() !== tip) break;
    if (isStale) {
      if (signal.aborted || (await ctx.deps.source.fetch(signal).catch(ignoreFault)) !== tip) break;
      trust = await loadTrustSnapshot(ctx.deps, tip);
      isStale = false;
      recordAll();
    }
    const request = trust.requests.find((candidate) => candidate.id === id);
    if (request === undefined) continue;
    const outcome = await takeTurn(ctx, trust, request, { log, isBusy, signal, host });
    if (outcome === null) continue;
    ran.push(outcome);
    isStale = true;
  }
  // A request whose turn has passed must not look pending until the next poll, if another has just overtaken it.
  for (const request of ran.length > 0 ? trust.requests : [])
    if (!signal.aborted && host.getTip() === tip && findBlockingRequest(ctx, trust, request.evaluation) === null)
      await checkPremise(ctx, trust, request, { host, log, signal });
  deleteExpiredPremises(ctx.deps);
  reportRemovedRequests(ctx, trust, log);
  reportIgnoredFiles(ctx, trust, log);
  return { ran };
}

/** Returns the outcome if the request has run. */
async function takeTurn(
  ctx: OperationContext,
  trust: TrustSnapshot,
  request: EvaluatedRequest,
  options: Parameters<typeof claimAndExecute>[4],
): Promise<RequestSnapshot | null> {
  const { log, isBusy, signal } = options;
  const snapshot = recordEvaluation(ctx, trust, request, log);
  if (signal.aborted || (snapshot.state !== 'scheduled' && snapshot.state !== 'awaitingApprovals')) return null;
  const isReady = request.evaluation.state === 'ready' && snapshot.state === 'scheduled';
  const wait = (why: string): null => {
    if (isReady) recordWaiting(ctx, trust, snapshot, log, why);
    return null;
  };
  if (isBusy(getRequestStack(request.evaluation))) return wait('the stack is being deployed');
  const blockingId = findBlockingRequest(ctx, trust, request.evaluation);
  if (blockingId !== null) return wait(`request ${blockingId} for the same stack has not finished`);
  const premise = await checkPremise(ctx, trust, request, options);
  if (premise.kind === 'unknown') return wait(premise.why);
  return isReady && premise.kind === 'holds' ? claimAndExecute(ctx, trust, request, snapshot, options) : null;
}
