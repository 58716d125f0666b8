// Tests `npm run demo` and `npm test` without an engine, and with a signal during their set-up. The real scripts run in a
// small project whose scripts/engine is a double.
import { cpSync, existsSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { execa } from 'execa';
import { afterEach, beforeEach, expect, it } from 'vitest';

const ROOT = resolve(import.meta.dirname, '../..');
const PROJECTS = ['unit', 'e2e'].map((name) => ({ test: { name, globals: true, include: [`${name}.test.js`] } }));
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
  for (const path of ['package.json', 'scripts/setup/set-up.mjs', 'scripts/test/run.mjs', 'scripts/try/demo.mjs'])
    cpSync(join(ROOT, path), join(project, path));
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

it.each([
  ['demo', 'SIGINT', 130],
  ['test', 'SIGTERM', 143],
] as const)('npm run %s ends with its children on %s during the set-up', async (name, signal, code) => {
  write('scripts/engine', '#!/bin/sh\nsleep 300 &\necho started >state\nwait\n');
  const running = runScript(name);
  await expect.poll(() => existsSync(join(project, 'state'))).toBe(true);
  process.kill(running.pid!, signal);
  // `sleep` has inherited the output pipes, so the result arrives only once it has ended too.
  const { exitCode, stdout } = await running;
  expect(exitCode).toBe(code);
  expect(stdout).toBe('');
});
