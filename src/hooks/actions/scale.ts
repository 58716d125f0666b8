// The `scale` action sets replica counts, one service at a time, without triggering the scale hooks.
import type { ActionOf } from '../../core/hook/action.ts';
import { type ActionContext, type ActionOutcome, done } from '../outcome.ts';

export async function scale(ctx: ActionContext, action: ActionOf<'scale'>): Promise<ActionOutcome> {
  for (const [service, target] of Object.entries(action.targets)) await ctx.scale(service, target, ctx.signal);
  return done();
}
