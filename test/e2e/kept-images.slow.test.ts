// Built images stay while a rollback or a backup needs them, and go afterwards. The test suits both image stores.
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { docker, Fleet } from './fleet.ts';

const STACK = 'wlt-kept-images';
const LABEL = `label=com.docker.compose.project=${STACK}`;
const COMPOSE = `services:
  app: { build: ., command: sleep 1d, network_mode: none, stop_grace_period: 0s, volumes: ["data:/data"] }
volumes: { data: {} }
`;

const listImages = () => new Set(docker('images', '-q', '--no-trunc', '-f', LABEL).split('\n').filter(Boolean));

it('takes over a project that was built twice, and keeps only the images that are needed', async () => {
  const fleet = new Fleet({ settle: '100ms' });
  onTestFinished(async () => {
    await fleet.dispose();
    for (const id of listImages()) docker('rmi', '-f', id);
  });
  const run = async (...args: string[]): Promise<string> => {
    const { code, out, err } = await fleet.windlass(...args);
    expect(code, out + err).toBe(0);
    return out.trim();
  };
  const push = (version: number): string =>
    fleet.push({
      [`stacks/${STACK}/compose.yaml`]: COMPOSE,
      [`stacks/${STACK}/stack.yaml`]: 'apiVersion: windlass/v1\nkind: Stack\nadopt: true\n',
      [`stacks/${STACK}/Dockerfile`]: 'FROM windlass-test/busybox:1\nCOPY version /\n',
      [`stacks/${STACK}/version`]: `${version} ${fleet.dir}`,
    });
  const release = async (version: number): Promise<string> => {
    push(version);
    await run('apply', '--yes');
    return docker('inspect', '-f', '{{.Image}}', `${STACK}-app-1`);
  };

  push(1);
  const cwd = join(fleet.clone, 'stacks', STACK);
  for (const _ of [1, 2]) execFileSync('docker', ['compose', 'up', '-d', '--build'], { cwd, stdio: 'pipe' });
  const first = await release(1);
  const archive = await run('backup', STACK);
  const second = await release(2);
  const third = await release(3);
  docker('image', 'prune', '--force', '--filter', LABEL);
  expect(listImages()).toEqual(new Set([first, second, third]));

  await run('backups', 'remove', archive, '--yes');
  const fourth = await release(4);
  expect(listImages()).toEqual(new Set([third, fourth]));
});
