// What `protect` and `doctor` make of a restic that is a wrapper script, and the first backup of a stack that is added later.
import { execFile, execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { buildImageArchive } from '../../src/adapters/docker/helper/image-archive.ts';
import { run } from '../../src/adapters/process/run.ts';
import { docker, Fleet } from '../e2e/fleet.ts';
import { PROGRAM } from '../program.ts';

const [OLD, NEW, DECLINED] = ['wlt-later-old', 'wlt-later-new', 'wlt-later-declined'];
const SERVICE = 'image: "windlass-test/busybox:1", command: sleep 1d, stop_grace_period: 0s, network_mode: none';
const COMPOSE = `services: { app: { ${SERVICE}, volumes: ["data:/data"] } }\nvolumes: { data: {} }\n`;
const fleet = new Fleet({ settle: '100ms' });
const config = join(fleet.dir, 'etc/windlass.yaml');
const wrappedPath = `${join(fleet.dir, 'bin')}${delimiter}${process.env['PATH']}`;

function inCheckout(args: readonly string[], PATH = process.env['PATH']) {
  const argv = [PROGRAM, ...args, '--config', config, '--state', fleet.state];
  return new Promise<{ code: unknown; out: string; err: string }>((done) =>
    execFile(process.execPath, argv, { cwd: fleet.clone, env: { ...process.env, PATH } }, (error, out, err) =>
      done({ code: error?.code ?? 0, out, err }),
    ),
  );
}

async function succeed(args: readonly string[], path?: string): Promise<string> {
  const { code, out, err } = await inCheckout(args, path);
  expect(code, out + err).toBe(0);
  return out;
}

const setUp = (...args: string[]) =>
  succeed(['setup', '--yes', '--no-service', '--kit=none', '--dashboard=none', ...args]);
const readDefaults = (): string => readFileSync(join(fleet.clone, 'fleet.yaml'), 'utf8');

beforeAll(async () => {
  fleet.owns(OLD, NEW, DECLINED);
  fleet.removeLeftovers();
  const restic = execFileSync('which', ['restic'], { encoding: 'utf8' }).trim();
  mkdirSync(join(fleet.dir, 'bin'));
  const real = join(fleet.dir, 'bin/real-restic');
  symlinkSync(restic, real);
  writeFileSync(join(fleet.dir, 'bin/restic'), `#!/bin/sh\nexec ${real} "$@"\n`, { mode: 0o755 });
  fleet.push({ [`${OLD}/compose.yaml`]: COMPOSE });
  await setUp();
  await succeed(['apply', '--yes']);
});

afterAll(async () => {
  vi.stubEnv('PATH', wrappedPath);
  const { name } = await buildImageArchive(run, 'restic');
  vi.unstubAllEnvs();
  docker('image', 'rm', '--force', name);
  await fleet.dispose();
});

it('does not propose a restic that cannot run in the helper container', async () => {
  const report = JSON.parse(await succeed(['protect', '--yes', '-o', 'json'], wrappedPath));
  expect(report).toMatchObject({ resticProblem: null, resticObstacles: [{ node: 'local', stacks: [OLD] }] });
  expect(readDefaults()).not.toContain('restic');
  await succeed(['protect', '--yes']);
  expect(readDefaults()).toContain('restic');
});

it('backs up a later stack ahead of its schedule, but none that `setup --no-backup` has seen', async () => {
  const stack = 'apiVersion: windlass/v1\nkind: Stack\nfirstBackupAfter: 0s\n';
  // The proposed schedules could start a backup during the test.
  for (const path of ['fleet.yaml', `${OLD}/stack.yaml`].map((path) => join(fleet.clone, path)))
    writeFileSync(
      path,
      readFileSync(path, 'utf8').replace(/(schedule: \d+) \d+/g, `$1 ${(new Date().getUTCHours() + 12) % 24}`),
    );
  fleet.push({ [`${DECLINED}/compose.yaml`]: COMPOSE, [`${DECLINED}/stack.yaml`]: stack });
  await succeed(['apply', '--yes']);
  await setUp('--no-backup');
  fleet.push({ [`${NEW}/compose.yaml`]: COMPOSE, [`${NEW}/stack.yaml`]: stack });
  await succeed(['run', '--once']);
  expect(JSON.parse(await succeed(['backups', 'list', '-o', 'json']))).toMatchObject([{ stack: NEW }]);
});

it('lets doctor find the wrapper script', async () => {
  const check = async (path?: string) =>
    JSON.parse((await inCheckout(['doctor', '-o', 'json'], path)).out).filter(({ check }) => check === 'restic');
  expect(await check()).toMatchObject([{ ok: true }]);
  expect(await check(wrappedPath)).toMatchObject([{ ok: false, says: expect.stringContaining('wrapper script') }]);
});
