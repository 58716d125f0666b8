// Evaluates the requests at a branch tip, then claims and runs the authorised ones, each at most once.
import { asFault, Fault, type FaultCode } from '../../core/fault.ts';
import {
  advance,
  isReachable,
  isTerminal,
  LEFT_BRANCH,
  type LifeEvent,
  observe,
  type RequestSnapshot,
  settle,
} from '../../core/request/life.ts';
import type { RequestEvaluation } from '../../core/state/trust/evaluate-request.ts';
import { requestPath } from '../../core/state/trust/request-file.ts';
import type { RunRecord } from '../../core/status/event.ts';
import type { Receipt } from '../../ports/ledger.ts';
import { isRunningHere, unfinishedRestores } from '../archive/restore.ts';
import { holdLeases } from '../leases.ts';
import type { Workbench } from '../workbench.ts';
import { holdUnrestored, intentKey, targetsOf } from './awaited.ts';
import { keepDiscards } from './discards-of.ts';
import { lookAtTrust, type RequestAt, ranAs, type TrustLook } from './look.ts';
import {
  broughtBack,
  changesOf,
  doWork,
  leasesOf,
  planWork,
  type RequestWork,
  stackOf as stackOfWork,
  stacksOf,
  takenBy,
  workDigest,
} from './request-work.ts';

/** The stored reason of a request that is authorised but blocked. */
const WAITING_REASON = 'waits';

/** These faults are transient: the request is retried instead of failed. */
const TRANSIENT_FAULTS: ReadonlySet<string> = new Set(['CANCELLED', 'ENGINE_UNREACHABLE', 'LOCK_HELD']);
/** When resuming a claimed request, a failure to write state is also retried. */
const RETRY_ON_RESUME: ReadonlySet<string> = new Set([...TRANSIENT_FAULTS, 'FILES_FAILED']);

export interface RequestsDone {
  readonly ran: readonly RequestSnapshot[];
  /** The redacted status changes of this run, each reported once. */
  readonly told: readonly string[];
}

/** Receives a redacted log line as soon as the change happens. */
type RequestLog = (line: string) => void;

/**
 * Evaluates all requests and runs those that are ready. A failed operation is recorded on its request, not thrown.
 * `log` receives each change immediately, because an operation may take hours.
 */
export async function runRequests(
  ctx: Workbench,
  tip: string,
  signal: AbortSignal,
  isBusy: (stack: string) => boolean = () => false,
  log: RequestLog = () => {},
): Promise<RequestsDone> {
  let trust = await lookAtTrust(ctx.house, tip);
  const lines: string[] = [];
  const report: RequestLog = (line) => {
    lines.push(line);
    log(line);
  };
  // Record every request's status up front, so that a long operation does not delay it.
  const recordAll = (): void => {
    for (const request of trust.requests) recordEvaluation(ctx, trust, request, report);
  };
  const finished = await resumeClaimedRequests(ctx, trust, isBusy, signal, log);
  const ran: RequestSnapshot[] = [...finished.done];
  let { isStale } = finished;
  if (!isStale) recordAll();
  for (const { id } of trust.requests) {
    // The previous operation may have taken hours, and the next request may have been rejected in the meantime.
    if (isStale) {
      if (signal.aborted || (await fetchTip(ctx, signal)) !== tip) break;
      trust = await lookAtTrust(ctx.house, tip);
      isStale = false;
      recordAll();
    }
    const request = trust.requests.find((candidate) => candidate.id === id);
    if (request === undefined) continue;
    const snapshot = recordEvaluation(ctx, trust, request, report);
    if (signal.aborted || request.evaluation.state !== 'ready' || snapshot.state !== 'scheduled') continue;
    if (isBusy(getRequestStack(request.evaluation))) {
      recordWaiting(ctx, trust, snapshot, report, 'the stack is being deployed');
      continue;
    }
    const blockingId = findBlockingRequest(ctx, trust, request.evaluation);
    if (blockingId !== null) {
      recordWaiting(ctx, trust, snapshot, report, `request ${blockingId} for the same stack has not finished`);
      continue;
    }
    const outcome = await claimAndExecute(ctx, trust, request, snapshot, { report, log }, signal);
    if (outcome === null) continue;
    ran.push(outcome);
    isStale = true;
  }
  reportRemovedRequests(ctx, trust, report);
  reportIgnoredFiles(ctx, trust, report);
  return { ran, told: lines };
}

/** Returns null if the fetch fails. */
async function fetchTip({ house: deps }: Workbench, signal: AbortSignal): Promise<string | null> {
  try {
    return await deps.source.fetch(signal);
  } catch (error) {
    if (error instanceof Fault) return null;
    throw error;
  }
}

