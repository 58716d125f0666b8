// Maps each kind of hook action to its implementation and to the work that it can leave behind after a crash.
import { ACTION_KINDS, type ActionKind, type ActionOf, type HookAction } from '../core/hook/action.ts';
import { backup } from './actions/backup.ts';
import { exec } from './actions/exec.ts';
import { halt } from './actions/halt.ts';
import { http } from './actions/http.ts';
import { branch } from './actions/if.ts';
import { job } from './actions/job.ts';
import { scale } from './actions/scale.ts';
import { sleep } from './actions/sleep.ts';
import { waitHealthy } from './actions/wait-healthy.ts';
import type { ActionContext, ActionOutcome } from './outcome.ts';

type ActionHandler<Kind extends ActionKind> = (ctx: ActionContext, action: ActionOf<Kind>) => Promise<ActionOutcome>;

const HANDLERS: { readonly [Kind in ActionKind]: ActionHandler<Kind> } = {
  job,
  scale,
  halt,
  'wait-healthy': waitHealthy,
  exec,
  http,
  backup,
  if: branch,
  sleep,
};

/** The names of the XState actors that a hook's statechart may invoke. There is one for each kind of action. */
export const ACTORS: readonly string[] = ACTION_KINDS;

export function runAction(ctx: ActionContext, action: HookAction): Promise<ActionOutcome> {
  return (HANDLERS[action.kind] as ActionHandler<ActionKind>)(ctx, action as ActionOf<ActionKind>);
}

/** The work that an interrupted attempt may have left running, which determines whether it is safe to repeat. */
export type LeftoverKind = 'nothing' | 'container' | 'exec' | 'unknown';

export function classifyLeftover(action: HookAction): LeftoverKind {
  const kind = action.kind === 'job' ? action.job.context : action.kind;
  switch (kind) {
    case 'container':
      return 'container';
    case 'exec':
      return 'exec';
    case 'http':
    case 'backup':
      // There is no way to find out whether the request or backup took effect.
      return 'unknown';
    default:
      return 'nothing';
  }
}
