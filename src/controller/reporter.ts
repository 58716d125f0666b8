// Writes the controller's log, its events and the status of its stacks.
import { asFault } from '../core/fault.ts';
import type { EventReason, StackEvent } from '../core/status/event.ts';
import type { Log, LogEntry } from '../core/status/log-entry.ts';
import type { Outcome } from '../core/status/outcome.ts';
import type { Dependencies } from '../operations/dependencies.ts';
import { updateStackStatus } from '../operations/reconcile/update-status.ts';
import type { EvaluatedStack } from '../operations/resolve/evaluated-stack.ts';
import { publishEvent } from '../state/event-bus.ts';
import type { ActiveRevision } from './active-revision.ts';
import type { Failure, PassFailures } from './pass-failures.ts';
import type { Queue, ReconcileResult } from './queue.ts';

export interface ReporterOptions {
  readonly deps: Dependencies;
  readonly revision: ActiveRevision;
  readonly queue: Queue;
  readonly stop: AbortSignal;
  readonly log: Log;
  /** Only a single pass keeps a record of its failures. */
  readonly failures?: PassFailures | undefined;
}

type LogFields = Pick<LogEntry, 'stack' | 'reason'> & { readonly level?: 'info' | 'warning' };

export class Reporter {
  readonly #options: ReporterOptions;

  constructor(options: ReporterOptions) {
    this.#options = options;
  }

  log(message: string, fields: LogFields = {}): void {
    this.#options.log({ level: 'info', ...fields, message: this.#options.deps.redact(message) });
  }

  /** Records and logs that work has failed. Every failure goes through here, so that a single pass exits with 1. */
  reportFailure(failure: Failure): void {
    const { deps, log, failures } = this.#options;
    const { stack, reason } = failure;
    const message = deps.redact(failure.message);
    failures?.record({ ...failure, message });
    log({ level: 'error', ...(stack !== undefined && { stack }), ...(reason !== undefined && { reason }), message });
  }

  logError(stack: string, message: string): void {
    this.reportFailure({ stack, message });
  }

  /** Logs that the stack could not be brought back to its deployed state. */
  logFailedRepair(stack: string, message: string): void {
    this.reportFailure({ stack, message, isRepairable: true });
  }

  /** Logs an internal error, such as a full disk. The next poll or scheduled resync retries the work. */
  logInternalError(activity: string, error: unknown): void {
    if (this.#options.stop.aborted) return;
    this.reportFailure({ message: `${activity} failed: ${asFault(error, 'FILES_FAILED').message}; will retry` });
  }

  logEvent({ stack, level, reason, message }: StackEvent): void {
    if (level === 'error') this.reportFailure({ stack, reason, message });
    else this.log(message, { level, stack, reason });
  }

  emit(stack: string, level: StackEvent['level'], reason: EventReason, message: string): void {
    const { deps, revision } = this.#options;
    this.logEvent(publishEvent(deps, { stack, level, reason, message, revision: revision.commit }));
  }

  /**
   * Stores the stack's conditions, and returns when to reconcile it again. Without an evaluation they describe
   * `commit`, which defaults to the newest one. With `heal`, the result is that of the applied revision's heal.
   */
  updateStatus(
    name: string,
    evaluated: EvaluatedStack | null,
    outcome: Outcome,
    commit?: string,
    heal?: Outcome,
  ): ReconcileResult {
    const { deps, revision, queue } = this.#options;
    const { requeue, event } = updateStackStatus(deps, name, {
      evaluated,
      newest: commit ?? revision.commit,
      verified: revision.verified,
      outcome,
      heal,
      failures: queue.failures(name),
    });
    if (event) this.logEvent(event);
    if (requeue === 'backoff') return { kind: 'backoff' };
    if (typeof requeue === 'object') return { kind: 'after', ms: requeue.afterMs };
    return { kind: 'done' };
  }
}
