import { asFault } from '../core/fault.ts';
import type { StackEvent } from '../core/status/event.ts';
import type { Outcome } from '../core/status/outcome.ts';
import type { Dependencies } from '../operations/dependencies.ts';
import type { EvaluatedStack } from '../operations/reconcile/evaluated-stack.ts';
import { updateStackStatus } from '../operations/reconcile/update-status.ts';
import type { ActiveRevision } from './active-revision.ts';
import type { Queue, ReconcileResult } from './queue.ts';

export interface ReporterOptions {
  readonly deps: Dependencies;
  readonly revision: ActiveRevision;
  readonly queue: Queue;
  readonly stop: AbortSignal;
  readonly log: (line: string) => void;
}

export class Reporter {
  readonly #options: ReporterOptions;

  constructor(options: ReporterOptions) {
    this.#options = options;
  }

  log(line: string): void {
    this.#options.log(line);
  }

  logError(subject: string, message: string): void {
    this.log(`error ${subject}: ${this.#options.deps.redact(message)}`);
  }

  /** Logs an internal error, such as a full disk. The next poll or scheduled resync retries the work. */
  logInternalError(activity: string, error: unknown): void {
    if (this.#options.stop.aborted) return;
    this.logError(`${activity} failed`, `${asFault(error, 'FILES_FAILED').message}; will retry`);
  }

  logEvent({ stack, level, reason, message }: StackEvent): void {
    this.log(`${level === 'info' ? '' : `${level} `}${stack}: ${reason}${message ? `: ${message}` : ''}`);
  }

  emit(stack: string, level: StackEvent['level'], reason: string, message: string): void {
    const { deps, revision } = this.#options;
    this.logEvent(
      deps.store.appendEvent({ atMs: deps.clock.nowMs(), stack, level, reason, message, revision: revision.commit }),
    );
  }

  /** Stores the stack's conditions, and returns when to reconcile it again. */
  updateStatus(name: string, evaluated: EvaluatedStack | null, outcome: Outcome): ReconcileResult {
    const { deps, revision, queue } = this.#options;
    const { requeue, event } = updateStackStatus(deps, name, {
      evaluated,
      newest: revision.commit,
      verified: revision.verified,
      outcome,
      failures: queue.failures(name),
    });
    if (event) this.logEvent(event);
    if (requeue === 'backoff') return { kind: 'backoff' };
    if (typeof requeue === 'object') return { kind: 'after', ms: requeue.afterMs };
    return { kind: 'done' };
  }
}