/**
 * Reports pending requests whose file was removed. Those that never passed verification are deleted from the ledger.
 */
function reportRemovedRequests({ house: deps }: Workbench, trust: TrustLook, report: RequestLog): void {
  const { store, clock, redact } = deps;
  const { ledger, there: presentIds, tip, requests } = trust;
  const removed = ledger.snapshots().filter(({ id, state }) => !presentIds.has(id) && isReachable(state, 'scheduled'));
  const claimed = new Map(removed.length === 0 ? [] : ledger.claims().map((claim) => [claim.subject, claim.id]));
  for (const previous of removed) {
    const { id, history, subject } = previous;
    if (history.every(({ state }) => state === 'observed' || state === 'verifying')) {
      ledger.forget(id);
      continue;
    }
    const claim = subject === null ? undefined : claimed.get(subject);
    const duplicate = requests.find(({ evaluation }) => subject !== null && evaluation.subject === subject);
    const duplicateNote = claim
      ? `; an identical request ${ranAs(ledger, claim)}`
      : duplicate
        ? `; ${duplicate.path} has identical content`
        : '';
    // A record from an older release has the commit only in its text. Keep that text unless there is more to report.
    if (previous.reason === LEFT_BRANCH && previous.removedAtCommit === undefined && duplicateNote === '') continue;
    const removedAtCommit = previous.removedAtCommit ?? tip;
    const detail = `${requestPath(id)} is no longer on the branch at commit ${removedAtCommit.slice(0, 12)}${duplicateNote}`;
    if (previous.detail === detail) continue;
    const updated = advance(previous, ['VERIFY'], { atMs: clock.nowMs(), reason: LEFT_BRANCH, detail });
    ledger.putSnapshot({ ...updated, removedAtCommit });
    const message = redact(`${id} ${LEFT_BRANCH}: ${detail}`);
    report(`request ${message}`);
    store.appendEvent({
      atMs: clock.nowMs(),
      stack: '@fleet',
      level: 'warning',
      reason: 'Request',
      message,
      revision: tip,
    });
  }
}

/** Warns about skipped, misnamed and reused request files. A warning repeats only when its files change. */
function reportIgnoredFiles({ house: deps }: Workbench, trust: TrustLook, report: RequestLog): void {
  const { store, clock, source, redact } = deps;
  const { passedOver: skippedCount, misnamed, tip, requests, ledger } = trust;
  const claimed = new Map(ledger.claims().map((claim) => [claim.id, claim.subject]));
  const rewritten = requests.filter(
    ({ id, evaluation }) => claimed.has(id) && evaluation.subject !== null && evaluation.subject !== claimed.get(id),
  );
  const warnings: readonly (readonly [string, unknown, string])[] = [
    [
      'requests-passed-over',
      skippedCount,
      skippedCount === 0
        ? ''
        : `skipped ${skippedCount} files in requests/ because there are too many; remove finished requests`,
    ],
    [
      'requests-misnamed',
      misnamed.map(({ path }) => path).join('\n'),
      misnamed.length === 0
        ? ''
        : `ignoring ${misnamed.map(({ path }) => JSON.stringify(path)).join(', ')}: name a request requests/ID.yaml, using only lower-case letters, digits, - and _ in the ID`,
    ],
    [
      'requests-rewritten',
      rewritten.map(({ id, evaluation }) => `${id} ${evaluation.subject}`).join('\n'),
      rewritten.length === 0
        ? ''
        : `${rewritten.map(({ id, path }) => `${path} differs from the request that ${ranAs(ledger, id)}`).join(', ')}: request IDs cannot be reused, so choose a new ID`,
    ],
  ];
  for (const [keyPrefix, value, message] of warnings) {
    const key = `${keyPrefix}/${source.spec.name}`;
    if ((store.value(key) ?? (message === '' ? value : null)) === value) continue;
    store.putValue(key, value);
    if (message === '') continue;
    report(redact(message));
    store.appendEvent({
      atMs: clock.nowMs(),
      stack: '@fleet',
      level: 'warning',
      reason: 'Request',
      message: redact(message),
      revision: tip,
    });
  }
}

