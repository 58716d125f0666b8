// Checks the package that the suites have packed and installed. test/release covers the other ways to install it.
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type InstalledPackage, installPackage, PACKAGED_FILES } from '../installed-package.ts';
import { findServerProgram } from '../servers.ts';

let installed: InstalledPackage;
beforeAll(async () => {
  installed = await installPackage();
});
afterAll(() => installed?.remove());

it('has a working command with its apps', () => {
  const options = { cwd: '/', env: installed.env, encoding: 'utf8' } as const;
  expect(execFileSync(installed.command, ['catalog', 'list'], options)).toContain('postgres');
});

it.each(PACKAGED_FILES)('has %s', (file) => {
  expect(existsSync(join(installed.directory, file))).toBe(true);
});

it('exports the plan engine', async () => {
  const packaged = await import(join(installed.directory, 'dist/engine/plan.js'));
  expect(Object.keys(packaged)).toEqual(Object.keys(await import('../../src/engine/plan.ts')));
});

it.each(['windlass.service', 'windlass-once.service', 'windlass-once.timer'])('systemd accepts %s', (unit) => {
  const args = ['verify', '--recursive-errors=no', join(installed.directory, 'deploy', unit)];
  const { status, stderr } = spawnSync(findServerProgram('systemd-analyze').path, args, { encoding: 'utf8' });
  expect({ status, stderr }).toEqual({ status: 0, stderr: '' });
});
