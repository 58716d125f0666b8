// Executes and journals the individual actions of one hook run. The state machine decides their order.

import { Fault } from '../core/fault.ts';
import { flattened, type HookAction, type ScaleTarget } from '../core/hook/action.ts';
import type { HookOutcome } from '../core/hook/chart.ts';
import {
  type ActionRecord,
  type ActionResult,
  actionKey,
  type Captured,
  type ChangedCount,
  describeChanged,
  type HookState,
  jobContainerName,
  runKey,
} from '../core/hook/run-state.ts';
import type { Clock } from '../ports/clock.ts';
import type { HookJournal, HookPorts } from '../ports/hooks.ts';
import type { RefContext, Refs } from '../refs/registry.ts';
import { NotEnded, withDeadline } from './deadline.ts';
import { Outages, outlast, pauseMs } from './engine-outage.ts';
import { ActionLog } from './log.ts';
import { type ActionContext, cancelled, failed, halted, type Outcome, skipped } from './outcome.ts';
import { leftoverOf, runAction } from './registry.ts';

export interface HookLimits {
  /** The time limit for restoring the replica count of one service, including retries. */
  readonly restoreMs: number;
  /** The time limit for stopping work that has timed out. */
  readonly killMs: number;
}

const DEFAULT_LIMITS: HookLimits = { restoreMs: 5 * 60_000, killMs: 60_000 };
const MAX_REPLICAS = 10_000;
const PREVIOUS = 'ref+hook://previous';
const INTERRUPTED = 'interrupted by a controller crash';

export interface HookDeps {
  /** The ports, bound to the run's stack. */
  readonly ports: HookPorts;
  readonly journal: HookJournal;
  readonly clock: Clock;
  readonly refs: Refs;
  /** Masks secret values in all text that is stored or logged. */
  readonly redact: (text: string) => string;
  /** Reports one line of progress. */
  readonly note?: (line: string) => void;
  /** Called after an action's result is stored, so that the caller can stop the sequence before the next action. */
  readonly afterAction?: () => void;
  readonly limits?: Partial<HookLimits>;
}

