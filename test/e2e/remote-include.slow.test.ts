// A stack that includes a file of another repository, served by a real git daemon.
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { afterAll, expect, it, vi } from 'vitest';
import { docker, Fleet, until } from './fleet.ts';

const PROJECT = `wlt-include${process.pid}`;
const PORT = 23_917;
const [fleet, upstream] = [new Fleet({ settle: '100ms' }), new Fleet()];
const url = `git://127.0.0.1:${PORT}${upstream.bare}`;
const daemon = join(execFileSync('git', ['--exec-path'], { encoding: 'utf8' }).trim(), 'git-daemon');
const server = spawn(daemon, ['--listen=127.0.0.1', `--port=${PORT}`, '--reuseaddr', '--export-all', upstream.bare]);

afterAll(async () => {
  server.kill();
  await Promise.all([fleet.dispose(), upstream.dispose()]);
});

async function run(...args: string[]): Promise<string> {
  const { code, out, err } = await fleet.windlass(...args);
  expect(code, out + err).toBe(0);
  return out + err;
}

it('reports a mount in the cache, and is healed and backed up without the server', async () => {
  fleet.owns(PROJECT);
  // Compose keeps remote files below the home folder.
  vi.stubEnv('DOCKER_CONFIG', process.env.DOCKER_CONFIG ?? `${process.env.HOME}/.docker`);
  vi.stubEnv('HOME', fleet.dir);
  const web = { image: 'windlass-test/busybox:1', command: 'sleep 1d', stop_signal: 'SIGKILL', network_mode: 'none' };
  const volumes = ['./uploads:/uploads', './compose.yaml:/config:ro', 'data:/data'];
  upstream.push({ 'compose.yaml': JSON.stringify({ services: { web: { ...web, volumes } }, volumes: { data: {} } }) });
  await until(
    () => spawnSync('git', ['ls-remote', url]).status,
    (status) => status === 0,
  );
  fleet.push({ [`${PROJECT}/compose.yaml`]: `include: ['${url}#main:compose.yaml']\n` });
  const warnings = (await run('apply', '--yes')).split('\n').filter((line) => line.includes('cache of remote files'));
  expect(warnings).toEqual([expect.stringContaining('/uploads')]);

  server.kill();
  await once(server, 'exit');
  docker('rm', '--force', `${PROJECT}-web-1`);
  await run('run', '--once');
  expect(docker('exec', `${PROJECT}-web-1`, 'echo', 'healed')).toBe('healed');
  // The folder in the cache is in no backup.
  const { code, out, err } = await fleet.windlass('backup', PROJECT);
  expect([code, out + err]).toEqual([1, expect.stringMatching(/the archive is partial: .*uploads/)]);

  fleet.push({ [`${PROJECT}/compose.yaml`]: `include: ['${url}#next:compose.yaml']\n` });
  expect((await fleet.windlass('apply', '--yes')).code).not.toBe(0);
});
