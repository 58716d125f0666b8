// The `if` action tests a value and selects the branch that the state machine runs next.
import type { ActionOf, ConditionTest } from '../../core/hook/action.ts';
import { type ActionContext, type ActionOutcome, done } from '../outcome.ts';

export async function branch(ctx: ActionContext, action: ActionOf<'if'>): Promise<ActionOutcome> {
  const value = await ctx.resolve(action.value, null);
  return { ...done(), branch: evaluateCondition(action.test, value) ? 'yes' : 'no' };
}

function evaluateCondition(test: ConditionTest, value: string): boolean {
  switch (test.kind) {
    case 'equals':
      return value === test.to;
    case 'not-equals':
      return value !== test.to;
    case 'in':
      return test.list.includes(value);
    case 'empty':
      return (value === '') === test.expected;
  }
}
