// Tests on a real engine that safe updates work for a stack with everything that home labs give one.
import { chmodSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { stringify } from 'yaml';
import { docker, Fleet } from '../e2e/fleet.ts';
import { runInProcess } from '../e2e/in-process.ts';
import { PROTECTED } from '../protect.ts';

const [APP, DB] = ['wlt-lab-app', 'wlt-lab-db'];
const BASE = { image: 'windlass-test/busybox:1', stop_grace_period: '0s', restart: 'unless-stopped' };
const run = (script) => ({ ...BASE, command: ['sh', '-exc', `${script}; exec sleep 3600`] });

it('imitates the host, leaves out the VPN, copies the database, and touches none of them', async () => {
  const fleet = new Fleet({ settings: PROTECTED });
  onTestFinished(() => fleet.dispose());
  fleet.owns(`${APP}-drill`, `${DB}-drill`, APP, DB);
  const [host, config] = [join(fleet.dir, 'host'), join(fleet.dir, 'controller.yaml')];
  const media = join(host, 'media');
  mkdirSync(media, { recursive: true });
  chmodSync(media, 0o777);
  for (const name of ['app.conf', 'token']) writeFileSync(join(host, name), 'set');
  const controller = {
    state: fleet.state,
    sources: [{ url: fleet.clone, ref: 'main' }],
    reconcile: { settle: '2s' },
    archives: { hostRoots: [host] },
  };
  writeFileSync(config, stringify({ apiVersion: 'windlass/v1', kind: 'Controller', ...controller }));
  const windlass = (...args) => runInProcess([...args, '--config', config]);

  const push = (version, last = 'true') => {
    const needs = `grep set /app.conf; grep set /run/secrets/token; test -e /etc/localtime; touch /media/${version}`;
    const services = {
      vpn: {
        ...run('ip link set lo mtu 1400; touch /up'),
        cap_add: ['NET_ADMIN'],
        networks: ['backend'],
        healthcheck: { test: 'test -e /up', interval: '1s', start_period: '5m' },
      },
      app: {
        ...run(`${needs}; wget -qO- http://${DB}-store-1/rows; ${last}`),
        user: '1234',
        network_mode: 'service:vpn',
        depends_on: { vpn: { condition: 'service_healthy' } },
        volumes: [`${media}:/media`, `${host}/app.conf:/app.conf:ro`, '/etc/localtime:/etc/localtime:ro'],
        secrets: ['token'],
      },
    };
    const settings = { dependsOn: [DB], safeUpdates: true, backup: { volumes: { exclude: [media] } } };
    const hooks = {
      test: [{ exec: { service: 'app', command: ['sh', '-c', 'wget -qO- http://store/rows; ls /media'] } }],
    };
    fleet.push({
      [`${DB}/compose.yaml`]: stringify({
        services: { store: { ...run('touch /data/rows; httpd -h /data'), volumes: ['data:/data'] } },
        volumes: { data: {} },
        networks: { default: { internal: true } },
      }),
      [`${APP}/compose.yaml`]: stringify({
        services,
        networks: { backend: { name: `${DB}_default`, external: true } },
        secrets: { token: { file: join(host, 'token') } },
      }),
      [`${APP}/stack.yaml`]: stringify({ apiVersion: 'windlass/v1', kind: 'Stack', ...settings, hooks }),
    });
  };
  const write = (text) => docker('exec', `${DB}-store-1`, 'sh', '-c', `echo ${text} >/data/rows`);
  const expectApply = async (code) => {
    const result = await windlass('apply', '--yes');
    expect(result.code, result.out + result.err).toBe(code);
    return result.out + result.err;
  };
  push('one');
  await expectApply(0);
  write('archived');
  writeFileSync(join(media, 'film'), '');

  push('broken', 'false');
  expect(await expectApply(1)).toContain('REHEARSAL_FAILED');
  expect(readdirSync(media).sort()).toEqual(['film', 'one']);

  write('live');
  push('two');
  await expectApply(0);
  const runs = JSON.parse((await windlass('history', APP, '-o', 'json')).out);
  expect(runs.find(({ rehearsal }) => rehearsal).hooks[0].actions[0].tail).toEqual(['archived', 'one', 'two']);
  for (const list of [
    ['ps', '-a'],
    ['volume', 'ls'],
    ['network', 'ls'],
  ])
    expect(docker(...list, '-q', '--filter', 'name=wlt-lab-.*-drill')).toBe('');
}, 900_000);
