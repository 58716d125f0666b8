// Runs the statechart of a hook phase on XState, and resumes runs that a crash interrupted.
import { type AnyActorLogic, assign, createActor, createMachine, fromPromise } from 'xstate';
import { Fault } from '../core/fault.ts';
import type { HookAction } from '../core/hook/action.ts';
import { ACTION_KINDS } from '../core/hook/action.ts';
import type { Ending, HookOutcome } from '../core/hook/chart.ts';
import { OUTCOMES } from '../core/hook/chart.ts';
import { compile } from '../core/hook/compile.ts';
import { isPre } from '../core/hook/phase.ts';
import type { HookRun, HookState } from '../core/hook/run-state.ts';
import { runKey } from '../core/hook/run-state.ts';
import type { HookJournal } from '../ports/hooks.ts';
import type { Outcome } from './outcome.ts';
import { ACTORS } from './registry.ts';
import { restoreServices } from './restore.ts';
import { type HookDeps, Session } from './session.ts';

export type { HookDeps, HookLimits } from './session.ts';

export interface HookInput {
  readonly run: HookRun;
  readonly revision: string;
  /** The sequence returned by `planActions`. */
  readonly actions: readonly HookAction[];
  /** Aborts the current action. The run then restores replica counts and ends as `cancelled`. */
  readonly signal?: AbortSignal;
}

export interface HookResult {
  readonly outcome: HookOutcome;
  /** True if the phase succeeded or halted, so that the operation can continue. */
  readonly isGood: boolean;
  readonly state: HookState;
  /** The error to throw if the phase was not successful. */
  readonly fault: Fault | null;
}

export interface HookHandle {
  readonly result: Promise<HookResult>;
  /**
   * Stops a pre phase after its current action, restores replica counts and returns true. Used when a newer revision
   * arrives or the stack is suspended. Any other phase runs to completion, and the call returns false.
   */
  supersede(reason?: string): boolean;
  /** Stops any phase after its current action and restores replica counts. */
  cancel(): void;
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
    chart: compile({ stack: run.stack, phase: run.phase, actions, actors: ACTORS }),
    snapshot: null,
    startedAtMs: deps.clock.nowMs(),
    resumes: 0,
    stop: '',
    ending: null,
    captured: {},
    outputs: {},
    records: [],
    current: null,
    changed: [],
    leftovers: [],
    unrestored: [],
    ended: null,
  };
  const session = new Session(deps, state, input.signal ?? new AbortController().signal);
  return createHandle(session, async (machine) => {
    // Clear the old logs before saving, so that a stored run never shows the logs of an earlier one.
    deps.journal.clearLogs(run);
    session.save();
    return machine();
  });
}

export interface ResumeOptions {
  readonly signal?: AbortSignal;
  /**
   * Called for an unfinished sequence after replica counts are restored. The sequence continues if this is omitted or
   * returns null.
   */
  readonly decide?: (state: HookState) => Verdict | null | Promise<Verdict | null>;
}

/** The reason for not continuing an interrupted sequence. */
export interface Verdict {
  readonly ending: 'failed' | 'superseded';
  readonly why: string;
}

/**
 * Resumes an interrupted run: stops leftover work, restores replica counts, then continues after the last recorded
 * action. A finished run returns its stored result, except that a failed restore is retried.
 */
export function resumeHook(deps: HookDeps, state: HookState, options: ResumeOptions = {}): HookHandle {
  const session = new Session(deps, state, options.signal ?? new AbortController().signal);
  if (state.ended && state.ended.outcome !== 'restoreFailed')
    return { result: Promise.resolve(resultOf(state)), supersede: () => false, cancel() {} };
  return createHandle(session, async (machine) => {
    session.update({ resumes: state.resumes + 1, ended: null });
    session.save();
    await session.endInterrupted();
    const isRestored = await restoreServices(session, true);
    // Mark the sequence as failed so that it does not continue when a later restore succeeds.
    if (!isRestored && session.state.ending === null) session.update({ ending: 'failed' });
    if (!isRestored) return session.end('restoreFailed');
    const { ending } = session.state;
    if (ending) return session.end(ending);
    const decision = (await options.decide?.(session.state)) ?? null;
    if (decision) {
      session.update({ ending: decision.ending });
      return session.end(decision.ending, decision.why);
    }
    return machine();
  });
}

/**
 * Resumes every run in the journal, with stacks in parallel. Call it before anything else changes those stacks. A run
 * is skipped if `loadDeps` returns null. The first error is thrown after the other stacks have finished.
 */
export async function resumeHooks(
  journal: HookJournal,
  loadDeps: (state: HookState) => HookDeps | null | Promise<HookDeps | null>,
  options: ResumeOptions = {},
): Promise<readonly HookResult[]> {
  const byStack = new Map<string, HookState[]>();
  for (const state of journal.all()) byStack.set(state.run.stack, [...(byStack.get(state.run.stack) ?? []), state]);
  const results: HookResult[] = [];
  const stacks = await Promise.allSettled(
    [...byStack.values()].map(async (states) => {
      for (const state of states) {
        const deps = await loadDeps(state);
        if (deps) results.push(await resumeHook(deps, state, options).result);
      }
    }),
  );
  for (const result of stacks) if (result.status === 'rejected') throw result.reason;
  return results;
}

