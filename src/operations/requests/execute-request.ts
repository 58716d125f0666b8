// Claims a request durably, evaluates it once more and executes it. After a crash, it resumes from the stored plan.

import { ENGINE_UNAVAILABLE_CODES, isEngineUnavailable } from '../../core/engine-availability.ts';
import { asFault, Fault, type FaultCode } from '../../core/fault.ts';
import { isClaimed, type RequestSnapshot, WAITING_REASON } from '../../core/request/lifecycle.ts';
import { formatRequestTrigger } from '../../core/request/run-trigger.ts';
import { advanceRequest } from '../../core/request/transitions.ts';
import { listAffectedStacks, listRequestTargets } from '../../core/spec/kinds/request.ts';
import type { RequestEvaluation } from '../../core/trust/request/request-evaluation.ts';
import type { Receipt } from '../../ports/ledger.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { runUnfenced } from '../../state/lease-scope.ts';
import type { RequestOperation } from '../../state/records/request-intent.ts';
import {
  getOperationStack,
  listChangedStacks,
  listOperationStacks,
  listRestoreTargets,
} from '../../state/request-subjects.ts';
import { listUnfinishedRestores } from '../../state/unfinished-restores.ts';
import type { OperationContext } from '../context.ts';
import { RunRecorder } from '../guards/run-recorder.ts';
import { withLeases } from '../guards/with-leases.ts';
import { endRequestPhases } from '../hooks/end-open-phases.ts';
import { findJobBeforeRequest } from '../jobs/wait-for-jobs.ts';
import { abandonNewStacks } from '../lifecycle/abandon.ts';
import { isRestoreRunning } from '../restore/restore.ts';
import { type EvaluatedRequest, loadTrustSnapshot, type TrustSnapshot } from '../trust/trust-snapshot.ts';
import { authoriseAtTip, fingerprintDeployed, withIdleStacks } from './confirm-plan.ts';
import { holdUnrestoredStacks } from './pending-restores.ts';
import { recordMissedTurn } from './premise/check-premise.ts';
import { recordTransfers } from './record-activity.ts';
import { storeAccount } from './request-account.ts';
import type { RequestHost } from './request-host.ts';
import { findOperationOutage } from './request-nodes.ts';
import {
  computeOperationDigest,
  describeOperationChanges,
  executeRequestOperation,
  findConflictingRecord,
  listOperationLeases,
  planRequestOperation,
} from './request-operation.ts';
import { finishRequest, getRequestStack, type RequestLog, recordTransition, recordWaiting } from './request-status.ts';

/** These faults are transient: the request is retried instead of failed. */
const TRANSIENT_FAULTS: ReadonlySet<string> = new Set([
  'CANCELLED',
  ...ENGINE_UNAVAILABLE_CODES,
  'ENGINE_CHANGED',
  'ENGINE_DUPLICATE',
  'LOCK_HELD',
]);
/** When resuming a claimed request, a failure to write state is also retried. */
const RETRY_ON_RESUME: ReadonlySet<string> = new Set([...TRANSIENT_FAULTS, 'FILES_FAILED']);

interface ExecuteOptions {
  readonly signal: AbortSignal;
  readonly log: RequestLog;
  readonly host: RequestHost;
  /** Whether the stack is being deployed. */
  readonly isBusy: (stack: string) => boolean;
}

