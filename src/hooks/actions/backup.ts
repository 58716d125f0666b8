// The `backup` action archives the stack without triggering its backup hooks.
import type { ActionOf } from '../../core/hook/action.ts';
import { type ActionContext, type ActionOutcome, done } from '../outcome.ts';

export async function backup(ctx: ActionContext, action: ActionOf<'backup'>): Promise<ActionOutcome> {
  await ctx.ports.backup(action.reason, ctx.signal, ctx.clock.nowMs() + ctx.action.timeoutMs);
  return done();
}