export function resultOf(state: HookState): HookResult {
  if (!state.ended) throw new Error(`hook run ${runKey(state.run)} has not finished`);
  const { outcome } = state.ended;
  return { outcome, isGood: outcome === 'succeeded' || outcome === 'halted', state, fault: toFault(state) };
}

/** How many log lines of the failed action the error includes. The stored log has the rest. */
const ERROR_LOG_LINES = 10;

function toFault({ ended, run, unrestored, records }: HookState): Fault | null {
  if (!ended) return null;
  const { outcome, message } = ended;
  const data = { stack: run.stack, phase: run.phase, outcome };
  const label = `${run.phase} of ${run.stack}`;
  switch (outcome) {
    case 'succeeded':
    case 'halted':
      return null;
    case 'failed': {
      const last = records.at(-1);
      const log = last?.result === 'failed' ? last.tail.slice(-ERROR_LOG_LINES) : [];
      const read = last ? { read: `windlass hooks log ${run.stack} ${run.phase} ${last.id}` } : {};
      return new Fault('HOOK_FAILED', `${label} failed: ${message}`, { data: { ...data, ...read, log } });
    }
    case 'cancelled':
    case 'superseded':
      return new Fault('CANCELLED', `${label} was ${outcome}`, {
        data: message === '' ? data : { ...data, why: message },
      });
    case 'restoreFailed':
      return new Fault('RESTORE_FAILED', `${label}: ${message}`, {
        data: { ...data, services: unrestored.map((failure) => `${failure.service}=${failure.captured}`) },
      });
  }
}

function createHandle(session: Session, work: (machine: () => Promise<HookState>) => Promise<HookState>): HookHandle {
  let sendEvent: ((event: 'CANCEL' | 'SUPERSEDE') => void) | null = null;
  const stop = (as: 'cancelled' | 'superseded', reason?: string) => {
    if (session.state.ended || session.state.stop !== '') return;
    session.update({ stop: as, ...(reason === undefined ? {} : { stopWhy: reason }) });
    session.trySave();
    sendEvent?.(as === 'cancelled' ? 'CANCEL' : 'SUPERSEDE');
  };
  const result = work(() =>
    runMachine(session, (send) => {
      sendEvent = send;
    }),
  );
  return {
    result: result.then(resultOf),
    supersede(reason) {
      if (!isPre(session.state.run.phase)) return false;
      stop('superseded', reason);
      return true;
    },
    cancel: () => stop('cancelled'),
  };
}

/**
 * Runs the machine from its stored snapshot, if any. Finished actions return their stored result and do not run again.
 */
function runMachine(
  session: Session,
  onReady: (send: (event: 'CANCEL' | 'SUPERSEDE') => void) => void,
): Promise<HookState> {
  const { chart, snapshot } = session.state;
  const perform = fromPromise<Outcome, { readonly id: string }>(({ input }) =>
    session.perform(input.id).catch((error: unknown) => {
      session.break(error);
      throw error;
    }),
  );
  const restore = fromPromise(async () => restoreServices(session, false));
  const actors: Record<string, AnyActorLogic> = { restore };
  for (const kind of ACTION_KINDS) actors[kind] = perform;
  const machine = createMachine(chart as unknown as Parameters<typeof createMachine>[0]).provide({
    actors: actors as never,
    guards: {
      outcome: ({ event }, params) => getOutput(event).result === getExpected(params),
      branch: ({ event }, params) => getOutput(event).branch === getExpected(params),
      restoreFailed: ({ event }) => (event as unknown as { readonly output: boolean }).output === false,
      stopped: ({ context }, params) => (context as Context).stop === (params as unknown as { as: string }).as,
      ending: ({ context }, params) => (context as Context).ending === getExpected(params),
    },
    actions: {
      setStop: assign((_, params) => ({ stop: (params as unknown as { as: string }).as })),
      setEnding: assign((_, params) => {
        const ending = (params as unknown as { as: Ending }).as;
        session.update({ ending });
        return { ending };
      }),
    },
  });
  const actor = createActor(machine, snapshot === null ? {} : { snapshot: snapshot as never });
  return new Promise((resolve, reject) => {
    const finish = (name: string): void => {
      try {
        const outcome = OUTCOMES.find((candidate) => candidate === name);
        if (!outcome) throw new Error(`state machine ${chart.id} ended in unexpected state ${name}`);
        resolve(session.end(outcome));
      } catch (error) {
        reject(error);
      }
    };
    actor.subscribe({
      complete: () => finish(String(actor.getSnapshot().value)),
      error: reject,
    });
    session.watch(() => actor.getPersistedSnapshot());
    const send = (type: 'CANCEL' | 'SUPERSEDE') => actor.send({ type });
    actor.start();
    if (session.state.stop !== '') send(session.state.stop === 'cancelled' ? 'CANCEL' : 'SUPERSEDE');
    onReady(send);
  });
}

interface Context {
  readonly stop: string;
  readonly ending: string;
}

const getOutput = (event: unknown): Outcome => (event as { readonly output: Outcome }).output;
const getExpected = (params: unknown): string => (params as { readonly is: string }).is;
