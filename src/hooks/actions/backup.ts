// The `backup` action archives the stack without triggering its backup hooks.
import type { ActionOf } from '../../core/hook/action.ts';
import { type ActionContext, done, type Outcome } from '../outcome.ts';

export async function backup(ctx: ActionContext, action: ActionOf<'backup'>): Promise<Outcome> {
  await ctx.ports.backup(action.reason, ctx.signal);
  return done();
}
