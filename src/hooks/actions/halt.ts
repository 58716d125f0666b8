// The `halt` action skips the rest of the sequence. The phase succeeds.
import type { ActionOf } from '../../core/hook/action.ts';
import { type ActionContext, type ActionOutcome, halted } from '../outcome.ts';

export const halt = async (_ctx: ActionContext, action: ActionOf<'halt'>): Promise<ActionOutcome> =>
  halted(action.reason);
