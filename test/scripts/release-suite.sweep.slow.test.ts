// Runs the runner of the release suite on a small project, with the real Vitest.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { Inputs } from '../../scripts/test/release/inputs.ts';
import { RESULTS_FOLDER } from '../../scripts/test/release/results.ts';
import { estimateSeconds, readTimes, selectShard } from '../../scripts/test/release/shards.ts';

const ROOT = resolve(import.meta.dirname, '../..');

let folder: string;
let root: string;

function write(files: Record<string, string>): void {
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), text);
  }
}

/** Switches lie outside the project, so that a test can change its outcome while the sources stay the same. */
const setSwitch = (name: string): void => writeFileSync(join(folder, name), '');

const defineTest = (name: string, body = ''): string => `
import { appendFileSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { expect, it } from 'vitest';
const isSet = (name) => existsSync('${folder}/' + name);
it('${name}', async () => { appendFileSync('${folder}/ran', '${name}\\n'); ${body} }, 60_000);
`;

function start(options = {}) {
  rmSync(join(folder, 'ran'), { force: true });
  const all = { root, filters: [], shard: { index: 1, count: 1 }, ...options };
  const script = `const { runSuite } = await import('${ROOT}/scripts/test/release/run-suite.ts');
process.exit(await runSuite({ ...${JSON.stringify(all)}, prepare: async () => {} }));`;
  writeFileSync(join(folder, 'run.mjs'), script);
  const env = { PATH: process.env['PATH'], NODE_COMPILE_CACHE: process.env['NODE_COMPILE_CACHE'] };
  return spawn(process.execPath, [join(folder, 'run.mjs')], { cwd: root, env, detached: true });
}

const listRan = (): string[] =>
  existsSync(join(folder, 'ran')) ? readFileSync(join(folder, 'ran'), 'utf8').trim().split('\n').sort() : [];

async function run(options = {}) {
  const child = start(options);
  let out = '';
  child.stdout.on('data', (chunk) => (out += chunk));
  child.stderr.resume();
  const [code] = await once(child, 'close');
  return { code, ran: listRan(), closing: out.trim().split('\n').at(-1) };
}

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'wlt-suite-'));
  root = join(folder, 'project');
  write({
    'package.json': '{ "type": "module" }',
    'vitest.config.js': `export default { cacheDir: '${folder}/cache', test: { maxWorkers: 2 } };`,
    'scripts/test/release/times.json': '{}',
    'src/program.ts': '',
    'test/a.test.ts': defineTest('a'),
  });
  symlinkSync(join(ROOT, 'node_modules'), join(root, 'node_modules'));
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

describe('a second run', { tags: 'release-only', timeout: 240_000 }, () => {
  it('goes on after a kill, repeats a failure, and counts the file that passed only then', async () => {
    const body =
      "await expect.poll(() => isSet('go'), { timeout: 60_000 }).toBe(true); expect(isSet('ok')).toBe(true);";
    write({ 'test/b.test.ts': defineTest('b', body) });
    const killed = start();
    await expect.poll(() => existsSync(join(root, RESULTS_FOLDER, 'test/a.test.ts.json'))).toBe(true);
    await expect.poll(listRan).toContain('b');
    process.kill(-killed.pid!, 'SIGKILL');
    await once(killed, 'exit');

    setSwitch('go');
    expect(await run()).toEqual({
      code: 1,
      ran: ['b'],
      closing: '1 passed, 1 failed; 0 of 2 files passed only on a rerun',
    });
    setSwitch('ok');
    const closing = '2 passed, 0 failed; 1 of 2 files passed only on a rerun';
    expect(await run()).toEqual({ code: 0, ran: ['b'], closing });
    expect(await run({ savesTimes: true })).toEqual({ code: 0, ran: [], closing });
    expect(Object.keys(readTimes(root))).toEqual(['test/a.test.ts', 'test/b.test.ts']);

    const interrupted = start({ isFresh: true });
    await once(interrupted.stdout, 'data');
    process.kill(-interrupted.pid!, 'SIGKILL');
    await once(interrupted, 'exit');
    expect((await run()).closing).toBe('2 passed, 0 failed; 0 of 2 files passed only on a rerun');

    write({ 'src/program.ts': '// changed' });
    expect(await run()).toEqual({
      code: 0,
      ran: ['a', 'b'],
      closing: '2 passed, 0 failed; 0 of 2 files passed only on a rerun',
    });
  });

  it('repeats a file that failed outside its tests, crashed, left tests out, or was touched while it ran', async () => {
    write({
      'test/crash.test.ts': defineTest('crash', "process.kill(process.pid, 'SIGKILL');"),
      'test/edit.test.ts': defineTest(
        'edit',
        'writeFileSync(import.meta.filename, readFileSync(import.meta.filename));',
      ),
      'test/hook.test.ts': `${defineTest('hook')}(await import('vitest')).afterAll(() => { throw new Error('late'); });`,
      'test/only.test.ts': `${defineTest('left out')}it['only']('only', () => {});`,
      'test/stray.test.ts': defineTest('stray', "Promise.reject(new Error('stray')); await new Promise(setImmediate);"),
    });
    expect(await run()).toMatchObject({ code: 1, closing: expect.stringContaining(', 5 failed;') });
    expect(await run()).toMatchObject({ code: 1, ran: expect.arrayContaining(['crash', 'edit', 'hook', 'stray']) });
  });
});

it('runs a file again after a change to what can affect it, and only then', () => {
  write({
    'test/a.test.ts': "import './tools/used.ts'; start('scripts/tool.mjs');",
    'test/tools/used.ts': "spawn(join(import.meta.dirname, 'started.ts'));",
    'scripts/tool.mjs': "import '../test/tools/of-script.ts';",
    'test/guide.test.ts': "// Unlike tools/started.ts.\nread('docs/guide.md');",
    'test/tools/started.ts': '',
    'test/tools/of-script.ts': '',
  });
  const listAffected = (change: Record<string, string>, env = {}): string[] => {
    const before = new Inputs(root, { env: {} });
    write(change);
    const after = new Inputs(root, { env });
    return ['a', 'guide'].filter(
      (name) => before.digestTest(`test/${name}.test.ts`) !== after.digestTest(`test/${name}.test.ts`),
    );
  };
  expect(listAffected({ 'src/new.ts': '' })).toEqual(['a', 'guide']);
  expect(listAffected({ 'test/samples/data.json': '' })).toEqual(['a', 'guide']);
  expect(listAffected({}, { WINDLASS_SEEDS: '7' })).toEqual(['a', 'guide']);
  expect(listAffected({ 'test/tools/started.ts': '1' })).toEqual(['a']);
  expect(listAffected({ 'test/tools/of-script.ts': '1' })).toEqual(['a']);
  expect(listAffected({ 'docs/guide.md': '' })).toEqual(['guide']);
  expect(listAffected({ 'test/tools/unused.ts': '', 'dist/main.js': '' })).toEqual([]);
});

it('gives each file to one shard, and the shards about the same time', () => {
  const times = readTimes(ROOT);
  const files = [...Object.keys(times), 'test/release/new.test.ts'];
  const weigh = (file: string): number => estimateSeconds(times, file);
  const shards = [1, 2, 3, 4].map((index) =>
    selectShard(index % 2 === 0 ? files : files.toReversed(), weigh, { index, count: 4 }),
  );
  const loads = shards.map((shard) => shard.reduce((sum, file) => sum + weigh(file), 0));
  expect(shards.flat().sort()).toEqual(files.toSorted());
  expect(Math.max(...loads) / Math.min(...loads)).toBeLessThan(1.1);
});
