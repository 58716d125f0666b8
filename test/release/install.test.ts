// Installs from a fresh clone in each supported way, with the host's own Node.js and npm.
import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { copySources, installPackage, PACKAGED_FILES, runNpm, userEnvironment } from '../installed-package.ts';

const scratch = mkdtempSync(join(tmpdir(), 'wlt-install-'));
const clone = join(scratch, 'clone');
const manual = readFileSync(join(import.meta.dirname, '../../docs/install.md'), 'utf8');
const URL_FLAGS = /^npm install --global (.+) git\+/m.exec(manual)![1]!.split(' ');

beforeAll(() => {
  copySources(clone);
  const identity = ['-c', 'user.name=Test', '-c', 'user.email=test@localhost', '-c', 'commit.gpgsign=false'];
  for (const args of [
    ['init', '-qb', 'main'],
    ['add', '-A'],
    ['commit', '-qm', 'Sources'],
  ])
    execFileSync('git', ['-C', clone, ...identity, ...args]);
});
afterAll(() => rmSync(scratch, { recursive: true, force: true }));

function expectWorkingCommand(command: string): void {
  const options = { cwd: scratch, env: userEnvironment, encoding: 'utf8' } as const;
  expect(execFileSync(command, ['catalog', 'list'], options)).toContain('postgres');
}

describe('npm install', { timeout: 1_800_000 }, () => {
  let tarball: string;
  beforeAll(async () => {
    const installed = await installPackage();
    tarball = installed.tarball;
    return installed.remove;
  }, 1_800_000);

  it('installs a tarball packed without node_modules, then upgrades globally from a git URL', async () => {
    const prefix = mkdtempSync(join(scratch, 'global-'));
    for (const source of [tarball, `git+file://${clone}`]) {
      await runNpm(
        scratch,
        'install',
        '--global',
        '--prefix',
        prefix,
        ...(source.startsWith('git+') ? URL_FLAGS : ['--ignore-scripts']),
        source,
      );
      expectWorkingCommand(join(prefix, 'bin/windlass'));
      for (const file of PACKAGED_FILES)
        expect(existsSync(join(prefix, 'lib/node_modules/windlass', file)), file).toBe(true);
    }
  });

  it('installs the tarball into a project, which can import the plan engine', async () => {
    const project = mkdtempSync(join(scratch, 'project-'));
    writeFileSync(join(project, 'package.json'), '{}');
    await runNpm(project, 'install', '--ignore-scripts', tarball);
    expectWorkingCommand(join(project, 'node_modules/.bin/windlass'));
    const script = "console.log(Object.keys(await import('windlass/dist/engine/plan.js')).join())";
    const exported = execFileSync(process.execPath, ['--input-type=module', '-e', script], { cwd: project });
    expect(String(exported).trim().split(',')).toEqual(Object.keys(await import('../../src/engine/plan.ts')).sort());
  });
});
