// Records a request's status changes in the ledger, the event log and the controller's log.
import type { FaultCode } from '../../core/fault.ts';
import { isTerminal, type RequestEvent, type RequestSnapshot, WAITING_REASON } from '../../core/request/lifecycle.ts';
import { advanceRequest, applyEvaluation, createRequestSnapshot } from '../../core/request/transitions.ts';
import type { LogEntry } from '../../core/status/log-entry.ts';
import type { RequestEvaluation } from '../../core/trust/request/request-evaluation.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { assertLeasesHeld } from '../../state/lease-scope.ts';
import type { OperationContext } from '../context.ts';
import type { EvaluatedRequest, TrustSnapshot } from '../trust/trust-snapshot.ts';

/** Receives a redacted log line as soon as the change happens. `ended` is the ID of a request that has just ended. */
export type RequestLog = (line: string, level?: LogEntry['level'], ended?: string) => void;

/** Updates the stored snapshot from the evaluation, and emits an event if the state or reason changed. */
export function recordEvaluation(
  ctx: OperationContext,
  trust: TrustSnapshot,
  { id, evaluation }: EvaluatedRequest,
  report: RequestLog,
): RequestSnapshot {
  const { clock } = ctx.deps;
  const stored = trust.ledger.snapshot(id);
  const previous = stored ?? createRequestSnapshot(id, evaluation.subject, clock.nowMs());
  // A finished request never changes. A blocked request keeps its wait reason for as long as it stays authorised.
  const isWaiting =
    previous.reason === WAITING_REASON && previous.subject === evaluation.subject && evaluation.state === 'ready';
  if (isTerminal(previous.state) || isWaiting) return previous;
  const updated = applyEvaluation(previous, evaluation, clock.nowMs());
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
  ctx: OperationContext,
  evaluation: RequestEvaluation,
  snapshot: RequestSnapshot,
  report: RequestLog,
): void {
  const { redact } = ctx.deps;
  const level = ['refused', 'failed', 'indeterminate'].includes(snapshot.state) ? 'warning' : 'info';
  const status = [snapshot.state, snapshot.reason, snapshot.detail].filter((part) => part !== '').join(': ');
  const message = redact(`${snapshot.id} ${status}`);
  report(`request ${message}`);
  publishEvent(ctx.deps, { stack: getRequestStack(evaluation), level, reason: 'Request', message, revision: '' });
}

export const getRequestStack = ({ request }: RequestEvaluation): string =>
  request === null ? '@fleet' : request.kind === 'Recover' ? (request.stacks[0] ?? '@fleet') : request.stack;

export function recordTransition(
  trust: TrustSnapshot,
  snapshot: RequestSnapshot,
  events: readonly RequestEvent[],
  change: StateChange,
): RequestSnapshot {
  const updated = advanceRequest(snapshot, events, change);
  // The next holder of a lost lease may already have finished the request.
  assertLeasesHeld();
  trust.ledger.putSnapshot(updated);
  return updated;
}

interface StateChange {
  readonly atMs: number;
  readonly reason: string;
  readonly detail?: string;
}

/** Leaves the request pending for the next poll, and emits one event per distinct cause. */
export function recordWaiting(
  ctx: OperationContext,
  trust: TrustSnapshot,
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
  const sinceMs = isNew ? ctx.deps.clock.nowMs() : snapshot.sinceMs;
  const waiting = { ...base, reason: WAITING_REASON, detail: message, sinceMs, ...(lacksSpace && { waitCode: code }) };
  trust.ledger.putSnapshot(waiting);
  const evaluated = trust.requests.find(({ id }) => id === snapshot.id);
  if (evaluated && isNew) emitStatusEvent(ctx, evaluated.evaluation, waiting, report);
}

export function finishRequest(
  ctx: OperationContext,
  trust: TrustSnapshot,
  stack: string,
  snapshot: RequestSnapshot,
  log: RequestLog,
): RequestSnapshot {
  const { state, redact } = ctx.deps;
  state.request.intents.delete(snapshot.id);
  const level = snapshot.state === 'succeeded' ? 'info' : 'error';
  publishEvent(ctx.deps, {
    stack,
    level,
    reason: 'Request',
    message: `${snapshot.id} ${snapshot.state}: ${snapshot.detail}`,
    revision: trust.tip,
  });
  log(
    redact(`request ${snapshot.id} ${snapshot.state}${snapshot.detail === '' ? '' : `: ${snapshot.detail}`}`),
    level,
    snapshot.id,
  );
  return snapshot;
}
