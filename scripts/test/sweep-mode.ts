// Says which tests of a `*.sweep.*` file run. WINDLASS_SWEEP is `sample` by default, `rest` in the release suite, and
// `full` for both parts together.

export const SWEEP_TAGS = [
  { name: 'release-only', description: 'CI counts the test, and leaves it to the release suite.' },
  { name: 'release-too', description: 'The release suite repeats the test, with more cases or for a later test.' },
];

const FILTERS = new Map([
  ['sample', ['!release-only']],
  ['rest', ['release-only || release-too']],
  ['full', undefined],
]);

const MODE = process.env['WINDLASS_SWEEP'] || 'sample';
if (!FILTERS.has(MODE)) throw new Error(`WINDLASS_SWEEP takes sample, rest or full, not ${MODE}`);

export const SWEEP_FILTER: readonly string[] | undefined = FILTERS.get(MODE);

/** Whether the cases beyond CI's sample run. */
export const IS_FULL_SWEEP: boolean = MODE !== 'sample';
