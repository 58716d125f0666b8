// Interprets the statechart of a hook run with XState.
import { createRequire } from 'node:module';
import type * as XState from 'xstate';
import { ACTION_KINDS } from '../core/hook/action.ts';
import { type Ending, OUTCOMES } from '../core/hook/chart.ts';
import type { HookState } from '../core/hook/run-state.ts';
import type { ActionRunner } from './action-runner.ts';
import type { ActionOutcome } from './outcome.ts';
import { restoreReplicaCounts } from './restore-replicas.ts';
import type { HookSession } from './session.ts';

/**
 * Runs the machine from its stored snapshot, if any. Finished actions return their stored result and do not run again.
 */
export function runMachine(
  session: HookSession,
  runner: ActionRunner,
  onReady: (send: (event: 'CANCEL' | 'SUPERSEDE') => void) => void,
): Promise<HookState> {
  // Most commands run no hook, so load XState on first use. A synchronous load keeps the start of a run in one tick.
  const { assign, createActor, createMachine, fromPromise }: typeof XState = createRequire(import.meta.url)('xstate');
  const { chart, snapshot } = session.state;
  const perform = fromPromise<ActionOutcome, { readonly id: string }>(({ input }) =>
    runner.perform(input.id).catch((error: unknown) => {
      session.recordFatalError(error);
      throw error;
    }),
  );
  const restore = fromPromise(async () => restoreReplicaCounts(session, false));
  const actors: Record<string, XState.AnyActorLogic> = { restore };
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
    session.trackSnapshot(() => actor.getPersistedSnapshot());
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

const getOutput = (event: unknown): ActionOutcome => (event as { readonly output: ActionOutcome }).output;
const getExpected = (params: unknown): string => (params as { readonly is: string }).is;
