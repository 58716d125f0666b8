// Tests `windlass init` on a real repository.
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { PROGRAM } from '../../program.ts';

it('writes a fleet that validate accepts, and overwrites nothing', () => {
  const cwd = mkdtempSync(join(tmpdir(), 'wlt-init-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const git = (...args: string[]) =>
    execFileSync('git', ['-c', 'user.name=T', '-c', 'user.email=t@example.org', ...args], { cwd });
  const windlass = (...args: string[]) =>
    spawnSync(process.execPath, [PROGRAM, ...args, ...(args[0] === 'init' ? ['--offline'] : []), '-o', 'json'], {
      cwd,
      encoding: 'utf8',
    });
  for (const file of [
    'a/b/web/compose.yaml',
    '.deploy/prod.yml',
    'stacks/one.yml',
    'stacks/two.yml',
    'swarm/stack.yml',
    'example/compose.yaml',
  ]) {
    mkdirSync(dirname(join(cwd, file)), { recursive: true });
    writeFileSync(join(cwd, file), 'services: { web: { image: nginx } }\n');
  }
  git('init', '-q', '-b', 'main');

  const { files } = JSON.parse(windlass('init', '--dry-run').stdout);
  expect(files).toContain('fleet.yaml');
  expect(JSON.parse(windlass('init').stdout)).toEqual(files);
  expect(JSON.parse(windlass('init').stdout)).toEqual([]);
  git('add', '.');
  git('commit', '-q', '--no-gpg-sign', '-m', 'Add Windlass');
  const validated = windlass('validate');
  expect([validated.status, JSON.parse(validated.stdout).stacks], validated.stdout).toEqual([0, 5]);

  writeFileSync(join(cwd, 'fleet.yaml'), '# edited');
  expect(windlass('init').status).toBe(3);
  expect(readFileSync(join(cwd, 'fleet.yaml'), 'utf8')).toBe('# edited');
}, 120_000);

it.runIf(process.getuid?.() === 0)(
  "under sudo, works in the user's checkout and leaves its files to them",
  () => {
    const cwd = mkdtempSync(join(tmpdir(), 'wlt-init-'));
    onTestFinished(() => rmSync(cwd, { recursive: true }));
    for (const file of ['one.yml', 'two.yml']) writeFileSync(join(cwd, file), 'services: { web: { image: nginx } }\n');
    execFileSync('git', ['init', '-q', cwd]);
    execFileSync('chown', ['-R', '4321:4322', cwd]);
    const env = { PATH: process.env['PATH'], HOME: cwd, SUDO_UID: '4321' };
    execFileSync(process.execPath, [PROGRAM, 'init', '--offline'], { cwd, env, stdio: 'pipe' });
    for (const path of ['fleet.yaml', 'stacks', 'stacks/two.yaml'])
      expect(statSync(join(cwd, path))).toMatchObject({ uid: 4321, gid: 4322 });
  },
  120_000,
);
