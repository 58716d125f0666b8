// Lets a `*.sweep.*` test file run a sample of its cases in CI, and leave the others to `npm run test:release`.
// vitest.config.ts selects the tests by their tags, and test/README.md has examples.
import { TestRunner } from 'vitest';
import { IS_FULL_SWEEP } from '../scripts/test/sweep-mode.ts';

/** Chooses a size, such as a number of rounds. A test that depends on it needs the tag `release-too`. */
export function bySuite<Value>({ ci, release }: { readonly ci: Value; readonly release: Value }): Value {
  const test = TestRunner.getCurrentTest();
  if (test && !test.tags?.some((tag) => tag.startsWith('release-')))
    throw new Error("no suite would run this test's other cases: give it the option { tags: 'release-too' }");
  return IS_FULL_SWEEP ? release : ci;
}

/**
 * CI runs the cases that `sample` lists or accepts. Passed straight to `.each` or `.for`, the result declares every row,
 * and tags the others `release-only`. Inside a test, it has only the cases that the present suite runs.
 */
export function sweep<const Case>(
  cases: readonly Case[],
  sample: readonly NoInfer<Case>[] | ((item: Case, index: number) => boolean),
): readonly Case[] {
  const isSampled = typeof sample === 'function' ? sample : (item: Case) => sample.includes(item);
  if (!cases.some(isSampled)) throw new Error('the sample has none of the cases, so CI would test nothing');
  if (TestRunner.getCurrentTest()) return bySuite({ ci: cases.filter(isSampled), release: cases });
  // Vitest has no options for a single row, but it declares the rows through the table's `forEach`.
  return Object.assign([...cases], {
    forEach(declareRow: (item: Case, index: number, all: readonly Case[]) => void): void {
      const { tasks } = TestRunner.getCurrentSuite();
      for (const [index, item] of cases.entries()) {
        const declaredBefore = tasks.length;
        declareRow(item, index, cases);
        if (isSampled(item, index)) continue;
        for (const task of tasks.slice(declaredBefore))
          (task.type === 'collector' ? task.suite! : task).tags!.push('release-only');
      }
    },
  });
}

/** A sample for `sweep`. With an odd `step`, it has both kinds of cases that alternate. */
export const everyNth =
  (step: number) =>
  (_item: unknown, index: number): boolean =>
    index % step === 0;

/** A sample for `sweep`: the rows of a table whose first column is one of `names`. */
export const named =
  (...names: readonly unknown[]) =>
  ([name]: readonly unknown[]): boolean =>
    names.includes(name);

/** Returns the numbers from 1 to `last`, such as those of the calls at which a process can crash. */
export const countTo = (last: number): readonly number[] => Array.from({ length: last }, (_, index) => index + 1);
