// Compose passes a named volume or a folder on to the anonymous volume that takes its place. A heal must do the same.
import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { docker, Fleet } from './fleet.ts';

const P = `wlt-inherit-${process.pid}`;

it('gives a removed container the inherited storage that still exists', { timeout: 300_000 }, async () => {
  const fleet = new Fleet({ settle: '200ms' });
  onTestFinished(() => fleet.dispose());
  const apply = async (volumes: string[], ...flags: string[]) => {
    const db = { image: 'windlass-test/busybox:1', command: 'sleep 1d', stop_signal: 'SIGKILL', network_mode: 'none' };
    const compose = { services: { db: { ...db, volumes } }, volumes: { data: {} } };
    fleet.push({ [`stacks/${P}/compose.yaml`]: JSON.stringify(compose) });
    const { code, out, err } = await fleet.windlass('apply', P, '--yes', ...flags);
    expect(code, out + err).toBe(0);
  };
  const shell = (script: string) => docker('exec', `${P}-db-1`, 'sh', '-c', script);
  const [kept, gone] = [join(fleet.dir, 'kept'), join(fleet.dir, 'gone')];
  for (const folder of [kept, gone]) mkdirSync(folder);

  await apply(['data:/volume', `${kept}:/kept`, `${gone}:/gone`]);
  shell('echo orders >/volume/file; echo photos >/kept/file');
  await apply(['/volume', '/kept', '/gone']);
  docker('rm', '-f', `${P}-db-1`);
  rmSync(gone, { recursive: true });
  expect((await fleet.windlass('apply', '--yes')).code).toBe(1);
  await apply(['/volume', '/kept', '/gone'], '--without-data');

  expect(shell('cat /volume/file /kept/file')).toBe('orders\nphotos');
  expect((await fleet.windlass('plan', '--detailed-exitcode')).code).toBe(0);
  docker('rm', '-fv', `${P}-db-1`);
});

it('holds a moved mount that Compose would only carry over to the volume of the image', async () => {
  const [stack, fleet] = [`${P}-moved`, new Fleet({ settle: '200ms' })];
  const base = docker('create', 'windlass-test/busybox:1', 'true');
  docker('commit', '-c', 'VOLUME /data', base, `${stack}:1`);
  docker('rm', base);
  onTestFinished(() => void docker('rmi', '-f', `${stack}:1`));
  onTestFinished(() => fleet.dispose());
  const apply = (...volumes: string[]) => {
    const app = { image: `${stack}:1`, pull_policy: 'never', command: 'sleep 1d', stop_signal: 'SIGKILL' };
    const compose = { services: { app: { ...app, network_mode: 'none', volumes } }, volumes: { data: {} } };
    fleet.push({ [`stacks/${stack}/compose.yaml`]: JSON.stringify(compose) });
    return fleet.windlass('apply', stack, '--yes');
  };
  expect((await apply('data:/data')).code).toBe(0);
  docker('exec', `${stack}-app-1`, 'touch', '/data/orders');

  const { code, out, err } = await apply('data:/srv');
  expect(code).toBe(1);
  expect(out + err).toContain('moves from /data to /srv');
  expect((await apply('data:/data', 'data:/srv')).code).toBe(0);
});