export async function claimAndExecute(
  ctx: OperationContext,
  plannedTrust: TrustSnapshot,
  plannedRequest: EvaluatedRequest,
  snapshot: RequestSnapshot,
  { log, host, isBusy, signal }: ExecuteOptions,
): Promise<RequestSnapshot | null> {
  const { deps } = ctx;
  const { clock, state } = deps;
  const { request } = plannedRequest.evaluation;
  if (request === null) throw new Error(`request ${plannedRequest.id} is ready but was not parsed`);
  const stacks = listAffectedStacks(request);
  const deployed = fingerprintDeployed(ctx, stacks);
  const planned = await host.runUnlocked(() =>
    recordTransfers(deps, plannedRequest.id, () => planRequestOperation(ctx, request, signal)),
  );
  const tip = host.getTip();
  const authorised =
    tip && (await authoriseAtTip(ctx, { trust: plannedTrust, evaluated: plannedRequest }, stacks, tip));
  // The next fetch evaluates and plans the request again.
  if (!authorised) return null;
  const { trust, evaluated } = authorised;
  const wait = (why: string, code?: FaultCode): null => {
    recordWaiting(ctx, trust, snapshot, log, why, code);
    return null;
  };
  if (planned.kind === 'wait') {
    recordMissedTurn(deps, evaluated.evaluation.subject ?? '');
    return wait(planned.why, planned.code);
  }
  const { work } = planned;
  const digest = computeOperationDigest(work);
  const reason = findReasonToWait(ctx, evaluated.id, work, request.plan);
  if (reason !== null) return wait(reason);
  let hasStarted = false;
  try {
    return await withLeases(deps, listOperationLeases(work), { signal, outermost: true }, async (signal) => {
      hasStarted = true;
      const nowMs = clock.nowMs();
      const claimed = advanceRequest(snapshot, ['CLAIM'], { atMs: nowMs, reason: 'claimed' });
      const { subject, nonces } = evaluated.evaluation;
      const { effective } = trust.chain;
      if (subject === null || effective === null)
        throw new Error(`request ${evaluated.id} is ready but has no file digest or policy`);
      await storeAccount(ctx, evaluated.id, request, work, signal);
      const claimResult = await withIdleStacks(deps, listChangedStacks(work), signal, () => {
        // Nothing is awaited between this check and the claim, which keeps further deploys out.
        if (listChangedStacks(work).some(isBusy) || fingerprintDeployed(ctx, stacks) !== deployed)
          return 'the stack is being deployed';
        // A recovery must not wait for a job on the node that it replaces.
        const awaited = findJobBeforeRequest(
          deps,
          work.operation === 'recover' ? listRestoreTargets(work) : listChangedStacks(work),
        );
        if (awaited !== null) return awaited;
        // Store the plan before the claim, so that every claimed request can be resumed. Without a claim it is never run.
        state.request.intents.put(evaluated.id, work);
        const claim = { id: evaluated.id, subject, nonces, tip: trust.tip, policy: effective.sha256, plan: digest };
        const receipt = buildReceipt(trust, evaluated, digest, nowMs);
        return trust.ledger.claim({ ...claim, claimedAtMs: nowMs }, claimed, receipt);
      });
      if (typeof claimResult === 'string') return wait(claimResult);
      if (claimResult.kind === 'refused') return null;
      return await executeClaimed(ctx, trust, evaluated.id, work, claimed, { signal, log, host });
    });
  } catch (error) {
    if (!hasStarted) return wait(asFault(error, 'LOCK_HELD').message);
    return handleExecutionError(ctx, trust, evaluated, error);
  }
}

/** `signed` is the plan digest that the request names, if it names one. */
function findReasonToWait(
  ctx: OperationContext,
  id: string,
  work: RequestOperation,
  signed: string | undefined,
): string | null {
  const [approved, digest] = [signed?.replace(/^sha256:/, ''), computeOperationDigest(work)];
  if (approved !== undefined && approved !== digest)
    return `the plan changed since it was approved: its digest was ${approved.slice(0, 12)} and is now ${digest.slice(0, 12)}`;
  const conflictingId = findConflictingRecord(ctx, id, work);
  if (conflictingId === null) return null;
  return `a restore with ID ${conflictingId} already exists; create a new request with a different ID`;
}

/** Returns if the other requests can go on. Otherwise it reports the error and throws it. */
function handleExecutionError(
  ctx: OperationContext,
  trust: TrustSnapshot,
  { id, evaluation }: EvaluatedRequest,
  error: unknown,
): null {
  // The request stays claimed, and resumes when the stack's lease is released.
  if (error instanceof Fault && error.code === 'LOCK_HELD') return null;
  // The outage of one node must not keep the requests for the others from running.
  if (error instanceof Fault && isEngineUnavailable(error.code) && ctx.nodeNames.length > 1) return null;
  try {
    const message = `${id}: ${asFault(error, 'ENGINE_REFUSED').message}`;
    const stack = getRequestStack(evaluation);
    publishEvent(ctx.deps, { stack, level: 'error', reason: 'Request', message, revision: trust.tip });
  } catch {
    // On a full disk the event cannot be written either. Report the original error.
  }
  throw error;
}

