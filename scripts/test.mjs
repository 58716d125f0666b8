// `npm test`: set-up, checks, then the unit and e2e projects. With arguments it passes them to `vitest run` and skips the
// checks; the engine is then set up only if a selected suite needs it.
// With --integration (`npm run test:integration`) it runs test/integration instead, without the checks.
// The last line of output is "N passed, N failed".
import { mkdirSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import path from 'node:path';
import {
  ensureDependencies,
  ensureEngine,
  ensureImages,
  isPresent,
  log,
  main,
  root,
  run,
  SetUpError,
  scratchFolder,
} from './set-up.mjs';

const isIntegration = process.argv[2] === '--integration';
const cliArgs = process.argv.slice(isIntegration ? 3 : 2);
// The argument after these Vitest options is their value, not a file filter.
const withValue =
  /^(-t|--testNamePattern|--project|--reporter|--outputFile|--testTimeout|--bail|--retry|--maxWorkers|--shard)$/;
const filters = cliArgs.filter((arg, index) => !arg.startsWith('-') && !withValue.test(cliArgs[index - 1] ?? ''));

await main(async () => {
  await ensureDependencies();
  await run('node', ['scripts/test-tools.ts', ...(needsBrowser() ? ['--browser'] : [])]);
  if (needsEngine()) await setUpEngine();
  const checked = isIntegration || cliArgs.length > 0 ? 0 : await run('node', ['scripts/check.mjs']);
  const folder = scratchFolder('test');
  try {
    const results = path.join(folder, 'results.json');
    const reporters = ['--reporter=default', '--reporter=json', `--outputFile.json=${results}`];
    // Tests start the CLI hundreds of times. Without the cache, every start recompiles all modules.
    process.env.NODE_COMPILE_CACHE ??= path.join(folder, 'compiled');
    await bundle(folder);
    const tested = await run('vitest', ['run', ...reporters, ...selectProjects(), ...cliArgs]);
    if (checked !== 0) console.log('the checks before the tests failed, see above');
    const failed = printCount(results);
    return checked || tested || (failed > 0 ? 1 : 0);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
});

function selectProjects() {
  if (isIntegration) return ['--project=integration'];
  const hasSelection = filters.length > 0 || cliArgs.some((arg) => arg.startsWith('--project'));
  return hasSelection ? [] : ['--project=unit', '--project=e2e'];
}

function needsEngine() {
  if (isIntegration) return true;
  const project = cliArgs.find((arg, index) => arg.startsWith('--project=') || cliArgs[index - 1] === '--project');
  if (project !== undefined) return !project.endsWith('unit');
  const files = ['test/e2e', 'test/contract', 'test/integration'].flatMap((folder) => listFiles(folder));
  return filters.length === 0 || files.some((file) => filters.some((filter) => matches(file, filter)));
}

function needsBrowser() {
  if (filters.length === 0) return isIntegration;
  return filters.some((filter) => matches('test/integration/dashboard.test.ts', filter));
}

function listFiles(folder) {
  if (!isPresent(folder)) return [];
  return readdirSync(path.join(root, folder), { recursive: true }).map((file) => path.join(folder, file));
}

/** Matches like Vitest: a filter is a substring of the path, and may be absolute or end in a line number. */
function matches(file, filter) {
  const part = filter.replace(/:\d+$/, '').replace(/^\.\//, '').replace(/\/$/, '');
  return path.join(root, file).includes(part);
}

/** A missing engine is not fatal here: the suites that need it fail with instructions, and the others still run. */
async function setUpEngine() {
  try {
    await ensureEngine();
    await ensureImages();
  } catch (error) {
    if (!(error instanceof SetUpError)) throw error;
    log(`${error.message}: the tests that need Docker will fail`);
  }
}

/** Bundles the CLI for faster starts. If that fails, the suites start it from the sources. */
async function bundle(folder) {
  const to = path.join(folder, 'program');
  mkdirSync(to);
  if ((await run('node', ['scripts/bundle.mjs', to])) === 0) process.env.WINDLASS_TEST_BUNDLE = path.join(to, 'bundle');
  else log('the program could not be bundled: the suites start it from the sources');
}

/** Prints the totals. A test file that failed to load counts as one failure. */
function printCount(results) {
  let report;
  try {
    report = JSON.parse(readFileSync(results, 'utf8'));
  } catch {
    console.log('vitest left no results\n0 passed, 1 failed');
    return 1;
  }
  const broken = report.testResults.filter(
    (file) => file.status === 'failed' && !file.assertionResults.some((test) => test.status === 'failed'),
  ).length;
  const failed = report.numFailedTests + broken;
  const notRun = report.numPendingTests + report.numTodoTests;
  if (notRun > 0) console.log(`${notRun} not run (skipped, todo or left out by a name filter)`);
  console.log(`${report.numPassedTests} passed, ${failed} failed`);
  return failed;
}