export class Session {
  readonly deps: HookDeps;
  readonly limits: HookLimits;
  readonly clock: Clock;
  readonly outages = new Outages((line) => this.note(line));
  readonly key: string;
  readonly #actions: ReadonlyMap<string, HookAction>;
  readonly #signal: AbortSignal;
  #state: HookState;
  /** Reads the machine's snapshot. It is null until the machine starts. */
  #readSnapshot: (() => unknown) | null = null;
  /** The attempt that a crash interrupted. It can be repeated, counts as a failed attempt, or may still be running. */
  #interrupted: {
    readonly id: string;
    readonly attempt: number;
    readonly status: 'repeatable' | 'consumed' | 'maybe-running';
    readonly message: string;
  } | null = null;
  /** False after a crash, until the replica counts that the sequence had set are applied again. */
  #isReapplied = true;
  /** The error that aborted the sequence, if no action record explains the failure. */
  #fatalError: string | null = null;

  constructor(deps: HookDeps, state: HookState, signal: AbortSignal) {
    this.deps = deps;
    this.clock = deps.clock;
    this.limits = { ...DEFAULT_LIMITS, ...deps.limits };
    this.key = runKey(state.run);
    this.#actions = new Map(flattened(state.actions).map((action) => [action.id, action]));
    this.#signal = signal;
    this.#state = state;
  }

  get state(): HookState {
    return this.#state;
  }

  watch(readSnapshot: () => unknown): void {
    this.#readSnapshot = readSnapshot;
  }

  update(patch: Partial<HookState>): void {
    this.#state = { ...this.#state, ...patch };
  }

  /** Stores the state durably. If this throws, the caller must not start new work. */
  save(): void {
    if (this.#readSnapshot) this.update({ snapshot: this.#readSnapshot() });
    this.deps.journal.save(this.key, this.#state);
  }

  /** Logs a write failure instead of throwing, for cleanup that must continue regardless. */
  trySave(): void {
    try {
      this.save();
    } catch (error) {
      this.note(`cannot write the hook journal: ${messageOf(error)}`);
    }
  }

  note(line: string): void {
    this.deps.note?.(this.deps.redact(line));
  }

  break(error: unknown): void {
    this.#fatalError ??= this.deps.redact(messageOf(error));
  }

  end(outcome: HookOutcome, message = this.#describeOutcome(outcome)): HookState {
    this.update({ ended: { outcome, message, atMs: this.deps.clock.nowMs() } });
    this.save();
    return this.#state;
  }

  // --- Running an action ---

  /** Runs an action with its retries. A finished action returns its stored result and never runs again. */
  async perform(id: string): Promise<Outcome> {
    const action = this.#actions.get(id);
    if (!action) throw new Error(`hook action ${id} not found`);
    const stored = this.#state.records.find((record) => record.id === id);
    if (stored) {
      await this.#applyDeletePolicy(action, stored);
      return stored;
    }
    if (this.#signal.aborted) return cancelled();
    const startedAtMs = this.deps.clock.nowMs();
    const log = new ActionLog(this.deps.redact);
    const onceMarker =
      action.once === 'revision' ? this.deps.journal.ranOnce(actionKey(this.#state.run, action)) : null;
    if (onceMarker?.digest === this.#state.run.digest) {
      const message = 'already ran for this desired state';
      const outcome: Outcome = { ...halted(message), result: onceMarker.halted ? 'halted' : 'skipped' };
      return this.#finish(action, outcome, log, { attempt: 0, startedAtMs, outputs: onceMarker.outputs });
    }
    const interrupted = this.#interrupted?.id === id ? this.#interrupted : null;
    let attempt = interrupted?.attempt ?? 1;
    // A stop was requested before the crash. Start nothing; the machine exits at its next transition.
    if (this.#state.stop !== '')
      return interrupted
        ? this.#finish(action, cancelled(interrupted.message), log, { attempt, startedAtMs })
        : skipped();
    if (interrupted) log.note('(resuming after a controller crash)');
    if (interrupted && interrupted.status !== 'repeatable') {
      log.note(interrupted.message);
      // Never retry while the previous attempt may still be running.
      if (interrupted.status === 'maybe-running' || attempt > action.retries)
        return this.#finish(action, failed(interrupted.message), log, { attempt, startedAtMs });
      attempt++;
    }
    for (;;) {
      this.update({ current: { id, attempt, startedAtMs } });
      this.save();
      this.note(`${action.id} ${action.name}${attempt > 1 ? ` (attempt ${attempt})` : ''}`);
      const outcome = await this.#runAttempt(action, attempt, log);
      const isLastAttempt =
        outcome.result !== 'failed' ||
        attempt > action.retries ||
        this.#signal.aborted ||
        this.#state.stop !== '' ||
        // Never retry while the previous attempt may still be running.
        this.#mayStillBeRunning(action);
      if (isLastAttempt) return this.#finish(action, outcome, log, { attempt, startedAtMs });
      log.note(`(attempt ${attempt} failed: ${outcome.message})`);
      const isCancelled = await this.deps.clock.sleep(pauseMs(attempt), this.#signal).then(
        () => false,
        () => true,
      );
      if (isCancelled) return this.#finish(action, cancelled(), log, { attempt, startedAtMs });
      log.forgetSignals();
      attempt++;
    }
  }

  async #runAttempt(action: HookAction, attempt: number, log: ActionLog): Promise<Outcome> {
    const { ports, clock } = this.deps;
    try {
      return await withDeadline({
        clock,
        ms: action.timeoutMs,
        // Each stage of stopping a job has its own deadline. This longer one is a backstop for code that ignores them.
        graceMs: 3 * this.limits.killMs,
        signal: this.#signal,
        work: async (signal) => {
          await this.#reapplyCounts(action, signal);
          const ctx: ActionContext = {
            run: this.#state.run,
            action,
            attempt,
            ports,
            clock,
            outages: this.outages,
            signal,
            log,
            killMs: this.limits.killMs,
            resolve: (text, service) => this.#resolve(text, service),
            scale: (service, target, scaleSignal) => this.#scale(service, target, scaleSignal),
          };
          return runAction(ctx, action);
        },
      });
    } catch (error) {
      if (error instanceof NotEnded) this.#recordLeftover(action, attempt);
      const message = this.deps.redact(messageOf(error));
      return this.#signal.aborted ? cancelled(message) : failed(message);
    }
  }

  /**
   * Stores the result before cleaning up, so that a crash in between leaves a container but never repeats the action.
   */
  async #finish(
    action: HookAction,
    outcome: Outcome,
    log: ActionLog,
    details: {
      readonly attempt: number;
      readonly startedAtMs: number;
      readonly outputs?: Readonly<Record<string, string>>;
    },
  ): Promise<Outcome> {
    const { journal, clock } = this.deps;
    const { run } = this.#state;
    const outputs = isSuccessful(outcome.result) ? (details.outputs ?? log.outputs) : {};
    const record: ActionRecord = {
      id: action.id,
      name: action.name,
      kind: action.kind,
      result: outcome.result,
      branch: outcome.branch,
      message: outcome.message,
      exitCode: outcome.exitCode,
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
    this.update({
      records: [...this.#state.records, record],
      outputs: { ...this.#state.outputs, ...outputs },
      current: null,
    });
    this.save();
    this.note(`${action.id} ${action.name}: ${outcome.result}${outcome.message === '' ? '' : ` (${outcome.message})`}`);
    await this.#applyDeletePolicy(action, record);
    this.deps.afterAction?.();
    // Even with `on_failure: continue`, the next action must not start while this one may still be running.
    if (outcome.result === 'failed' && this.#mayStillBeRunning(action))
      throw new NotEnded(`${action.name}: ${outcome.message}`);
    return outcome;
  }

  /** Applies a finished job's `delete_policy` to its container. A cancelled job counts as failed. */
  async #applyDeletePolicy(
    action: HookAction,
    { result, tries }: Pick<ActionRecord, 'result' | 'tries'>,
  ): Promise<void> {
    if (action.kind !== 'job' || action.job.context !== 'container' || tries === 0) return;
    const { success, failure } = action.job.deleteAfter;
    if (!(isSuccessful(result) ? success : failure) || this.#mayStillBeRunning(action)) return;
    const { clock, ports } = this.deps;
    const { killMs } = this.limits;
    const name = jobContainerName(this.#state.run, action, tries);
    await withDeadline({
      clock,
      ms: killMs,
      graceMs: killMs,
      signal: new AbortController().signal,
      work: (signal) => ports.removeJob(name, signal),
    }).catch((error: unknown) => this.note(`cannot remove job container ${name}: ${messageOf(error)}`));
  }

  #mayStillBeRunning(action: HookAction): boolean {
    return this.#state.leftovers.some((leftover) => leftover.actionId === action.id);
  }

  // --- Replica counts ---

  #resolve(text: string, service: string | null): Promise<string> {
    const context: RefContext = {
      stack: this.#state.run.stack,
      service,
      hook: {
        previous: (name) => getOwn(this.#state.captured, name)?.count ?? null,
        output: (name) => getOwn(this.#state.outputs, name) ?? null,
      },
    };
    return this.deps.refs.resolve(text, context);
  }

  async #scale(service: string, target: ScaleTarget, signal: AbortSignal): Promise<void> {
    const { ports } = this.deps;
    const found = await outlast(this, signal, () => ports.replicas(service, signal));
    if (!getOwn(this.#state.captured, service)) {
      this.capture(service, { count: found, aim: found, ours: [found, found], isReleased: false });
      this.save();
    }
    const text = await this.#resolve(String(target), service);
    const count = /^[0-9]{1,6}$/.test(text) ? Number(text) : Number.NaN;
    if (!(count <= MAX_REPLICAS)) {
      const reason = text === '' ? `${target} has no value` : `${JSON.stringify(text)} is not a valid replica count`;
      throw new Fault('HOOK_FAILED', `cannot scale ${service}: ${reason}`, { data: { service } });
    }
    // A one-shot service may be restarted if this sequence stopped it.
    const wasAlreadyStopped = found === 0 && this.#getCaptured(service).count === 0;
    if (count > 0 && wasAlreadyStopped && (await outlast(this, signal, () => ports.hasFinished(service, signal))))
      throw new Fault(
        'HOOK_FAILED',
        `cannot scale ${service} to ${count}: it is a completed one-shot service and would run again`,
        {
          data: { service },
        },
      );
    await this.#setCount(service, count, found, target === PREVIOUS, signal);
  }

  /** `isRevert` means that the target is `ref+hook://previous`, which never overwrites an external change. */
  async #setCount(
    service: string,
    count: number,
    found: number,
    isRevert: boolean,
    signal: AbortSignal,
  ): Promise<void> {
    const { ports } = this.deps;
    const before = this.#getCaptured(service);
    if (isRevert && before.isReleased) return;
    // An external change that was kept earlier is reported again if the sequence now overwrites it.
    const isExternalChange = before.isReleased ? found !== count : !isWithin(found, before.ours);
    if (isExternalChange) this.report(service, found, !isRevert && found !== count);
    if (isExternalChange && isRevert && found !== count) {
      this.capture(service, { ...before, isReleased: true });
      return;
    }
    const kept =
      before.kept ?? (count > found ? await outlast(this, signal, () => ports.numbers(service, signal)) : null);
    this.capture(service, {
      ...before,
      ...(kept === null ? {} : { kept }),
      isReleased: false,
      ours: [Math.min(found, count), Math.max(found, count)],
    });
    this.save();
    await outlast(this, signal, () => ports.scale(service, count, signal));
    this.capture(service, { ...this.#getCaptured(service), aim: count, ours: [count, count] });
  }

  /**
   * Crash recovery restores the original counts, so the sequence's own counts are applied again before it continues.
   */
  async #reapplyCounts(action: HookAction, signal: AbortSignal): Promise<void> {
    if (this.#isReapplied || action.kind === 'halt' || action.kind === 'sleep' || action.kind === 'if') return;
    const { ports } = this.deps;
    for (const [service, { aim, ours, isReleased }] of Object.entries(this.#state.captured)) {
      if (isReleased || (ours[0] === aim && ours[1] === aim)) continue;
      if (action.kind === 'scale' && Object.hasOwn(action.targets, service)) continue;
      const found = await outlast(this, signal, () => ports.replicas(service, signal));
      this.note(`scaling ${service} back to ${aim}, as it was before the interruption`);
      await this.#setCount(service, aim, found, false, signal);
    }
    this.#isReapplied = true;
  }

  #getCaptured(service: string): Captured {
    const captured = getOwn(this.#state.captured, service);
    if (!captured) throw new Error(`the original replica count of ${service} was not recorded`);
    return captured;
  }

  capture(service: string, captured: Captured): void {
    this.update({ captured: { ...this.#state.captured, [service]: captured } });
  }

  /** Records and logs an external change to a replica count, whether or not the run overwrites it. */
  report(service: string, found: number, isOverwritten: boolean): void {
    const { count, ours } = this.#getCaptured(service);
    const changed: ChangedCount = { service, captured: count, expected: ours[1], found, isOverwritten };
    this.update({ changed: [...this.#state.changed, changed] });
    this.note(describeChanged(changed));
  }

  // --- Crash recovery ---

  /** Stops any work that the interrupted action left running. Call it before changing anything else. */
  async endInterrupted(): Promise<void> {
    this.#isReapplied = false;
    const { current } = this.#state;
    const action = current ? this.#actions.get(current.id) : undefined;
    if (!current || !action) return;
    const { clock } = this.deps;
    const { killMs } = this.limits;
    const interrupted = { id: current.id, attempt: current.attempt };
    try {
      const isConsumed = await withDeadline({
        clock,
        ms: killMs,
        graceMs: killMs,
        signal: new AbortController().signal,
        work: (signal) => outlast(this, signal, () => this.#stopLeftover(action, current.attempt, signal)),
      });
      this.#interrupted = { ...interrupted, status: isConsumed ? 'consumed' : 'repeatable', message: INTERRUPTED };
    } catch (error) {
      const message = `${INTERRUPTED} and could not be stopped: ${this.deps.redact(messageOf(error))}`;
      this.#interrupted = { ...interrupted, status: 'maybe-running', message };
      this.#recordLeftover(action, current.attempt);
    }
  }

  #recordLeftover(action: HookAction, attempt: number): void {
    this.update({ leftovers: [...this.#state.leftovers, { actionId: action.id, attempt }] });
  }

  /** Tries again to stop work that did not stop earlier. Returns false if any may still be running. Never throws. */
  async endLeftovers(): Promise<boolean> {
    const { clock } = this.deps;
    for (const leftover of this.#state.leftovers) {
      const action = this.#actions.get(leftover.actionId);
      if (!action) continue;
      try {
        await withDeadline({
          clock,
          ms: this.limits.restoreMs,
          graceMs: this.limits.killMs,
          signal: new AbortController().signal,
          work: async (signal) => {
            for (let tries = 0; ; tries++)
              try {
                return await this.#stopLeftover(action, leftover.attempt, signal);
              } catch (error) {
                await clock.sleep(pauseMs(tries), signal).catch(() => {
                  throw error;
                });
              }
          },
        });
        this.update({ leftovers: this.#state.leftovers.filter((other) => other !== leftover) });
        this.trySave();
      } catch (error) {
        this.note(`${action.id} ${action.name} could not be stopped and may still be running: ${messageOf(error)}`);
      }
    }
    return this.#state.leftovers.length === 0;
  }

  /** Returns true if the attempt counts against `retries`, or false if it can safely be repeated or resumed. */
  async #stopLeftover(action: HookAction, attempt: number, signal: AbortSignal): Promise<boolean> {
    const { ports } = this.deps;
    const name = jobContainerName(this.#state.run, action, attempt);
    switch (leftoverOf(action)) {
      case 'nothing':
        return false;
      case 'unknown':
        return true;
      case 'exec': {
        const command = action.kind === 'job' ? action.job : action;
        if (!('service' in command) || command.service === null)
          throw new Error(`hook action ${action.id} has no service`);
        await ports.endExec({ service: command.service, mark: name }, signal);
        return true;
      }
      case 'container': {
        const { kind } = await ports.findJob(name, signal);
        if (kind !== 'running') return false;
        await ports.killJob(name, signal);
        return true;
      }
    }
  }

  #describeOutcome(outcome: HookOutcome): string {
    if (outcome === 'restoreFailed')
      return [
        ...this.#state.unrestored.map(
          (failure) =>
            `cannot scale ${failure.service} back to ${failure.captured} (current count: ${failure.found ?? 'unknown'}): ${failure.message}`,
        ),
        ...this.#state.leftovers.map(
          ({ actionId }) =>
            `${this.#actions.get(actionId)?.name ?? actionId} could not be stopped and may still be running`,
        ),
      ].join('; ');
    if (outcome === 'succeeded')
      return this.#state.records
        .filter((record) => record.result === 'failed')
        .map((record) => `${record.name} failed and was ignored: ${record.message}`)
        .join('; ');
    if (outcome === this.#state.stop && this.#state.stopWhy !== undefined) return this.#state.stopWhy;
    // Prefer this error to the last record, which may be a failure that `on_failure: continue` ignored.
    if (outcome === 'failed' && this.#fatalError !== null) return this.#fatalError;
    const last = this.#state.records.at(-1);
    if (last?.result === outcome) return last.message === '' ? last.name : `${last.name}: ${last.message}`;
    return this.#state.resumes > 0 ? INTERRUPTED : '';
  }
}

/** Ignores inherited properties, because users can choose names such as `constructor`. */
function getOwn<T>(record: Readonly<Record<string, T>>, name: string): T | undefined {
  return Object.hasOwn(record, name) ? record[name] : undefined;
}

const isSuccessful = (result: ActionResult): boolean =>
  result === 'done' || result === 'halted' || result === 'skipped';

export function isWithin(count: number, [low, high]: readonly [number, number]): boolean {
  return count >= low && count <= high;
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