/** Runs a `claimed` request or resumes an `executing` one. The caller holds the leases. */
async function executeClaimed(
  ctx: OperationContext,
  trust: TrustSnapshot,
  id: string,
  work: RequestOperation,
  snapshot: RequestSnapshot,
  { signal, log, host }: Omit<ExecuteOptions, 'isBusy'>,
): Promise<RequestSnapshot> {
  const { deps } = ctx;
  const { clock, redact } = deps;
  const stack = getOperationStack(work);
  let current = snapshot;
  const finish = (event: 'REFUSE' | 'FAIL' | 'SUCCEED', reason: RequestSnapshot['reason'], detail: string) => {
    const ended = recordTransition(trust, current, [event], { atMs: clock.nowMs(), reason, detail });
    return finishRequest(ctx, trust, stack, ended, log);
  };
  if (current.state === 'claimed') {
    // Read the policy and revocation list again, because they may have changed since the claim.
    const reloaded = await loadTrustSnapshot(deps, trust.tip, { except: id });
    const evaluation = reloaded.requests.find((candidate) => candidate.id === id)?.evaluation;
    if (evaluation?.state !== 'ready') {
      const reason = evaluation?.reason ?? 'request-not-regular';
      return finish('REFUSE', reason, evaluation?.detail ?? '');
    }
    current = recordTransition(trust, current, ['EXECUTE'], { atMs: clock.nowMs(), reason: 'executing' });
    log(`request ${id} executing: ${work.operation} of ${stack}`);
  }
  const run = new RunRecorder(deps, stack);
  run.start({
    operation: work.operation,
    trigger: formatRequestTrigger(id),
    causes: [{ kind: 'request', name: id }],
    revision: trust.tip,
    digest: trust.ledger.findClaim(id)?.plan ?? '',
    changes: describeOperationChanges(work),
  });
  let detail: string;
  try {
    const execute = (): Promise<string> => executeRequestOperation(ctx, id, work, { signal });
    detail = redact(await host.runUnlocked(() => recordTransfers(deps, id, execute)));
  } catch (error) {
    const fault = asFault(error, 'ENGINE_REFUSED');
    const message = redact(fault.message);
    runUnfenced(() => run.finish('failed', message));
    // After a cancellation, an unreachable engine or a lease conflict, the next poll resumes the request. So it does
    // for a purge that could not store its progress, because a purge checks which volumes still exist.
    const shouldRetry =
      TRANSIENT_FAULTS.has(fault.code) || (work.operation === 'purge' && fault.code === 'FILES_FAILED');
    // A lost connection also surfaces as a failed command or transfer.
    const outage = signal.aborted ? null : await host.runUnlocked(() => findOperationOutage(ctx, id, work));
    if (outage) {
      recordWaiting(ctx, trust, current, log, redact(outage.message));
      throw outage;
    }
    if (shouldRetry || signal.aborted) throw fault;
    detail = [message, ...(await host.runUnlocked(() => endRequestPhases(ctx, id)))].join('; ');
    // Hold the stacks before the request ends, so that there is no moment at which they could deploy empty.
    holdUnrestoredStacks(deps, id, listRestoreTargets(work));
    return finish('FAIL', fault.code, detail);
  }
  // A failure to record success must not fail the request. The next poll confirms the result again.
  run.finish('succeeded');
  return finish('SUCCEED', 'done', detail);
}

/**
 * Finds an unfinished claimed request for the same stacks. Later requests assume that it has finished, so they wait.
 */
export function findBlockingRequest(
  { deps }: OperationContext,
  trust: TrustSnapshot,
  { request }: RequestEvaluation,
): string | null {
  if (request === null) return null;
  const stacks = new Set([...listRequestTargets(request), ...('stack' in request ? [request.stack] : [])]);
  for (const snapshot of trust.ledger.snapshots().filter(isClaimed)) {
    const work = deps.state.request.intents.get(snapshot.id);
    if (work !== null && listOperationStacks(work).some((stack) => stacks.has(stack))) return snapshot.id;
  }
  return null;
}

