// Runs a test suite after its set-up: `npm test`, or with --slow, --integration, --histories or --release that suite.
// Further arguments go to `vitest run`. `npm test` then skips the checks, and finds a named file in any suite.
// The last line of output is "N passed, N failed". WINDLASS_TEST_REPORTS names a folder that keeps the JSON report.
// Without an engine or a program such as gpg, `npm test` leaves out the tests that need it and says so, unless CI is set.
// The release suite keeps its results and resumes (see release/main.ts), unless it gets an option that only Vitest knows.
// Suites that run one after another on the same sources can share what they build in the folder WINDLASS_TEST_BUILDS.
// WINDLASS_DOCKER, `classic` or `newest`, overrides the suite's own pair of engine and Compose (see scripts/engine).
import { spawnSync } from 'node:child_process';
import { chmodSync, existsSync, mkdtempSync, readFileSync, renameSync, rmSync } from 'node:fs';
import path from 'node:path';
import { stripVTControlCharacters } from 'node:util';
import {
  ensureDependencies,
  ensureEngine,
  ensureImages,
  isOnPath,
  log,
  main,
  root,
  runStep,
  SetUpError,
  scratchFolder,
} from '../setup/set-up.mjs';
import { findDockerProblem } from '../try/prerequisites.mjs';

const OTHER_SUITES = ['slow', 'integration', 'histories', 'release'];
const getSuite = ({ projectName }) => OTHER_SUITES.find((name) => projectName.startsWith(name)) ?? 'main';
const needsEngine = ({ projectName }) => /e2e|integration|histories|release/.test(projectName);
const toProjectFlags = (files) => new Set(files.map(({ projectName }) => `--project=${projectName}`));

const suite = OTHER_SUITES.find((name) => process.argv[2] === `--${name}`) ?? 'main';
const cliArgs = process.argv.slice(suite === 'main' ? 2 : 3);
// The argument after these Vitest options is their value, not a file filter.
const withValue = /^(-t|--testNamePattern|--reporter|--outputFile|--testTimeout|--bail|--retry|--maxWorkers|--shard)$/;
const hasSelection = cliArgs.some(
  (arg, index) => arg.startsWith('--project') || (!arg.startsWith('-') && !withValue.test(cliArgs[index - 1] ?? '')),
);

const isResumable =
  suite === 'release' && cliArgs.every((arg) => !arg.startsWith('-') || /^--(shard(=.*)?|fresh|save-times)$/.test(arg));

const requestedPair = process.env.WINDLASS_DOCKER;
// Whoever names a suite, a Vitest project or a pair asks for the engine's tests.
const isEngineOptional =
  suite === 'main' && !process.env.CI && !requestedPair && !cliArgs.some((arg) => arg.startsWith('--project'));
if (suite === 'release' && process.env.WINDLASS_SWEEP !== 'full') process.env.WINDLASS_SWEEP = 'rest';

