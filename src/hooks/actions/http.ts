// The `http` action sends an HTTP request.
import type { ActionOf } from '../../core/hook/action.ts';
import { runHttp } from '../job.ts';
import type { ActionContext, ActionOutcome } from '../outcome.ts';

export const http = (ctx: ActionContext, action: ActionOf<'http'>): Promise<ActionOutcome> => runHttp(ctx, action.call);
