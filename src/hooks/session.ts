// Holds the state of one hook run and writes it to the journal.

import { getErrorMessage } from '../core/fault.ts';
import { type ActionOf, findProgram, flattenActions, type HookAction } from '../core/hook/action.ts';
import type { HookOutcome } from '../core/hook/chart.ts';
import { type HookState, jobContainerName, type LeftoverAttempt, runKey } from '../core/hook/run-state.ts';
import type { Clock } from '../ports/clock.ts';
import type { HookJournal, HookPorts } from '../ports/hooks.ts';
import type { Refs } from '../refs/registry.ts';
import { withDeadline } from './deadline.ts';
import { OutageTracker } from './engine-outage.ts';

export interface HookLimits {
  /** The time limit for restoring the replica count of one service, including retries. */
  readonly restoreMs: number;
  /** The time limit for stopping work that has timed out. */
  readonly killMs: number;
}

const DEFAULT_LIMITS: HookLimits = { restoreMs: 5 * 60_000, killMs: 60_000 };
export const INTERRUPTED = 'interrupted by a controller crash';

export interface DependencyRequest {
  readonly action: ActionOf<'job'>;
  readonly state: HookState;
  readonly signal: AbortSignal;
  /** Aborts when a newer revision arrives. */
  readonly superseded: AbortSignal;
  note(line: string): void;
}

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
  /** Awaited before an action starts. If it throws, the action has failed. */
  readonly beforeAction?: (action: HookAction, signal: AbortSignal) => Promise<void>;
  /** Called after an action's result is stored, so that the caller can stop the sequence before the next action. */
  readonly afterAction?: () => void;
  /** Starts the services that a job in a deploy's pre phase depends on. Returns the services that it tried to start. */
  readonly startDependencies?: (request: DependencyRequest) => Promise<readonly string[]>;
  readonly limits?: Partial<HookLimits>;
}

export class HookSession {
  readonly deps: HookDeps;
  readonly limits: HookLimits;
  readonly clock: Clock;
  readonly outages = new OutageTracker((line) => this.note(line));
  readonly key: string;
  readonly actions: ReadonlyMap<string, HookAction>;
  readonly signal: AbortSignal;
  #state: HookState;
  /** Reads the machine's snapshot. It is null until the machine starts. */
  #readSnapshot: (() => unknown) | null = null;
  /** The error that aborted the sequence, if no action record explains the failure. */
  #fatalError: string | null = null;

  constructor(deps: HookDeps, state: HookState, signal: AbortSignal) {
    this.deps = deps;
    this.clock = deps.clock;
    this.limits = { ...DEFAULT_LIMITS, ...deps.limits };
    this.key = runKey(state.run);
    this.actions = new Map(flattenActions(state.actions).map((action) => [action.id, action]));
    this.signal = signal;
    this.#state = state;
  }

  get state(): HookState {
    return this.#state;
  }

  trackSnapshot(readSnapshot: () => unknown): void {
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
      this.note(`cannot write the hook journal: ${getErrorMessage(error)}`);
    }
  }

  /** Cleanup has a deadline of its own, and goes on when the run is cancelled. */
  cleanUp<T>(work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const { restoreMs: ms, killMs: graceMs } = this.limits;
    return withDeadline({ clock: this.clock, ms, graceMs, work });
  }

  note(line: string): void {
    this.deps.note?.(this.deps.redact(line));
  }

  recordFatalError(error: unknown): void {
    this.#fatalError ??= this.deps.redact(getErrorMessage(error));
  }

  end(outcome: HookOutcome, message = this.#describeOutcome(outcome)): HookState {
    this.update({ ended: { outcome, message, atMs: this.deps.clock.nowMs() } });
    this.save();
    return this.#state;
  }

  #describeLeftover({ actionId, attempt }: LeftoverAttempt): string {
    const action = this.actions.get(actionId);
    const problem = `${action?.name ?? actionId} could not be stopped and may still be running`;
    if (!action) return problem;
    const work = findProgram(action);
    const place =
      work?.context === 'exec'
        ? `stop the containers of service ${work.service}`
        : `remove ${jobContainerName(this.#state.run, action, attempt)}`;
    return `${problem}; other work on the stack waits until it has ended, or until you ${place} with Docker`;
  }

  #describeOutcome(outcome: HookOutcome): string {
    if (outcome === 'restoreFailed')
      return [
        ...this.#state.unrestored.map(
          (failure) =>
            `cannot scale ${failure.service} back to ${failure.captured} (current count: ${failure.found ?? 'unknown'}): ${failure.message}`,
        ),
        ...this.#state.leftovers.map((leftover) => this.#describeLeftover(leftover)),
      ].join('; ');
    if (outcome === 'succeeded')
      return this.#state.records
        .filter((record) => record.result === 'failed')
        .map((record) => `${record.name} failed and was ignored: ${record.message}`)
        .join('; ');
    if (outcome === this.#state.stop && this.#state.stopWhy !== undefined) return this.#state.stopWhy;
    // Prefer the fatal error to the last record, which may be a failure that `on_failure: continue` ignored.
    if (outcome === 'failed' && this.#fatalError !== null) return this.#fatalError;
    const last = this.#state.records.at(-1);
    if (last?.result === outcome) return last.message === '' ? last.name : `${last.name}: ${last.message}`;
    return this.#state.resumes > 0 ? INTERRUPTED : '';
  }
}
