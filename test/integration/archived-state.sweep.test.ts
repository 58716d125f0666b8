// Tests on a real engine that an archive outlives the loss of its images and of its stack's storage.
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { docker, Fleet } from '../e2e/fleet.ts';
import { PROTECTED } from '../protect.ts';
import { findServerProgram, REGISTRY_PASSWORD, type RunningServer, startRegistry } from '../servers.ts';

const PREFIX = 'wlt-archived-state';
const IDLE = 'network_mode: none, stop_grace_period: 0s, command: sleep 1d';
const HEAD = 'apiVersion: windlass/v1\nkind: Stack\n';
const program = findServerProgram('docker-registry');

let fleet: Fleet;
let registry: RunningServer;
beforeAll(async () => {
  fleet = new Fleet({ settle: '100ms', settings: PROTECTED });
  registry = await startRegistry(program.path, ['ci']);
  vi.stubEnv('DOCKER_CONFIG', fleet.dir);
  const auth = Buffer.from(`ci:${REGISTRY_PASSWORD}`).toString('base64');
  writeFileSync(
    join(fleet.dir, 'config.json'),
    JSON.stringify({ auths: { [`127.0.0.1:${registry.port}`]: { auth } } }),
  );
});
afterAll(async () => {
  await fleet.dispose();
  await registry.stop();
  const images = docker('images', '-aq', '--filter', `label=${PREFIX}`).split('\n').filter(Boolean);
  if (images.length > 0) docker('rmi', '-f', ...new Set(images));
});

async function run(...args: string[]): Promise<string> {
  const result = await fleet.windlass(...args);
  expect(result).toMatchObject({ code: 0 });
  return result.out.trim();
}

it('pulls the archived image by digest after its tag has moved', async () => {
  const stack = `${PREFIX}-image`;
  const image = `127.0.0.1:${registry.port}/team/app:latest`;
  const publish = (version: string): string => {
    const container = docker(
      'create',
      '--label',
      `${PREFIX}=1`,
      '-e',
      `V=${version}`,
      'windlass-test/busybox:1',
      'true',
    );
    const id = docker('commit', container, image);
    docker('rm', container);
    docker('push', image);
    return id;
  };
  const archived = publish('1');
  fleet.owns(stack, `${stack}-drill`);
  fleet.push({
    [`stacks/${stack}/compose.yaml`]: `services:\n  web: { image: "${image}", ${IDLE}, healthcheck: { test: test $$V = 1, interval: 1s } }\n`,
  });
  await run('apply', stack, '--yes');
  await run('backup', stack);
  const newer = publish('2');
  docker('rm', '-f', `${stack}-web-1`);
  docker('rmi', '-f', archived);
  // Only the archived image passes the health check.
  expect(JSON.parse(await run('backups', 'drill', stack, '-o', 'json'))).toMatchObject({ outcome: 'verified' });
  expect(docker('inspect', '-f', '{{.Id}}', image)).toBe(newer);
});

it('keeps the last backup of a volume or folder that a new service has initialised again', {
  tags: 'release-only',
}, async () => {
  const mounts = { [`${PREFIX}-volume`]: 'data', [`${PREFIX}-folder`]: './data' };
  const stacks = Object.keys(mounts);
  fleet.owns(...stacks);
  for (const [stack, source] of Object.entries(mounts))
    fleet.push({
      [`stacks/${stack}/compose.yaml`]: `services:\n  web: { image: windlass-test/busybox:1, ${IDLE}, volumes: ["${source}:/data"] }\n${source === 'data' ? 'volumes: { data: {} }\n' : ''}`,
      [`stacks/${stack}/stack.yaml`]: `${HEAD}group: data\nbackup: { keep: { last: 1 } }\n`,
    });
  const writeAndBackUp = (text: string) =>
    Promise.all(
      stacks.map((stack) => {
        docker('exec', `${stack}-web-1`, 'sh', '-c', `echo ${text} > /data/rows`);
        return run('backup', stack);
      }),
    );
  await run('apply', ...stacks, '--yes');
  await writeAndBackUp('one order');
  const real = await writeAndBackUp('two orders');
  docker('rm', '-f', ...stacks.map((stack) => `${stack}-web-1`));
  docker('volume', 'rm', `${PREFIX}-volume_data`);
  rmSync(join(fleet.state, 'stacks', `${PREFIX}-folder`, 'tree', 'stacks', `${PREFIX}-folder`, 'data'), {
    recursive: true,
  });
  await run('apply', ...stacks, '--yes', '--without-data');
  await writeAndBackUp('no orders');
  const newest = await writeAndBackUp('one new order');
  await run('backups', 'prune', '--yes');
  const listed: { id: string; stack: string }[] = JSON.parse((await fleet.query('backups', 'list', '-o', 'json')).out);
  const kept = listed.filter(({ stack }) => stacks.includes(stack)).map(({ id }) => id);
  expect(kept.sort()).toEqual([...real, ...newest].sort());
});
