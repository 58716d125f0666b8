// The hook action `if` tests a value, and so chooses one of two branches.
import type { IfAction } from '../../spec/kinds/hooks.ts';
import type { ActionDefinition } from './definition.ts';

export type ConditionTest =
  | { readonly kind: 'equals'; readonly to: string }
  | { readonly kind: 'not-equals'; readonly to: string }
  | { readonly kind: 'in'; readonly list: readonly string[] }
  | { readonly kind: 'empty'; readonly expected: boolean };

export type IfBody = { readonly kind: 'if'; readonly value: string; readonly test: ConditionTest };

export const IF: ActionDefinition<IfBody> = {
  needs: 'nothing',
  isWait: false,
  changesData: false,
  mayMigrate: false,
  isRepeatable: true,
  build: (declared) => ({ kind: 'if', value: declared.if.value, test: toConditionTest(declared.if) }),
  describe: ({ value, test }) => `if ${value} ${describeTest(test)}`,
  listServices: () => [],
  needsRunning: () => false,
  findProgram: () => null,
};

function toConditionTest(condition: IfAction['if']): ConditionTest {
  if (condition.equals !== undefined) return { kind: 'equals', to: String(condition.equals) };
  if (condition.not_equals !== undefined) return { kind: 'not-equals', to: String(condition.not_equals) };
  if (condition.in !== undefined) return { kind: 'in', list: condition.in.map(String) };
  if (condition.empty !== undefined) return { kind: 'empty', expected: condition.empty };
  throw new Error('an `if` condition passed validation but has no comparison');
}

function describeTest(test: ConditionTest): string {
  switch (test.kind) {
    case 'equals':
      return `is ${JSON.stringify(test.to)}`;
    case 'not-equals':
      return `is not ${JSON.stringify(test.to)}`;
    case 'in':
      return `is one of ${test.list.map((value) => JSON.stringify(value)).join(', ')}`;
    case 'empty':
      return test.expected ? 'is empty' : 'is not empty';
  }
}

export function evaluateCondition(test: ConditionTest, value: string): boolean {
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
