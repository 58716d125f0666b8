// Runs individual hook actions with timeouts and retries, and journals each one. The state machine sets the order.
import { getErrorMessage } from '../core/fault.ts';
import { type ActionOf, findContainerJob, getDefinition, type HookAction } from '../core/hook/action.ts';
import { type ActionRecord, type ActionResult, actionKey, jobContainerName } from '../core/hook/run-state.ts';
import { formatMs, StillRunningError, withDeadline } from './deadline.ts';
import { computeRetryDelayMs, retryDuringOutage } from './engine-outage.ts';
import { mayStillBeRunning, readLeftover, recordLeftover, stopLeftover, waitForLeftover } from './leftovers.ts';
import { withLiveLog } from './live-log.ts';
import { ActionLog } from './log.ts';
import { type ActionContext, type ActionOutcome, cancelled, failed, halted, skipped } from './outcome.ts';
import { scaleService } from './replica-counts.ts';
import { resolveRef } from './resolve-ref.ts';
import { runAction } from './run-action.ts';
import { type HookSession, INTERRUPTED } from './session.ts';

type InterruptedStatus = 'repeatable' | 'consumed' | 'maybe-running';
const RESUMING = '(resuming after a controller crash)';

export class ActionRunner {
  readonly #session: HookSession;
  /**
   * The attempt that a controller crash interrupted. A `repeatable` one starts again, a `consumed` one counts as a
   * failed attempt, and a `maybe-running` one could not be stopped.
   */
  #interrupted: {
    readonly id: string;
    readonly attempt: number;
    readonly status: InterruptedStatus;
    readonly message: string;
  } | null = null;

  readonly #waitsEnded = new AbortController();
  readonly #workEnded = new AbortController();
  readonly #supersede: (reason: string) => void;

  /** `supersede` is called when `endWaits` or `interrupt` has cut an action short, before its result is stored. */
  constructor(session: HookSession, supersede: (reason: string) => void) {
    this.#session = session;
    this.#supersede = supersede;
  }

  endWaits(reason: string): void {
    this.#waitsEnded.abort(new Error(reason));
  }

  interrupt(reason: string): void {
    this.endWaits(reason);
    this.#workEnded.abort(new Error(reason));
  }

  /** Returns the outcome of an action that a cancellation or `ended` has cut short. */
  #cancel(ended: AbortSignal, message?: string): ActionOutcome {
    if (this.#session.signal.aborted) return cancelled(message);
    const reason = getErrorMessage(ended.reason);
    this.#supersede(reason);
    return cancelled(message ?? reason);
  }

  /** Runs an action with its retries. A finished action returns its stored result and never runs again. */
  async perform(id: string): Promise<ActionOutcome> {
    const action = this.#session.actions.get(id);
    if (!action) throw new Error(`hook action ${id} not found`);
    const stored = this.#session.state.records.find((record) => record.id === id);
    if (stored) {
      await this.#applyDeletePolicy(action, stored);
      return stored;
    }
    if (this.#session.signal.aborted) return cancelled();
    return withLiveLog(this.#session, action, (log) => this.#runWithRetries(action, log));
  }

  async #runWithRetries(action: HookAction, log: ActionLog): Promise<ActionOutcome> {
    const { id } = action;
    const startedAtMs = this.#session.deps.clock.nowMs();
    const onceMarker =
      action.once === 'revision'
        ? this.#session.deps.journal.ranOnce(actionKey(this.#session.state.run, action))
        : null;
    if (onceMarker?.digest === this.#session.state.run.digest) {
      const message = 'already ran for this desired state';
      const outcome: ActionOutcome = { ...halted(message), result: onceMarker.halted ? 'halted' : 'skipped' };
      return this.#finish(action, outcome, log, { attempt: 0, startedAtMs, outputs: onceMarker.outputs });
    }
    const interrupted = this.#interrupted?.id === id ? this.#interrupted : null;
    let attempt = interrupted?.attempt ?? 1;
    // The hook was asked to stop before the crash. Start nothing, as the state machine exits at its next transition.
    if (this.#session.state.stop !== '')
      return interrupted
        ? this.#finish(action, cancelled(interrupted.message), log, { attempt, startedAtMs })
        : skipped();
    if (interrupted) log.note(RESUMING);
    if (interrupted && interrupted.status !== 'repeatable') {
      log.note(interrupted.message);
      log.markStarted();
      // Never retry while the previous attempt may still be running.
      if (interrupted.status === 'maybe-running' || attempt > action.retries)
        return this.#finish(action, failed(interrupted.message), log, { attempt, startedAtMs });
      attempt++;
    }
    const ended =
      (this.#session.deps.beforeAction && (await this.#prepare(action))) ||
      (action.kind === 'job' && this.#session.state.services && (await this.#startDependencies(action, log)));
    if (ended) return this.#finish(action, ended, log, { attempt: 0, startedAtMs });
    for (;;) {
      const deadlineMs = this.#session.clock.nowMs() + action.timeoutMs;
      this.#session.update({ current: { id, attempt, startedAtMs, deadlineMs } });
      this.#session.save();
      this.#session.note(`${this.#label(action)}${attempt > 1 ? ` (attempt ${attempt})` : ''}`);
      const outcome = await this.#runAttempt(action, attempt, log);
      const isLastAttempt =
        outcome.result !== 'failed' ||
        attempt > action.retries ||
        this.#session.signal.aborted ||
        this.#session.state.stop !== '' ||
        // Never retry while the previous attempt may still be running.
        mayStillBeRunning(this.#session, action);
      if (isLastAttempt) return this.#finish(action, outcome, log, { attempt, startedAtMs });
      log.note(`(attempt ${attempt} failed: ${outcome.message})`);
      const signal = AbortSignal.any([this.#session.signal, this.#waitsEnded.signal]);
      const isCancelled = await this.#session.deps.clock.sleep(computeRetryDelayMs(attempt), signal).then(
        () => false,
        () => true,
      );
      if (isCancelled)
        return this.#finish(action, this.#cancel(this.#waitsEnded.signal), log, { attempt, startedAtMs });
      log.resetSignals();
      attempt++;
    }
  }

  /** Returns an outcome if the action must not run. */
  async #prepare(action: HookAction): Promise<ActionOutcome | null> {
    const { deps, signal } = this.#session;
    try {
      await deps.beforeAction?.(action, signal);
      return null;
    } catch (error) {
      return signal.aborted ? cancelled() : failed(deps.redact(getErrorMessage(error)));
    }
  }

  /**
   * Starts the services that a job depends on, which uses neither the job's timeout nor one of its attempts. Returns an
   * outcome if the job must not run any more.
   */
  async #startDependencies(action: ActionOf<'job'>, log: ActionLog): Promise<ActionOutcome | null> {
    const { state, signal, deps } = this.#session;
    if (!state.services || !deps.startDependencies) return null;
    const superseded = this.#waitsEnded.signal;
    const note = (line: string): void => {
      this.#session.note(line);
      log.note(`(${line})`);
    };
    try {
      const started = await deps.startDependencies({ action, state, signal, superseded, note });
      this.#session.update({ services: { ...state.services, started: [...state.services.started, ...started] } });
    } catch (error) {
      if (!signal.aborted && !superseded.aborted)
        note(`cannot start the dependencies of ${action.name}: ${getErrorMessage(error)}`);
    }
    return signal.aborted || superseded.aborted ? this.#cancel(superseded) : null;
  }

  #label(action: HookAction): string {
    return `${this.#session.state.run.phase} hook ${action.id}: ${action.name}`;
  }

  /**
   * Lets the interrupted action end within its timeout, and stores its result if that can be read. Call it before
   * changing anything else. If `signal` aborts, it throws and leaves the action running for the next process.
   */
  async settleInterrupted(signal: AbortSignal, isDisposable: boolean): Promise<void> {
    const session = this.#session;
    const { current, ending, run } = session.state;
    const action = current && session.actions.get(current.id);
    if (!current || !action) return;
    if (isDisposable || ending !== null) return void (await this.#stopInterrupted(action, current.attempt));
    const { attempt, deadlineMs = session.clock.nowMs() + action.timeoutMs } = current;
    session.update({ current: { ...current, deadlineMs } });
    session.save();
    const name = jobContainerName(run, action, attempt);
    let wasRunning = false;
    const end = await waitForLeftover(session.deps, { action, name, deadlineMs }, signal, (isCertain) => {
      if (isCertain && !wasRunning) session.note(`${this.#label(action)}: waiting for it to end or time out`);
      wasRunning ||= isCertain;
      return !this.#workEnded.signal.aborted;
    });
    const status = await this.#stopInterrupted(action, attempt);
    if (status === 'maybe-running' || !findContainerJob(action)) return;
    const log = new ActionLog(session.deps.redact);
    log.note(RESUMING);
    if (wasRunning || status === 'consumed') log.markStarted();
    let outcome = await readLeftover(session, action, name, log);
    if (status === 'consumed')
      outcome =
        end === 'given-up'
          ? this.#cancel(this.#workEnded.signal)
          : failed(`timed out after ${formatMs(action.timeoutMs)}`);
    if (wasRunning) outcome ??= failed('its container was removed while the job was running');
    if (!outcome) return;
    if (outcome.result === 'failed' && attempt <= action.retries)
      this.#interrupted = { id: action.id, attempt, status: 'consumed', message: outcome.message };
    else await this.#finish(action, outcome, log, current);
  }

  async #stopInterrupted(action: HookAction, attempt: number): Promise<InterruptedStatus> {
    const { clock } = this.#session.deps;
    const { killMs } = this.#session.limits;
    const interrupted = { id: action.id, attempt };
    try {
      const isConsumed = await withDeadline({
        clock,
        ms: killMs,
        graceMs: killMs,
        work: (signal) =>
          retryDuringOutage(this.#session, signal, () => stopLeftover(this.#session, action, attempt, signal)),
      });
      this.#interrupted = { ...interrupted, status: isConsumed ? 'consumed' : 'repeatable', message: INTERRUPTED };
      // An earlier process may have failed to stop this attempt.
      this.#session.update({
        leftovers: this.#session.state.leftovers.filter(({ actionId }) => actionId !== action.id),
      });
    } catch (error) {
      const message = `${INTERRUPTED} and could not be stopped: ${this.#session.deps.redact(getErrorMessage(error))}`;
      this.#interrupted = { ...interrupted, status: 'maybe-running', message };
      recordLeftover(this.#session, action, attempt);
    }
    return this.#interrupted.status;
  }

  async #runAttempt(action: HookAction, attempt: number, log: ActionLog): Promise<ActionOutcome> {
    const { ports, clock } = this.#session.deps;
    const ended = (getDefinition(action).isWait ? this.#waitsEnded : this.#workEnded).signal;
    const cancellation = AbortSignal.any([this.#session.signal, ended]);
    try {
      return await withDeadline({
        clock,
        ms: action.timeoutMs,
        // Each stage of stopping a job has its own deadline. This longer one is a backstop for code that ignores them.
        graceMs: 3 * this.#session.limits.killMs,
        signal: cancellation,
        work: async (signal) => {
          const ctx: ActionContext = {
            run: this.#session.state.run,
            action,
            attempt,
            ports,
            clock,
            outages: this.#session.outages,
            signal,
            log,
            killMs: this.#session.limits.killMs,
            resolve: (text, service) => resolveRef(this.#session, text, service),
            scale: (service, target, scaleSignal) => scaleService(this.#session, service, target, scaleSignal),
          };
          return runAction(ctx, action);
        },
      });
    } catch (error) {
      if (error instanceof StillRunningError) recordLeftover(this.#session, action, attempt);
      const message = this.#session.deps.redact(getErrorMessage(error));
      return cancellation.aborted ? this.#cancel(ended, message) : failed(message);
    }
  }

  /**
   * Stores the result before cleaning up, so that a crash in between leaves a container but never repeats the action.
   */
  async #finish(
    action: HookAction,
    outcome: ActionOutcome,
    log: ActionLog,
    details: {
      readonly attempt: number;
      readonly startedAtMs: number;
      readonly outputs?: Readonly<Record<string, string>>;
    },
  ): Promise<ActionOutcome> {
    const { journal, clock } = this.#session.deps;
    const { run } = this.#session.state;
    const outputs = isSuccessful(outcome.result) ? (details.outputs ?? log.outputs) : {};
    const record: ActionRecord = {
      id: action.id,
      name: action.name,
      kind: action.kind,
      result: outcome.result,
      branch: outcome.branch,
      message: outcome.message,
      exitCode: outcome.exitCode,
      ...(outcome.result === 'failed' && outcome.exitCode === null && log.hasStarted && { wasCutShort: true }),
      tries: details.attempt,
      startedAtMs: details.startedAtMs,
      endedAtMs: clock.nowMs(),
      tail: log.tail(),
    };
    journal.saveLog(run, { id: action.id, name: action.name, text: log.text() });
    // Store the `once` marker before the result, so that a crash between the two writes cannot repeat the action.
    if (action.once === 'revision' && isSuccessful(outcome.result) && details.attempt > 0)
      journal.saveRanOnce(actionKey(run, action), {
        digest: run.digest,
        halted: outcome.result === 'halted',
        outputs,
      });
    this.#interrupted = null;
    this.#session.update({
      records: [...this.#session.state.records, record],
      outputs: { ...this.#session.state.outputs, ...outputs },
      current: null,
    });
    this.#session.save();
    if (outcome.result !== 'done' || outcome.message !== '')
      this.#session.note(`${this.#label(action)}: ${outcome.result}${outcome.message && ` (${outcome.message})`}`);
    await this.#applyDeletePolicy(action, record);
    this.#session.deps.afterAction?.();
    // Even with `on_failure: continue`, the next action must not start while this one may still be running.
    if (outcome.result === 'failed' && mayStillBeRunning(this.#session, action))
      throw new StillRunningError(`${action.name}: ${outcome.message}`);
    return outcome;
  }

  /** Applies a finished job's `delete_policy` to its container. A cancelled job counts as failed. */
  async #applyDeletePolicy(
    action: HookAction,
    { result, tries }: Pick<ActionRecord, 'result' | 'tries'>,
  ): Promise<void> {
    const job = findContainerJob(action);
    if (!job || tries === 0) return;
    const { success, failure } = job.deleteAfter;
    const { clock, ports } = this.#session.deps;
    const isKept = !ports.removesEveryJob && !(isSuccessful(result) ? success : failure);
    if (isKept || mayStillBeRunning(this.#session, action)) return;
    const { killMs } = this.#session.limits;
    const name = jobContainerName(this.#session.state.run, action, tries);
    await withDeadline({
      clock,
      ms: killMs,
      graceMs: killMs,
      work: (signal) => ports.removeJob(name, signal),
    }).catch((error: unknown) => this.#session.note(`cannot remove job container ${name}: ${getErrorMessage(error)}`));
  }
}

const isSuccessful = (result: ActionResult): boolean =>
  result === 'done' || result === 'halted' || result === 'skipped';
