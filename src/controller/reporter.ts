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
import type { Queue, ReconcileResult } from './queue.ts';

export interface ReporterOptions {
  readonly deps: Dependencies;
  readonly revision: ActiveRevision;
  readonly queue: Queue;
  readonly stop: AbortSignal;
  readonly log: Log;
}

export class Reporter {
  readonly #options: ReporterOptions;

  constructor(options: ReporterOptions) {
    this.#options = options;
  }

  log(message: string, fields: Partial<Omit<LogEntry, 'message'>> = {}): void {
    this.#options.log({ level: 'info', ...fields, message: this.#options.deps.redact(message) });
  }

  logError(stack: string, message: string): void {
    this.log(message, { level: 'error', stack });
  }

  /** Logs that the stack could not be brought back to its deployed state. */
  logFailedRepair(stack: string, message: string): void {
    this.log(message, { level: 'error', stack, isRepairable: true });
  }

  /** Logs an internal error, such as a full disk. The next poll or scheduled resync retries the work. */
  logInternalError(activity: string, error: unknown): void {
    if (this.#options.stop.aborted) return;
    this.log(`${activity} failed: ${asFault(error, 'FILES_FAILED').message}; will retry`, { level: 'error' });
  }

  logEvent({ stack, level, reason, message }: StackEvent): void {
    this.log(message, { level, stack, reason });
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
