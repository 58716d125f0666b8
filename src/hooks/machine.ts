// Interprets the statechart of a hook run with XState.
import { createRequire } from 'node:module';
import type * as XState from 'xstate';
import { ACTION_KINDS, type ActionKind } from '../core/hook/action.ts';
import { type Ending, OUTCOMES, type Statechart } from '../core/hook/chart.ts';
import type { HookState } from '../core/hook/run-state.ts';
import type { ActionRunner } from './action-runner.ts';
import type { ActionOutcome } from './outcome.ts';
import { restoreReplicaCounts } from './restore-replicas.ts';
import type { HookSession } from './session.ts';

type Context = Statechart['context'];
type StopEvent = 'CANCEL' | 'SUPERSEDE';
/** An action ends with its outcome, and the actor `restore` with whether all replica counts are back. */
type Event = { type: StopEvent } | XState.DoneActorEvent<Partial<ActionOutcome & { isRestored: boolean }>>;

/** Implements the actors, guards and actions that a chart refers to by name. */
function createHookMachine(
  { assign, fromPromise, setup }: typeof XState,
  session: HookSession,
  runner: ActionRunner,
): XState.AnyStateMachine {
  const perform = fromPromise<ActionOutcome, { readonly id?: string }>(({ input }) =>
    runner.perform(input.id!).catch((error: unknown) => {
      session.recordFatalError(error);
      throw error;
    }),
  );
  return setup({
    types: {} as { context: Context; events: Event },
    actors: {
      ...(Object.fromEntries(ACTION_KINDS.map((kind) => [kind, perform])) as Record<ActionKind, typeof perform>),
      restore: fromPromise(async () => ({ isRestored: await restoreReplicaCounts(session, false) })),
    },
    guards: {
      outcome: ({ event }, params: { is: string }) => 'output' in event && event.output.result === params.is,
      branch: ({ event }, params: { is: string }) => 'output' in event && event.output.branch === params.is,
      restoreFailed: ({ event }) => 'output' in event && !event.output.isRestored,
      stopped: ({ context }, params: { as: string }) => context.stop === params.as,
      ending: ({ context }, params: { is: string }) => context.ending === params.is,
    },
    actions: {
      setStop: assign((_, params: { as: Context['stop'] }) => ({ stop: params.as })),
      setEnding: assign((_, params: { as: Ending }) => {
        session.update({ ending: params.as });
        return { ending: params.as };
      }),
    },
  }).createMachine(session.state.chart);
}

/**
 * Runs the machine from its stored snapshot, if any. Finished actions return their stored result and do not run again.
 */
export async function runMachine(
  session: HookSession,
  runner: ActionRunner,
  onReady: (send: (event: StopEvent) => void) => void,
): Promise<HookState> {
  // Most commands run no hook, so load XState on first use. A synchronous load keeps the start of a run in one tick.
  const xstate: typeof XState = createRequire(import.meta.url)('xstate');
  const snapshot = session.state.snapshot as XState.Snapshot<unknown> | null;
  const actor = xstate.createActor(createHookMachine(xstate, session, runner), snapshot ? { snapshot } : {});
  const completion = xstate.toPromise(actor);
  session.trackSnapshot(() => actor.getPersistedSnapshot());
  const send = (type: StopEvent): void => actor.send({ type });
  actor.start();
  if (session.state.stop !== '') send(session.state.stop === 'cancelled' ? 'CANCEL' : 'SUPERSEDE');
  onReady(send);
  await completion;
  const { value } = actor.getSnapshot();
  const outcome = OUTCOMES.find((candidate) => candidate === value);
  if (!outcome) throw new Error(`state machine ${session.state.chart.id} ended in unexpected state ${value}`);
  return session.end(outcome);
}
