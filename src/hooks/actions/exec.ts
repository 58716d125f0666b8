// The `exec` action runs a command in a running container of a service.
import type { ActionOf } from '../../core/hook/action.ts';
import { runExec } from '../job.ts';
import type { ActionContext, ActionOutcome } from '../outcome.ts';

export const exec = (ctx: ActionContext, action: ActionOf<'exec'>): Promise<ActionOutcome> => runExec(ctx, action);
