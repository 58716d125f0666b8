// Tests `npm run demo` and `npm test` on a machine that lacks something, and with a signal during their set-up.
// The real scripts run in a small project whose scripts/engine is a double.
import { cpSync, existsSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { execa } from 'execa';
import { afterEach, beforeEach, expect, it } from 'vitest';

const ROOT = resolve(import.meta.dirname, '../..');
const PROJECTS = ['unit', 'e2e'].map((name) => ({ test: { name, globals: true, include: [`${name}*.test.js`] } }));
const FILES = {
  'package-lock.json': '{ "packages": {} }',
  'node_modules/.package-lock.json': '{ "packages": {} }',
  'scripts/engine': '#!/bin/sh\nexit 3\n',
  'scripts/test/check.mjs': '',
  'scripts/build/bundle.mjs': '',
  'scripts/setup/test-tools.ts': '',
  'vitest.config.js': `export default ${JSON.stringify({ test: { projects: PROJECTS } })};`,
  'unit.test.js': "it('adds', () => expect(1 + 1).toBe(2));",
  'e2e.test.js': "it('starts', () => expect.unreachable());\nit('stops', () => expect.unreachable());",
};

let project: string;

function write(path: string, text: string): void {
  mkdirSync(dirname(join(project, path)), { recursive: true });
  writeFileSync(join(project, path), text, { mode: 0o755 });
}

beforeEach(() => {
  project = mkdtempSync(join(tmpdir(), 'wlt-first-commands-'));
  for (const [path, text] of Object.entries(FILES)) write(path, text);
  for (const path of ['package.json', 'scripts/setup/set-up.mjs', 'scripts/test/run.mjs', 'scripts/try'])
    cpSync(join(ROOT, path), join(project, path), { recursive: true });
  symlinkSync(join(ROOT, 'node_modules/.bin'), join(project, 'node_modules/.bin'));
});
afterEach(() => rmSync(project, { recursive: true, force: true }));

const runScript = (name: string, env: Record<string, string> = {}) =>
  execa('npm', ['run', '--silent', '--no-update-notifier', name], {
    cwd: project,
    env: { PATH: process.env['PATH'], HOME: project, DOCKER_HOST: `unix://${project}/missing.sock`, ...env },
    extendEnv: false,
    reject: false,
  });

it('the demo stops without an engine, before it looks at the dependencies', async () => {
  expect((await runScript('demo')).exitCode).toBe(3);
  expect(existsSync(join(project, 'node_modules/.windlass-lock'))).toBe(false);
});

const GIT = 'echo git version 2.39.5 "(Apple Git-154)"';
const withCompose = (version: string) => `[ "$1" != compose ] || echo ${version}`;
const HIDDEN_FOLDER = 'echo bind source path does not exist >&2';
const DEAD_CONTEXT = '[ "$1" = context ] && echo desktop-linux';
const GNU_TAR = 'echo tar "(GNU tar)" 1.34';

/** The only programs on the machine are the given scripts. */
function runOnMachine(script: string, programs: Record<string, string>, variables: Record<string, string> = {}) {
  for (const [name, text] of Object.entries(programs)) write(`bin/${name}`, `#!/bin/sh\n${text}\n`);
  const env = { PATH: join(project, 'bin'), HOME: project, ...variables };
  return execa(process.execPath, [`scripts/try/${script}.mjs`], { cwd: project, env, extendEnv: false, reject: false });
}

it.each([
  ['demo', 'no git', {}, 'install git'],
  ['demo', 'an old git', { git: 'echo git version 2.9.5' }, 'install git'],
  ['demo', 'a git that cannot sign', { git: 'echo git version 2.33.0' }, 'install git 2.34'],
  ['start', 'a git that cannot fetch', { git: 'echo git version 2.30.2' }, 'install git 2.31'],
  ['demo', 'no Docker', { git: GIT }, 'install and start Docker'],
  ['demo', 'a stopped engine', { git: GIT, docker: 'exit 1' }, 'start Docker'],
  [
    'demo',
    'a dead context',
    { git: GIT, docker: DEAD_CONTEXT },
    "'desktop-linux', or run `docker context use default`",
  ],
  ['demo', 'a closed socket', { git: GIT, docker: 'echo dial unix: permission denied >&2; exit 1' }, 'usermod'],
  ['demo', 'Podman', { git: GIT, docker: 'echo Client: Podman Engine' }, 'install Docker'],
  ['demo', 'no Compose', { git: GIT, docker: '[ "$1" != compose ]' }, 'install Compose 2.40'],
  ['demo', 'Compose 2.9', { git: GIT, docker: withCompose('v2.9.0') }, 'install Compose 2.40'],
  ['start', 'Compose 2.39', { git: GIT, docker: withCompose('2.39.4-desktop.1') }, 'install Compose 2.40'],
  ['demo', 'no shared folder', { git: GIT, docker: HIDDEN_FOLDER }, 'set TMPDIR'],
  ['start', 'no shared folder', { git: GIT, docker: 'echo Mounts denied >&2' }, 'set TMPDIR'],
])('%s names one cure for %s, and installs nothing', async (script, _, programs, cure) => {
  const { exitCode, stderr } = await runOnMachine(script, programs);
  expect(stderr.match(/cure: .*/g)).toEqual([expect.stringContaining(cure)]);
  expect(exitCode).toBe(3);
  expect(existsSync(join(project, 'node_modules/.windlass-lock'))).toBe(false);
});

it.each(['2.40.0', 'v2.100.1', '5.0.0', 'dev'])('the demo accepts Compose %s', async (version) => {
  write('scripts/try/demo-tour.ts', "console.log('demo-tour');");
  write('scripts/setup/images/main.ts', '');
  const { stdout, stderr } = await runOnMachine('demo', { git: GIT, docker: withCompose(version) });
  expect(stdout, stderr).toContain('demo-tour');
});

it('the demo goes on if Windlass can copy to an engine that cannot see its folder', async () => {
  write('scripts/try/demo-tour.ts', "console.log('demo-tour');");
  write('scripts/setup/images/main.ts', '');
  const { stdout, stderr } = await runOnMachine('demo', { git: GIT, docker: HIDDEN_FOLDER, tar: GNU_TAR });
  expect(stdout, stderr).toContain('demo-tour');
  expect(stderr).toContain('set TMPDIR');
});

it('the demo stops if it cannot create its folder, although it could copy', async () => {
  const variables = { TMPDIR: join(project, 'missing') };
  const { exitCode, stderr } = await runOnMachine('demo', { git: GIT, docker: '', tar: GNU_TAR }, variables);
  expect(stderr).toContain('cure: run `TMPDIR="$HOME"');
  expect(exitCode).toBe(3);
});

it('npm start accepts a git that cannot sign', async () => {
  write('scripts/setup/images/main.ts', '');
  const { stderr } = await runOnMachine('start', { git: 'echo git version 2.31.0', docker: '' });
  // The sample fleet is the first thing that it looks for after the checks.
  expect(stderr).toContain('sample fleet');
});

it.each([
  [{}, /\n1 left out: they need gpg, .*\n1 passed, 0 failed$/],
  [{ CI: '1' }, /\n1 passed, 3 failed$/],
])('npm test leaves out the callers of a missing program only outside CI: %j', async (env, summary) => {
  const lacking = JSON.stringify({ programs: ['gpg'], files: ['unit-gpg.test.js'] });
  write('scripts/setup/test-tools.ts', `(await import('node:fs')).writeFileSync(process.argv[3], '${lacking}');`);
  write('unit-gpg.test.js', "it('signs', () => expect.unreachable());");
  const { stdout, stderr } = await runScript('test', env);
  expect(stdout, stderr).toMatch(summary);
});

it('npm test uses the engine of a machine without bash', async () => {
  write('bin/docker', '#!/bin/sh\n');
  write('scripts/setup/images/main.ts', '');
  const options = { cwd: project, env: { PATH: join(project, 'bin') }, extendEnv: false, reject: false };
  const { stdout, stderr } = await execa(process.execPath, ['scripts/test/run.mjs'], options);
  expect(stdout, stderr).toMatch(/\n1 passed, 2 failed$/);
});

it('npm test passes without an engine, and counts the tests that it left out', async () => {
  const { exitCode, stdout, stderr } = await runScript('test');
  expect(stdout, stderr).toMatch(/\n2 left out: they need Docker.*\n1 passed, 0 failed$/);
  expect(exitCode).toBe(0);
});

it('npm test leaves nothing out in CI', async () => {
  const { exitCode, stdout, stderr } = await runScript('test', { CI: '1' });
  expect(stdout, stderr).toMatch(/\n1 passed, 2 failed$/);
  expect(exitCode).toBe(1);
});

it('npm test fails if there is an engine and the build of the images breaks', async () => {
  write('scripts/engine', '#!/bin/sh\n');
  write('scripts/images', '#!/bin/sh\nexit 1\n');
  const { exitCode, stderr } = await runScript('test');
  expect(stderr).toContain('scripts/images');
  expect(exitCode).toBe(1);
});

it('npm test lets its other steps end before it removes their folder after a failure', async () => {
  write('scripts/engine', '#!/bin/sh\n');
  write('scripts/images', '#!/bin/sh\nexit 1\n');
  const fill = 'for (let n = 0; n < 5000; n++) writeFileSync(process.argv[2] + "/" + n, "");';
  write('scripts/build/bundle.mjs', `import { writeFileSync } from 'node:fs';\n${fill}\nconsole.log('bundled');`);
  const { stdout, stderr } = await runScript('test');
  expect(stdout, stderr).toBe('bundled');
  expect(stderr).toBe('the test images cannot be built; `scripts/images` says why');
});

it.each([
  ['demo', 'SIGINT', 130],
  ['test', 'SIGTERM', 143],
] as const)('npm run %s ends with its children on %s during the set-up', async (name, signal, code) => {
  write('scripts/engine', '#!/bin/sh\nsleep 300 &\necho started >state\nwait\n');
  write('bin/docker', '#!/bin/sh\n');
  const running = runScript(name, { PATH: `${project}/bin:${process.env['PATH']}`, WINDLASS_DOCKER: 'classic' });
  await expect.poll(() => existsSync(join(project, 'state'))).toBe(true);
  process.kill(running.pid!, signal);
  // `sleep` has inherited the output pipes, so the result arrives only once it has ended too.
  const { exitCode, stdout } = await running;
  expect(exitCode).toBe(code);
  expect(stdout).toBe('');
});
