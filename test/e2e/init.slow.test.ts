// `windlass init` reads from a real engine how a project was started. Other projects on the engine may be in its report.
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { parse } from 'yaml';
import { PROGRAM } from '../program.ts';

const NAME = `wlt-init-${process.pid}`;
const SERVICE = 'image: windlass-test/busybox:1, command: sleep 600, stop_signal: SIGKILL, network_mode: none';

it('declares a project as it runs, although another node does not answer', { timeout: 120_000 }, () => {
  const checkout = mkdtempSync(join(tmpdir(), 'wlt-init-'));
  const folder = join(checkout, NAME);
  const compose = (...args: string[]) =>
    execFileSync('docker', ['compose', '-p', `${NAME}-live`, ...args], { cwd: folder, stdio: 'pipe' });
  mkdirSync(folder);
  onTestFinished(() => {
    compose('--profile', '*', 'down', '--remove-orphans');
    rmSync(checkout, { recursive: true });
  });
  for (const [file, text] of Object.entries({
    'compose.yaml': `services: { ${NAME}: { ${SERVICE} } }`,
    'extra.yaml': `services: { extra: { ${SERVICE}, profiles: [more] } }`,
    'live.env': 'PASSWORD=hunter2',
    '../windlass.yaml': `apiVersion: windlass/v1\nkind: Controller\nnodes: { far: { host: "unix://${checkout}/none" } }`,
  }))
    writeFileSync(join(folder, file), text);
  execFileSync('git', ['init', '-q', checkout]);
  compose('-f', 'compose.yaml', '-f', 'extra.yaml', '--env-file', 'live.env', '--profile', 'more', 'up', '--detach');

  const { status, stdout, stderr } = spawnSync(process.execPath, [PROGRAM, 'init'], {
    cwd: checkout,
    encoding: 'utf8',
  });
  expect(status, stderr).toBe(0);
  expect(stdout).toMatch(/did not answer:\n +far /);
  expect(parse(readFileSync(join(folder, 'stack.yaml'), 'utf8'))).toEqual({
    apiVersion: 'windlass/v1',
    kind: 'Stack',
    name: `${NAME}-live`,
    files: ['compose.yaml', 'extra.yaml'],
    profiles: ['more'],
    envFiles: ['live.env'],
  });
});
