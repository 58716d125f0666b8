// Lets one test file run a sample of its cases in CI, and all of them in `npm run test:release`.
// Import it in the test file itself: that is how scripts/test/projects.ts finds the files with a sweep.

export const IS_FULL_SWEEP = process.env['WINDLASS_SWEEP'] === 'full';

/** Returns all `cases` in a full sweep, and otherwise those that `sample` lists or accepts. */
export function sweep<const Case>(
  cases: readonly Case[],
  sample: readonly NoInfer<Case>[] | ((item: Case, index: number) => boolean),
): readonly Case[] {
  const sampled = cases.filter(typeof sample === 'function' ? sample : (item) => sample.includes(item));
  if (sampled.length === 0) throw new Error('the sample has none of the cases, so CI would test nothing');
  return IS_FULL_SWEEP ? cases : sampled;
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