/** Updates the stored snapshot from the evaluation, and emits an event if the state or reason changed. */
function recordEvaluation(
  ctx: Workbench,
  trust: TrustLook,
  { id, evaluation }: RequestAt,
  report: RequestLog,
): RequestSnapshot {
  const { clock } = ctx.house;
  const stored = trust.ledger.snapshot(id);
  const previous = stored ?? observe(id, evaluation.subject, clock.nowMs());
  // A finished request never changes. A blocked request keeps its wait reason for as long as it stays authorised.
  const isWaiting =
    previous.reason === WAITING_REASON && previous.subject === evaluation.subject && evaluation.state === 'ready';
  if (isTerminal(previous.state) || isWaiting) return previous;
  const updated = settle(previous, evaluation, clock.nowMs());
  if (
    stored === null ||
    updated.state !== stored.state ||
    updated.reason !== stored.reason ||
    updated.detail !== stored.detail
  ) {
    trust.ledger.putSnapshot(updated);
    if (stored?.state !== updated.state || stored.reason !== updated.reason)
      emitStatusEvent(ctx, evaluation, updated, report);
  }
  return updated;
}

function emitStatusEvent(
  ctx: Workbench,
  evaluation: RequestEvaluation,
  snapshot: RequestSnapshot,
  report: RequestLog,
): void {
  const { store, clock, redact } = ctx.house;
  const level = ['refused', 'failed', 'indeterminate'].includes(snapshot.state) ? 'warning' : 'info';
  const status = [snapshot.state, snapshot.reason, snapshot.detail].filter((part) => part !== '').join(': ');
  const message = redact(`${snapshot.id} ${status}`);
  report(`request ${message}`);
  store.appendEvent({
    atMs: clock.nowMs(),
    stack: getRequestStack(evaluation),
    level,
    reason: 'Request',
    message,
    revision: '',
  });
}

const getRequestStack = ({ request }: RequestEvaluation): string =>
  request === null ? '@fleet' : request.kind === 'Recover' ? (request.stacks[0] ?? '@fleet') : request.stack;

function recordTransition(
  trust: TrustLook,
  snapshot: RequestSnapshot,
  events: readonly LifeEvent[],
  change: StateChange,
): RequestSnapshot {
  const updated = advance(snapshot, events, change);
  trust.ledger.putSnapshot(updated);
  return updated;
}

interface StateChange {
  readonly atMs: number;
  readonly reason: string;
  readonly detail?: string;
}

async function claimAndExecute(
  ctx: Workbench,
  trust: TrustLook,
  evaluated: RequestAt,
  snapshot: RequestSnapshot,
  { report, log }: { readonly report: RequestLog; readonly log: RequestLog },
  signal: AbortSignal,
): Promise<RequestSnapshot | null> {
  const { house: deps } = ctx;
  const { clock, store, redact } = deps;
  const { request } = evaluated.evaluation;
  if (request === null) throw new Error(`request ${evaluated.id} is ready but was not parsed`);
  const planned = await planWork(ctx, request, signal);
  if (planned.kind === 'wait') {
    recordWaiting(ctx, trust, snapshot, report, planned.why, planned.code);
    return null;
  }
  const { work } = planned;
  const digest = workDigest(work);
  const approved = request.plan?.replace(/^sha256:/, '');
  if (approved !== undefined && approved !== digest) {
    const message = `the plan changed since it was approved: its digest was ${approved.slice(0, 12)} and is now ${digest.slice(0, 12)}`;
    recordWaiting(ctx, trust, snapshot, report, message);
    return null;
  }
  const conflictingId = takenBy(ctx, evaluated.id, work);
  if (conflictingId !== null) {
    recordWaiting(
      ctx,
      trust,
      snapshot,
      report,
      `a restore with ID ${conflictingId} already exists; create a new request with a different ID`,
    );
    return null;
  }
  let leases: ReturnType<typeof holdLeases>;
  try {
    leases = holdLeases(deps, leasesOf(work), undefined, { first: true });
  } catch (error) {
    recordWaiting(ctx, trust, snapshot, report, asFault(error, 'LOCK_HELD').message);
    return null;
  }
  try {
    const nowMs = clock.nowMs();
    const claimed = advance(snapshot, ['CLAIM'], { atMs: nowMs, reason: 'claimed' });
    const { subject, nonces } = evaluated.evaluation;
    const { effective } = trust.chain;
    if (subject === null || effective === null)
      throw new Error(`request ${evaluated.id} is ready but has no file digest or policy`);
    // Store the plan before the claim, so that every claimed request can be resumed. Without a claim it is never run.
    store.putValue(intentKey(evaluated.id), work);
    await keepDiscards(ctx, evaluated.id, request, signal);
    const claimResult = trust.ledger.claim(
      { id: evaluated.id, subject, nonces, tip: trust.tip, policy: effective.sha256, plan: digest, claimedAtMs: nowMs },
      claimed,
      buildReceipt(trust, evaluated, digest, nowMs),
    );
    if (claimResult.kind === 'refused') return null;
    return await executeClaimed(ctx, trust, evaluated.id, work, claimed, { signal, log });
  } catch (error) {
    // The request stays claimed, and resumes when the stack's lease is released.
    if (error instanceof Fault && error.code === 'LOCK_HELD') return null;
    try {
      store.appendEvent({
        atMs: clock.nowMs(),
        stack: getRequestStack(evaluated.evaluation),
        level: 'error',
        reason: 'Request',
        message: redact(`${evaluated.id}: ${asFault(error, 'ENGINE_REFUSED').message}`),
        revision: trust.tip,
      });
    } catch {
      // On a full disk the event cannot be written either. Report the original error.
    }
    throw error;
  } finally {
    leases.release();
  }
}