/**
 * Resumes the requests that were claimed but interrupted or blocked. One that is still blocked stays claimed and does
 * not delay the others. `isStale` means that work was attempted, so the trust snapshot may be out of date.
 */
export async function resumeClaimedRequests(
  ctx: OperationContext,
  trust: TrustSnapshot,
  { isBusy, signal, log, host }: ExecuteOptions,
): Promise<{ readonly done: readonly RequestSnapshot[]; readonly isStale: boolean }> {
  const { deps } = ctx;
  const { state, clock, redact } = deps;
  const done: RequestSnapshot[] = [];
  let isStale = false;
  // Delete the stored plans that a crash has left without a claim. A command that cannot read the ledger would take
  // their requests for running.
  for (const id of state.request.intents.ids()) {
    const snapshot = trust.ledger.snapshot(id);
    if (snapshot && !isClaimed(snapshot)) state.request.intents.delete(id);
  }
  for (const snapshot of trust.ledger.snapshots().filter(isClaimed)) {
    if (host.getTip() !== trust.tip) break;
    const work = state.request.intents.get(snapshot.id);
    if (work === null) {
      // Without the stored plan, there is no safe way to resume or repeat the request.
      const detail = 'the request was interrupted and its stored plan is missing';
      const request = trust.requests.find(({ id }) => id === snapshot.id)?.evaluation.request;
      if (request) holdUnrestoredStacks(deps, snapshot.id, listRequestTargets(request));
      done.push(
        finishRequest(
          ctx,
          trust,
          '@fleet',
          recordTransition(trust, snapshot, ['DOUBT'], { atMs: clock.nowMs(), reason: 'interrupted', detail }),
          log,
        ),
      );
      continue;
    }
    // If the controller is already resuming the restore, a later poll records the result.
    const targets = listRestoreTargets(work);
    const isRestoring = listUnfinishedRestores(deps).some(
      (restore) => targets.includes(restore.plan.target) && isRestoreRunning(deps, restore.id),
    );
    if (isRestoring || targets.some(isBusy)) continue;
    const outage = await host.runUnlocked(() => findOperationOutage(ctx, snapshot.id, work));
    if (host.getTip() !== trust.tip) break;
    if (outage) {
      recordWaiting(ctx, trust, snapshot, log, redact(outage.message));
      continue;
    }
    const resumed = snapshot.reason === WAITING_REASON ? { ...snapshot, reason: snapshot.state, detail: '' } : snapshot;
    if (resumed !== snapshot) trust.ledger.putSnapshot(resumed);
    try {
      await withLeases(deps, listOperationLeases(work), { signal, outermost: true }, async (signal) => {
        isStale = true;
        done.push(await executeClaimed(ctx, trust, snapshot.id, work, resumed, { signal, log, host }));
      });
    } catch (error) {
      if (signal.aborted || !(error instanceof Fault) || !RETRY_ON_RESUME.has(error.code)) throw error;
      // Lease conflicts and engine outages are transient and are reported elsewhere.
      if (error.code !== 'LOCK_HELD' && !isEngineUnavailable(error.code))
        log(redact(`request ${snapshot.id}: ${error.message}; retrying at the next poll`), 'error');
    }
  }
  abandonNewStacks(ctx);
  return { done, isStale: isStale || done.length > 0 };
}

function buildReceipt(
  trust: TrustSnapshot,
  { id, bytes, evaluation }: EvaluatedRequest,
  plan: string,
  claimedAtMs: number,
): Receipt {
  const base64 = (raw: Uint8Array): string => Buffer.from(raw).toString('base64');
  const oids = [evaluation.requester, ...evaluation.approvals].flatMap((signature) =>
    signature === null ? [] : [signature.oid],
  );
  return {
    id,
    subject: evaluation.subject ?? '',
    requestBase64: base64(bytes),
    statements: oids.flatMap((oid) => {
      const object = trust.objects.get(oid);
      return object ? [{ oid, type: object.type, base64: base64(object.bytes) }] : [];
    }),
    policyBase64: base64(trust.chain.effective?.bytes ?? new Uint8Array()),
    tip: trust.tip,
    plan,
    claimedAtMs,
    outcome: null,
    detail: '',
    endedAtMs: null,
  };
}
