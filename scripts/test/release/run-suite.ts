// Runs those files of the release suite that have not yet passed on the present sources, and sums up all results.
import { relative } from 'node:path';
import { createVitest, JsonReporter, type TestSpecification } from 'vitest/node';
import { Inputs } from './inputs.ts';
import { ResultRecorder } from './reporter.ts';
import { type FileResult, hasPassed, readResult, removeResult } from './results.ts';
import { estimateSeconds, readTimes, saveTimes, selectShard } from './shards.ts';

export interface SuiteOptions {
  readonly root: string;
  /** Parts of the paths of the files to run. Without any, all files run. */
  readonly filters: readonly string[];
  readonly shard: { readonly index: number; readonly count: number };
  /** Forgets the earlier results of the files. */
  readonly isFresh: boolean;
  readonly savesTimes: boolean;
  /** Where to write Vitest's JSON report of the files that run. */
  readonly report: string | null;
  /** Builds what these files need. */
  prepare(files: readonly string[], inputs: Inputs): Promise<void>;
}

/** Returns the exit code. */
export async function runSuite({ root, ...options }: SuiteOptions): Promise<number> {
  const inputs = new Inputs(root);
  const json = options.report ? [new JsonReporter({ outputFile: options.report })] : [];
  const reporters = ['default' as const, ...json, new ResultRecorder(root, inputs)];
  // The command `vitest` sets this too, and libraries read it.
  process.env['NODE_ENV'] ??= 'test';
  const vitest = await createVitest({ root, watch: false, allowOnly: false, reporters });
  const getFile = ({ moduleId }: TestSpecification): string => relative(root, moduleId);
  try {
    const all = await vitest.globTestSpecifications([...options.filters]);
    if (all.length === 0) {
      console.error(`no file of the release suite matches: ${options.filters.join(' ')}`);
      return 1;
    }
    const times = readTimes(root);
    // A file that runs alone occupies the machine for all of its time, and others share it.
    const workers = new Map(all.map((found) => [getFile(found), found.project.config.maxWorkers || 1]));
    const weigh = (file: string): number => estimateSeconds(times, file) / workers.get(file)!;
    const files = selectShard([...workers.keys()], weigh, options.shard);
    const isDone = (file: string): boolean => hasPassed(readResult(root, file, inputs.digestTest(file)));
    // The old results go first, so that a fresh run which is interrupted does not resume on top of them.
    if (options.isFresh) for (const file of files) removeResult(root, file);
    const due = files.filter((file) => !isDone(file));
    console.log(`release: ${due.length} of ${files.length} files to run; the others have passed on these sources`);
    let hasStrayErrors = false;
    if (due.length > 0) {
      await options.prepare(due, inputs);
      await vitest.standalone();
      const { unhandledErrors } = await vitest.runTestSpecifications(all.filter((one) => due.includes(getFile(one))));
      hasStrayErrors = unhandledErrors.length > 0;
    }
    const now = new Inputs(root);
    const results = new Map(files.map((file) => [file, readResult(root, file, now.digestTest(file))]));
    if (options.savesTimes) {
      const measured = [...results].flatMap(([file, result]) => (hasPassed(result) ? [[file, result.seconds]] : []));
      const isWhole = options.filters.length === 0 && options.shard.count === 1;
      const kept = Object.entries(times).filter(([file]) => !isWhole || results.has(file));
      saveTimes(root, Object.fromEntries([...kept, ...measured]));
    }
    return printSummary(results) > 0 || hasStrayErrors ? 1 : 0;
  } finally {
    await vitest.close();
  }
}

/** Returns the number of failures. A file without a result counts as one. */
function printSummary(results: ReadonlyMap<string, FileResult | null>): number {
  const missing = ['the file: it did not end, or its sources changed during the run'];
  const failures = [...results].flatMap(([file, result]) =>
    (result?.failures ?? missing).map((failure) => `${file} > ${failure}`),
  );
  const rerun = [...results].flatMap(([file, result]) => (hasPassed(result) && result.hasFailedBefore ? file : []));
  const sum = (key: 'passed' | 'skipped' | 'leftToCi'): number =>
    [...results.values()].reduce((total, result) => total + (result?.[key] ?? 0), 0);
  for (const failure of failures) console.log(`failed: ${failure.replace(/\s+/g, ' ').slice(0, 600)}`);
  for (const file of rerun) console.log(`passed only on a rerun: ${file}`);
  if (sum('skipped') > 0) console.log(`${sum('skipped')} not run (skipped or todo)`);
  if (sum('leftToCi') > 0) console.log(`${sum('leftToCi')} left to CI`);
  console.log(
    `${sum('passed')} passed, ${failures.length} failed; ${rerun.length} of ${results.size} files passed only on a rerun`,
  );
  return failures.length;
}