/** Leaves the request pending for the next poll, and emits one event per distinct cause. */
function recordWaiting(
  ctx: Workbench,
  trust: TrustLook,
  snapshot: RequestSnapshot,
  report: RequestLog,
  message: string,
  code?: FaultCode,
): void {
  if (snapshot.reason === WAITING_REASON && snapshot.detail === message) return;
  // Free space changes on every poll and would repeat the event, so these faults are compared by code.
  const lacksSpace = code === 'PAYLOAD_NO_SPACE' || code === 'ARCHIVE_NO_SPACE';
  const { waitCode: previousCode, ...base } = snapshot;
  const isNew = !lacksSpace || code !== previousCode;
  const sinceMs = isNew ? ctx.house.clock.nowMs() : snapshot.sinceMs;
  const waiting = { ...base, reason: WAITING_REASON, detail: message, sinceMs, ...(lacksSpace && { waitCode: code }) };
  trust.ledger.putSnapshot(waiting);
  const evaluated = trust.requests.find(({ id }) => id === snapshot.id);
  if (evaluated && isNew) emitStatusEvent(ctx, evaluated.evaluation, waiting, report);
}

/** Runs a `claimed` request or resumes an `executing` one. The caller holds the leases. */
async function executeClaimed(
  ctx: Workbench,
  trust: TrustLook,
  id: string,
  work: RequestWork,
  snapshot: RequestSnapshot,
  { signal, log }: { readonly signal: AbortSignal; readonly log: RequestLog },
): Promise<RequestSnapshot> {
  const { house: deps } = ctx;
  const { store, clock, redact } = deps;
  const stack = stackOfWork(work);
  let current = snapshot;
  if (current.state === 'claimed') {
    // Read the policy and revocation list again, because they may have changed since the claim.
    const reloaded = await lookAtTrust(deps, trust.tip, { except: id });
    const evaluation = reloaded.requests.find((candidate) => candidate.id === id)?.evaluation;
    if (evaluation?.state !== 'ready') {
      const reason = evaluation?.reason ?? 'request-not-regular';
      return finishRequest(
        ctx,
        trust,
        stack,
        recordTransition(trust, current, ['REFUSE'], { atMs: clock.nowMs(), reason, detail: evaluation?.detail ?? '' }),
        log,
      );
    }
    current = recordTransition(trust, current, ['EXECUTE'], { atMs: clock.nowMs(), reason: 'executing' });
    log(`request ${id} executing: ${work.operation} of ${stack}`);
  }
  const record: RunRecord = {
    id: clock.id(),
    stack,
    operation: work.operation,
    trigger: `request ${id}`,
    revision: trust.tip,
    digest: trust.ledger.claimOf(id)?.plan ?? '',
    startedAtMs: clock.nowMs(),
    endedAtMs: 0,
    outcome: 'running',
    message: '',
    changes: changesOf(work),
  };
  store.putRun(record);
  let detail: string;
  try {
    detail = redact(await doWork(ctx, id, work, { signal }));
  } catch (error) {
    const fault = asFault(error, 'ENGINE_REFUSED');
    const message = redact(fault.message);
    store.putRun({ ...record, endedAtMs: clock.nowMs(), outcome: 'failed', message });
    // After a cancellation, an unreachable engine or a lease conflict, the next poll resumes the request. So it does
    // for a purge that could not store its progress, because a purge checks which volumes still exist.
    const shouldRetry =
      TRANSIENT_FAULTS.has(fault.code) || (work.operation === 'purge' && fault.code === 'FILES_FAILED');
    if (shouldRetry || signal.aborted) throw fault;
    // Hold the stacks before the request ends, so that there is no moment at which they could deploy empty.
    holdUnrestored(deps, id, broughtBack(work));
    return finishRequest(
      ctx,
      trust,
      stack,
      recordTransition(trust, current, ['FAIL'], { atMs: clock.nowMs(), reason: fault.code, detail: message }),
      log,
    );
  }
  // A failure to record success must not fail the request. The next poll confirms the result again.
  store.putRun({ ...record, endedAtMs: clock.nowMs(), outcome: 'succeeded' });
  return finishRequest(
    ctx,
    trust,
    stack,
    recordTransition(trust, current, ['SUCCEED'], { atMs: clock.nowMs(), reason: 'done', detail }),
    log,
  );
}