await main(async () => {
  // A whole suite needs the engine, whose install does not have to wait for npm's.
  const engine = cliArgs.length === 0 ? setUpEngine([suite]) : null;
  // A signal can reject this promise before `setUp` awaits it.
  engine?.catch(() => {});
  await ensureDependencies();
  const folder = scratchFolder('test');
  try {
    // A kept result must be that of the present sources, so it cannot rest on an earlier run's build.
    if (isResumable || !process.env.WINDLASS_TEST_BUILDS) process.env.WINDLASS_TEST_BUILDS = folder;
    const builds = process.env.WINDLASS_TEST_BUILDS;
    // Tests start the CLI hundreds of times. Without the cache, every start recompiles all modules.
    process.env.NODE_COMPILE_CACHE ??= path.join(builds, 'compiled');
    const files = await selectFiles(folder);
    const lackingFile = path.join(folder, 'lacking.json');
    const steps = [
      suite === 'main' && cliArgs.length === 0 ? runStep('node', ['scripts/test/check.mjs']) : 0,
      setUp(files, engine, lackingFile),
      isResumable || bundle(builds),
    ];
    // If one step fails, the others still write to the folder, which must not be removed under them.
    await Promise.allSettled(steps);
    const [checked, engineProblem] = await Promise.all(steps);
    // Node.js parses these certificates on every start, and no test leaves the machine, except to run npm.
    process.env.WINDLASS_NPM_CA_CERTS = process.env.NODE_EXTRA_CA_CERTS ?? '';
    delete process.env.NODE_EXTRA_CA_CERTS;
    if (isResumable) return await runStep('node', ['scripts/test/release/main.ts', ...cliArgs]);
    const results = path.resolve(process.env.WINDLASS_TEST_REPORTS || folder, `${suite}.json`);
    rmSync(results, { force: true });
    const reporters = ['--reporter=default', '--reporter=json', `--outputFile.json=${results}`];
    const gaps = isEngineOptional ? listGaps(files, engineProblem, lackingFile) : [];
    const leftOut = gaps.flatMap((gap) => gap.files);
    if (leftOut.length === files.length)
      throw new SetUpError(`all selected tests need ${gaps.map(({ need }) => need).join(', or ')}`, 3);
    const projects = toProjectFlags(files.filter((file) => !leftOut.includes(file)));
    const excluded = leftOut.map(({ file }) => `--exclude=${path.relative(root, file)}`);
    const tested = await runStep('vitest', ['run', ...reporters, ...projects, ...excluded, ...cliArgs]);
    if (checked !== 0) console.log('the checks before the tests failed, see above');
    const notes = [];
    for (const gap of gaps) notes.push(`${await countTests(gap.files, folder)} left out: they need ${gap.need}`);
    const failed = printCount(results, notes.join('\n'));
    return checked || tested || (failed > 0 ? 1 : 0);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
});

/** Returns the files that will run, each with the name of its project. */
async function selectFiles(folder) {
  const list = path.join(folder, 'files.json');
  const code = await runStep('vitest', ['list', '--filesOnly', `--json=${list}`, ...(isResumable ? [] : cliArgs)]);
  if (code !== 0) throw new SetUpError('vitest could not list the test files', code);
  const files = JSON.parse(readFileSync(list, 'utf8')).filter(
    // For a full sweep, Vitest lists only the files of the release suite.
    (file) => suite === 'release' || (suite === 'main' && hasSelection) || getSuite(file) === suite,
  );
  if (files.length === 0) throw new SetUpError(`no test file matches: ${process.argv.slice(2).join(' ')}`, 1);
  return files;
}

/** Groups the files that cannot run on this machine by what they need. */
function listGaps(files, engineProblem, lackingFile) {
  const onEngine = engineProblem ? files.filter(needsEngine) : [];
  const lacking = existsSync(lackingFile) ? JSON.parse(readFileSync(lackingFile, 'utf8')) : { programs: [], files: [] };
  const callers = files.filter(
    (one) => !onEngine.includes(one) && lacking.files.includes(path.relative(root, one.file)),
  );
  return [
    { files: onEngine, need: `Docker, but ${engineProblem}` },
    { files: callers, need: `${lacking.programs.join(' or ')}, which is not installed` },
  ].filter((gap) => gap.files.length > 0);
}

/** Counts the tests in the sources, because loading their files takes an engine. A table of cases counts once. */
async function countTests(files, folder) {
  const list = path.join(folder, 'tests.json');
  const names = files.map(({ file }) => file);
  const code = await runStep('vitest', ['list', ...names, '--staticParse', `--json=${list}`, ...toProjectFlags(files)]);
  if (code !== 0) throw new SetUpError('vitest could not list the tests that are left out', code);
  return JSON.parse(readFileSync(list, 'utf8')).length;
}

/** Returns why the files that need an engine cannot run, or null. */
async function setUp(files, engine, lackingFile) {
  // Only one apt can run at a time.
  await engine;
  const needsBrowser = files.some(({ file }) => /test\/(integration|release)\/dashboard[^/]*$/.test(file));
  await runStep('node', [
    'scripts/setup/test-tools.ts',
    '--lacking',
    lackingFile,
    ...(needsBrowser ? ['--browser'] : []),
  ]);
  // If this fails, the script prints the cure, and the tests that need restic fail.
  if (files.some((file) => getSuite(file) !== 'main')) await runStep(path.join(root, 'scripts', 'restic'), ['ensure']);
  const onEngine = files.filter(needsEngine);
  if (onEngine.length === 0) return null;
  const problem = await (engine ?? setUpEngine(suite === 'main' ? onEngine.map(getSuite) : [suite]));
  checkDockerPair();
  return problem;
}

/** scripts/engine needs Linux and bash. Any other machine must already have its engine. */
async function requireEngine() {
  if (process.platform === 'linux' && isOnPath('bash')) return await ensureEngine();
  const problem = findDockerProblem();
  if (problem) throw problem;
}

/** Returns what is missing, or null. That is not fatal here, because the tests without Docker can still run. */
async function setUpEngine(suites) {
  const isNewest = suites.some((name) => name !== 'main');
  process.env.WINDLASS_DOCKER ||= isNewest ? 'newest' : 'classic';
  let hasEngine = false;
  try {
    await requireEngine();
    hasEngine = true;
    await ensureImages();
    return null;
  } catch (error) {
    if (!(error instanceof SetUpError)) throw error;
    // Only the exit code 3 says that this machine cannot build the images. Any other is a failure of the build.
    if (isEngineOptional && hasEngine && error.exitCode !== 3) throw error;
    log(`the tests that need Docker will ${isEngineOptional ? 'be left out' : 'fail'}: ${error.message}`);
    return error.message;
  }
}

/** scripts/engine changes only its own engine, and only as root. Any other engine is tested as it is. */
function checkDockerPair() {
  const format = '{{.ServerVersion}} {{.DriverStatus}}';
  const { status, stdout } = spawnSync('docker', ['info', '--format', format], { encoding: 'utf8', timeout: 60_000 });
  if (status !== 0) return;
  const pair = stdout.includes('io.containerd.snapshotter') ? 'newest' : 'classic';
  const found = `Docker ${stdout.split(' ')[0]} with the ${pair === 'newest' ? 'containerd' : 'classic'} image store`;
  const isRequired = requestedPair || (process.env.CI && suite !== 'main');
  if (isRequired && pair !== process.env.WINDLASS_DOCKER)
    throw new SetUpError(
      `engine: this run needs the ${process.env.WINDLASS_DOCKER} pair, but ${found} answers\n` +
        `  cure: set DOCKER_HOST to another engine, or WINDLASS_DOCKER=${pair}`,
      3,
    );
  log(`engine: testing on ${found}`);
}

/** Bundles the CLI for faster starts. If that fails, the suites start it from the sources. */
async function bundle(folder) {
  const to = path.join(folder, 'program');
  if (!existsSync(to)) {
    const unfinished = mkdtempSync(`${to}-`);
    // Some tests start the program as another user.
    chmodSync(unfinished, 0o755);
    if ((await runStep('node', ['scripts/build/bundle.mjs', unfinished])) !== 0)
      return log('the program could not be bundled: the suites start it from the sources');
    // Another run that shares the folder may have finished first.
    if (!existsSync(to)) renameSync(unfinished, to);
  }
  process.env.WINDLASS_TEST_BUNDLE = path.join(to, 'bundle');
}

/** One line for each failure. A test file that failed outside its tests counts as one. */
function listFailures({ name, status, message, assertionResults }) {
  const describe = (title, error) =>
    `${path.relative('.', name)} > ${title}: ${stripVTControlCharacters(error).replace(/\s+/g, ' ').slice(0, 500)}`;
  const tests = assertionResults.filter((test) => test.status === 'failed');
  if (status === 'failed' && tests.length === 0) return [describe('the file', message)];
  return tests.map(({ fullName, failureMessages }) => describe(fullName, failureMessages.join(' ')));
}

/** Counts the tests that the filter of sweep-mode.ts has left out. */
function countLeftToOtherSuite({ testResults }) {
  const mode = process.env.WINDLASS_SWEEP;
  if (mode === 'full') return 0;
  const tests = testResults.flatMap(({ name, assertionResults }) => (name.includes('.sweep.') ? assertionResults : []));
  return tests.filter(({ tags }) => (mode === 'rest' ? tags.length === 0 : tags.includes('release-only'))).length;
}

/** Prints the failures and the totals. */
function printCount(results, note) {
  let report;
  try {
    report = JSON.parse(readFileSync(results, 'utf8'));
  } catch {
    console.log('vitest left no results\n0 passed, 1 failed');
    return 1;
  }
  const failures = report.testResults.flatMap(listFailures);
  for (const failure of failures) console.log(`failed: ${failure}`);
  const failed = failures.length;
  const left = countLeftToOtherSuite(report);
  const notRun = report.numPendingTests + report.numTodoTests - left;
  if (notRun > 0) console.log(`${notRun} not run (skipped, todo or left out by a name filter)`);
  if (left > 0) console.log(`${left} left to ${process.env.WINDLASS_SWEEP === 'rest' ? 'CI' : 'npm run test:release'}`);
  if (note) console.log(note);
  console.log(`${report.numPassedTests} passed, ${failed} failed`);
  return failed;
}
