// Restarts a private Docker engine in the middle of a restore's switch. It is also CI's backup and restore with the
// plain settings.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { docker, Fleet } from '../e2e/fleet.ts';
import { entry } from '../program.ts';
import { PLAIN } from '../protect.ts';
import { type PrivateEngine, startPrivateEngine } from '../versions/private-engine.ts';

const STACK = 'wlt-rreboot';
const IMAGE = 'windlass-test/busybox:1';
const USERS = [`${STACK}-web-1`, `${STACK}-by-hand`];
const PROCESS = entry('test/e2e/restoring-process.ts');

let engine: PrivateEngine | undefined;
let fleet: Fleet;
let archive: string;

function startRestore(id: string, env: Record<string, string> = {}) {
  const args = [PROCESS, fleet.state, fleet.bare, STACK, STACK, archive, id, ...(env['KILL_CALLS'] ? ['3'] : [])];
  const child = spawn(process.execPath, args, { env: { ...process.env, ...env }, stdio: 'ignore' });
  return { child, exited: once(child, 'exit') };
}
/** The third rename is the first of the second volume, so the first one already holds the archived data. */
const HALFWAY = { KILL_CALLS: 'renameData' };
const write = (word: string) => docker('exec', USERS[0]!, 'sh', '-c', `echo ${word} | tee /a/file /b/file`);
const readContents = () => USERS.flatMap((user) => docker('exec', user, 'cat', '/a/file', '/b/file').split('\n'));
const listStates = () =>
  docker('inspect', '-f', '{{.State.Status}} {{.HostConfig.RestartPolicy.Name}}', ...USERS).split('\n');

beforeAll(async () => {
  engine = await startPrivateEngine({ images: [IMAGE] });
  vi.stubEnv('DOCKER_HOST', engine.host);
  fleet = new Fleet({ settle: '100ms', settings: PLAIN });
  fleet.push({
    [`stacks/${STACK}/compose.yaml`]: `services:
  web: { image: "${IMAGE}", command: sleep 1d, network_mode: none, stop_grace_period: 0s, user: "0", restart: always, volumes: ["one:/a", "two:/b"] }
volumes: { one: {}, two: {} }
`,
  });
  const applied = await fleet.windlass('apply', '--yes');
  expect(applied.code, applied.out + applied.err).toBe(0);
  const mounts = ['-v', `${STACK}_one:/a`, '-v', `${STACK}_two:/b`];
  docker(
    'run',
    '-d',
    `--name=${USERS[1]}`,
    '--network=none',
    '--restart=always',
    '--stop-timeout=0',
    ...mounts,
    IMAGE,
    'sleep',
    '1d',
  );
  write('archived');
  const backedUp = await fleet.windlass('backup', STACK);
  expect(backedUp.code, backedUp.err).toBe(0);
  archive = backedUp.out.trim();
});
afterAll(async () => {
  try {
    docker('rm', '-f', ...USERS);
    await fleet.dispose();
  } finally {
    await engine?.stop();
  }
});

it('starts no container on the mixture when the process died too, and then finishes', async () => {
  write('live');
  expect(await startRestore('reboot', HALFWAY).exited).toEqual([null, 'SIGKILL']);
  await engine?.restart();
  expect(listStates()).toEqual(['exited no', 'exited no']);
  expect(await startRestore('reboot').exited).toEqual([0, null]);
  expect([readContents(), listStates()]).toEqual([Array(4).fill('archived'), Array(2).fill('running always')]);
});

it('rolls back once the engine is back when the process lost it', async () => {
  write('live');
  const { child, exited } = startRestore('outage', { ...HALFWAY, KILL_SIGNAL: 'SIGSTOP' });
  await expect
    .poll(() => readFileSync(`/proc/${child.pid}/status`, 'utf8'), { timeout: 480_000 })
    .toMatch(/State:\s+T/);
  await engine?.restart(async () => {
    child.kill('SIGCONT');
    expect(await exited).toEqual([1, null]);
  });
  expect(listStates()).toEqual(['exited no', 'exited no']);
  expect(await startRestore('outage').exited).toEqual([1, null]);
  expect([readContents(), listStates()]).toEqual([Array(4).fill('live'), Array(2).fill('running always')]);
});
