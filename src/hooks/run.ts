// Starts the run of a hook phase, and resumes runs that a crash interrupted.

import type { HookAction } from '../core/hook/action.ts';
import { findUnknownName } from '../core/hook/chart.ts';
import { compileHookChart } from '../core/hook/compile.ts';
import { isPrePhase } from '../core/hook/phase.ts';
import { type HookRun, type HookState, runKey } from '../core/hook/run-state.ts';
import { ActionRunner } from './action-runner.ts';
import { runMachine } from './machine.ts';
import { restoreReplicaCounts } from './restore-replicas.ts';
import { type HookResult, toHookResult } from './result.ts';
import { type HookDeps, HookSession, INTERRUPTED } from './session.ts';

export type { HookDeps, HookLimits } from './session.ts';

export interface HookInput {
  readonly run: HookRun;
  readonly revision: string;
  /** The sequence returned by `planActions`. */
  readonly actions: readonly HookAction[];
  /** The outputs of the earlier run that this one continues. */
  readonly outputs?: HookState['outputs'] | undefined;
  readonly services?: HookState['services'];
  /** Aborts the current action. The run then restores replica counts and ends as `cancelled`. */
  readonly signal?: AbortSignal;
}

export interface HookHandle {
  readonly result: Promise<HookResult>;
  /**
   * Stops a pre phase after its current action, restores replica counts and returns true. Used when a newer revision
   * arrives or the stack is suspended. Any other phase runs to completion, and the call returns false.
   */
  supersede(reason?: string): boolean;
  /**
   * Ends the phase as superseded as soon as it waits, now or later: in `sleep` or `wait-healthy`, or before a retry.
   * Unlike `supersede`, this works for every kind of phase.
   */
  endWaits(reason: string): void;
  /** Like `endWaits`, but also stops the running action. */
  interrupt(reason: string): void;
  getRunningAction(): HookAction | null;
}

/**
 * Runs a phase. If the run is already in the journal, it returns the stored result or resumes it. The result rejects
 * only if the journal cannot be written. The caller clears the run from the journal after recording the outcome.
 */
export function startHook(deps: HookDeps, input: HookInput): HookHandle {
  const stored = deps.journal.load(runKey(input.run));
  if (stored) return resumeHook(deps, stored, input.signal ? { signal: input.signal } : {});
  const { run, actions } = input;
  const state: HookState = {
    version: 1,
    run,
    revision: input.revision,
    actions,
    chart: compileHookChart({ stack: run.stack, phase: run.phase, actions }),
    snapshot: null,
    startedAtMs: deps.clock.nowMs(),
    resumes: 0,
    stop: '',
    ending: null,
    captured: {},
    outputs: input.outputs ?? {},
    ...(input.services ? { services: input.services } : {}),
    records: [],
    current: null,
    changed: [],
    leftovers: [],
    unrestored: [],
    ended: null,
  };
  const session = new HookSession(deps, state, input.signal ?? new AbortController().signal);
  return createHandle(session, async (machine) => {
    // Clear the old logs before saving, so that a stored run never shows the logs of an earlier one.
    deps.journal.clearLogs(run);
    session.save();
    return machine();
  });
}

export interface ResumeOptions {
  readonly signal?: AbortSignal;
  /** Makes the call throw, and leaves the run to the next process, unless the sequence has already continued. */
  readonly stop?: AbortSignal | undefined;
  /** Whether the run works on a temporary copy of a stack, so that its interrupted action need not be awaited. */
  readonly isDisposable?: (state: HookState) => boolean;
  /** Lets the caller of `resumeHooks` follow each run. It returns the run's result. */
  readonly supervise?: (handle: HookHandle, state: HookState) => Promise<HookResult>;
  /**
   * Called for an unfinished sequence after its interrupted action has ended. The sequence continues if this is omitted
   * or returns null.
   */
  readonly decide?: (state: HookState) => StopDecision | null | Promise<StopDecision | null>;
}

/** The reason for not continuing an interrupted sequence. */
export interface StopDecision {
  readonly ending: 'failed' | 'superseded';
  readonly message: string;
}

function checkStoredChart({ chart, snapshot }: HookState): StopDecision | null {
  try {
    const name = findUnknownName({
      ...chart,
      initial: (snapshot as { value?: string } | null)?.value ?? chart.initial,
    });
    if (name === undefined) return null;
    return { ending: 'failed', message: `cannot resume the hook, because this version does not know \`${name}\`` };
  } catch {
    return { ending: 'failed', message: 'cannot resume the hook, because its stored chart is damaged' };
  }
}

/**
 * Resumes an interrupted run: awaits leftover work, repairs replica counts, then continues after the last recorded
 * action. A finished run returns its stored result, except that a failed restore is retried.
 */
function resumeHook(deps: HookDeps, state: HookState, options: ResumeOptions = {}): HookHandle {
  const session = new HookSession(deps, state, options.signal ?? new AbortController().signal);
  if (state.ended && state.ended.outcome !== 'restoreFailed')
    return {
      result: Promise.resolve(toHookResult(state)),
      supersede: () => false,
      endWaits() {},
      interrupt() {},
      getRunningAction: () => null,
    };
  return createHandle(session, async (machine, runner) => {
    session.update({ resumes: state.resumes + 1, ended: null });
    session.save();
    const leave = AbortSignal.any([session.signal, options.stop ?? session.signal]);
    await runner.settleInterrupted(leave, options.isDisposable?.(state) ?? false);
    const isRestored = await restoreReplicaCounts(session, true);
    const { ending } = session.state;
    if (ending) return session.end(isRestored ? ending : 'restoreFailed');
    const decision: StopDecision | null | undefined = isRestored
      ? (checkStoredChart(state) ?? (await options.decide?.(session.state)))
      : { ending: 'failed', message: INTERRUPTED };
    if (decision) {
      session.update({ ending: decision.ending });
      if (!(await restoreReplicaCounts(session, true))) return session.end('restoreFailed');
      return session.end(decision.ending, decision.message);
    }
    leave.throwIfAborted();
    return machine();
  });
}

/** Resumes the interrupted runs of one stack, one after another. Call it before anything else changes that stack. */
export async function resumeHooks(
  states: readonly HookState[],
  loadDeps: (state: HookState) => HookDeps | Promise<HookDeps>,
  options: ResumeOptions = {},
): Promise<readonly HookResult[]> {
  const results: HookResult[] = [];
  for (const state of states) {
    const handle = resumeHook(await loadDeps(state), state, options);
    results.push(await (options.supervise?.(handle, state) ?? handle.result));
  }
  return results;
}

function createHandle(
  session: HookSession,
  work: (machine: () => Promise<HookState>, runner: ActionRunner) => Promise<HookState>,
): HookHandle {
  let sendEvent: ((event: 'SUPERSEDE') => void) | null = null;
  const stop = (reason?: string) => {
    if (session.state.ended || session.state.stop !== '') return;
    session.update({ stop: 'superseded', ...(reason === undefined ? {} : { stopWhy: reason }) });
    session.trySave();
    sendEvent?.('SUPERSEDE');
  };
  const runner = new ActionRunner(session, stop);
  const result = work(
    () =>
      runMachine(session, runner, (send) => {
        sendEvent = send;
      }),
    runner,
  );
  return {
    result: result.then(toHookResult),
    supersede(reason) {
      if (!isPrePhase(session.state.run.phase)) return false;
      stop(reason);
      return true;
    },
    endWaits: (reason) => runner.endWaits(reason),
    interrupt: (reason) => runner.interrupt(reason),
    getRunningAction: () => session.actions.get(session.state.current?.id ?? '') ?? null,
  };
}