function finishRequest(
  ctx: Workbench,
  trust: TrustLook,
  stack: string,
  snapshot: RequestSnapshot,
  log: RequestLog,
): RequestSnapshot {
  const { store, clock, redact } = ctx.house;
  store.deleteValue(intentKey(snapshot.id));
  store.appendEvent({
    atMs: clock.nowMs(),
    stack,
    level: snapshot.state === 'succeeded' ? 'info' : 'error',
    reason: 'Request',
    message: redact(`${snapshot.id} ${snapshot.state}: ${snapshot.detail}`),
    revision: trust.tip,
  });
  log(redact(`request ${snapshot.id} ${snapshot.state}${snapshot.detail === '' ? '' : `: ${snapshot.detail}`}`));
  return snapshot;
}

const isClaimed = ({ state }: RequestSnapshot): boolean => state === 'claimed' || state === 'executing';

/**
 * Finds an unfinished claimed request for the same stacks. Later requests assume that it has finished, so they wait.
 */
function findBlockingRequest(
  { house: deps }: Workbench,
  trust: TrustLook,
  { request }: RequestEvaluation,
): string | null {
  if (request === null) return null;
  const stacks = new Set([...targetsOf(request), ...('stack' in request ? [request.stack] : [])]);
  for (const snapshot of trust.ledger.snapshots().filter(isClaimed)) {
    const work = deps.store.value(intentKey(snapshot.id)) as RequestWork | undefined;
    if (work !== undefined && stacksOf(work).some((stack) => stacks.has(stack))) return snapshot.id;
  }
  return null;
}

/**
 * Resumes the requests that were claimed but interrupted or blocked. One that is still blocked stays claimed and does
 * not delay the others. `isStale` means that work was attempted, so the trust snapshot may be out of date.
 */
async function resumeClaimedRequests(
  ctx: Workbench,
  trust: TrustLook,
  isBusy: (stack: string) => boolean,
  signal: AbortSignal,
  log: RequestLog,
): Promise<{ readonly done: readonly RequestSnapshot[]; readonly isStale: boolean }> {
  const { house: deps } = ctx;
  const { store, clock, redact } = deps;
  const done: RequestSnapshot[] = [];
  let isStale = false;
  for (const snapshot of trust.ledger.snapshots().filter(isClaimed)) {
    const work = store.value(intentKey(snapshot.id)) as RequestWork | undefined;
    if (work === undefined) {
      // Without the stored plan, there is no safe way to resume or repeat the request.
      const detail = 'the request was interrupted and its stored plan is missing';
      const request = trust.requests.find(({ id }) => id === snapshot.id)?.evaluation.request;
      if (request) holdUnrestored(deps, snapshot.id, targetsOf(request));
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
    const targets = broughtBack(work);
    const isRestoring = unfinishedRestores(deps).some(
      (restore) => targets.includes(restore.plan.target) && isRunningHere(deps, restore.id),
    );
    if (isRestoring || targets.some(isBusy)) continue;
    let leases: ReturnType<typeof holdLeases> | null = null;
    try {
      leases = holdLeases(deps, leasesOf(work), undefined, { first: true });
      isStale = true;
      done.push(await executeClaimed(ctx, trust, snapshot.id, work, snapshot, { signal, log }));
    } catch (error) {
      if (signal.aborted || !(error instanceof Fault) || !RETRY_ON_RESUME.has(error.code)) throw error;
      // Lease conflicts and engine outages are transient and are reported elsewhere.
      if (error.code !== 'LOCK_HELD' && error.code !== 'ENGINE_UNREACHABLE')
        log(redact(`error request ${snapshot.id}: ${error.message}; retrying at the next poll`));
    } finally {
      leases?.release();
    }
  }
  return { done, isStale: isStale || done.length > 0 };
}

function buildReceipt(
  trust: TrustLook,
  { id, bytes, evaluation }: RequestAt,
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
