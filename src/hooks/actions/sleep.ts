// The `sleep` action waits for a fixed duration.
import type { ActionOf } from '../../core/hook/action.ts';
import { type ActionContext, type ActionOutcome, done } from '../outcome.ts';

export async function sleep(ctx: ActionContext, action: ActionOf<'sleep'>): Promise<ActionOutcome> {
  await ctx.clock.sleep(action.ms, ctx.signal);
  return done();
}
