// What test/e2e/host-access.slow.test.ts cannot make today's Compose print.

import { expect, it } from 'vitest';
import { listHostAccess } from '../../src/core/host-access/compose-access.ts';
import { isGranted, parseGrants } from '../../src/core/host-access/grants.ts';
import { warnAboutRootGrants } from '../../src/core/host-access/root-grants.ts';

const list = (service) =>
  listHostAccess({ services: { web: service } }, { project: 'shop', folders: ['/state/tree'] }).map(({ kind }) => kind);

it.each([
  [{ future_key: 'on' }, ['unknown']],
  [{ constructor: 'on' }, ['unknown']],
  [{ build: { context: '/state/tree', future_key: true } }, ['unknown']],
  [{ volumes: [{ type: 'cluster', source: 'disk' }] }, ['unknown']],
  [{ volumes: [{ type: 'bind', source: '/state/tree/../vault' }] }, ['path']],
  [{ volumes: [{ type: 'bind', source: '/state/tree2' }] }, ['path']],
  [{ volumes: [{ type: 'bind', source: '/state/tree/a/../b' }] }, []],
  [{ future_key: false, 'x-note': 'text', privileged: false, devices: [] }, []],
])('judges %j', (service, kinds) => expect(list(service)).toEqual(kinds));

const GRANTS = parseGrants({
  paths: ['/srv/ro:ro', '/srv/rw/'],
  devices: ['/dev/a:r', 'gpus'],
  capabilities: ['net_admin'],
  namespaces: ['network'],
});
const bind = (source: string, more = {}) => ({ volumes: [{ type: 'bind', source, read_only: true, ...more }] });

it.each([
  [bind('/srv/ro/'), true],
  [bind('/srv/rw', { bind: { propagation: 'rslave' } }), true],
  [bind('/srv/rw', { read_only: false }), true],
  [bind('/srv/ro', { read_only: false }), false],
  [bind('/srv/ro', { bind: { recursive: 'writable' } }), false],
  [bind('/srv/rw', { bind: { propagation: 'rshared' } }), false],
  [bind('/srv/rw', { bind: { selinux: 'Z' } }), false],
  ...['/srv', '/srv/rw2', '/srv/rw/below', '/srv/rw/link/..', '/srv/rw:ro', '/dev/a'].map((path) => [
    bind(path),
    false,
  ]),
  [{ build: { context: '/srv/rw' } }, false],
  [{ devices: ['/dev/a:/dev/b:r'] }, true],
  [{ devices: ['/dev/a'] }, false],
  [{ devices: [{ source: '/dev/a', permissions: 'rw' }] }, false],
  [{ devices: ['/dev/b:/dev/a:r'] }, false],
  [{ gpus: [{ count: -1 }] }, true],
  [{ gpus: [{ driver: 'cdi' }] }, false],
  [{ cap_add: ['CAP_NET_ADMIN'] }, true],
  [{ cap_add: ['NET_ADMIN', 'SYS_ADMIN'] }, false],
  [{ cap_add: ['ALL'] }, false],
  [{ network_mode: 'host' }, true],
  [{ network_mode: 'container:other' }, false],
  [{ pid: 'host' }, false],
  [{ privileged: true }, false],
])('admits %j by a grant: %s', (web, isAdmitted) => {
  const found = listHostAccess({ services: { web } }, { project: 'shop', folders: [] });
  expect(found).not.toEqual([]);
  expect(found.every(({ needs }) => isGranted(GRANTS, needs))).toBe(isAdmitted);
});

it.each([
  ...['/var/run/docker.sock:ro', '/var/run:ro', '/:ro', '/etc:ro', '/etc/cron.d', '/state/vault:ro'].map((path) => [
    { paths: [path] },
    1,
  ]),
  [{ paths: ['/srv/media', '/srv/media/films:ro'] }, 1],
  [{ devices: ['/dev/sda:r'], capabilities: ['sys_admin'], namespaces: ['pid'] }, 3],
  [{ paths: ['/etc/localtime:ro', '/lib/modules:ro', '/srv/media', '/home/me/music'] }, 0],
  [{ devices: ['/dev/dri', '/dev/net/tun'], capabilities: ['NET_ADMIN'], namespaces: ['network'] }, 0],
])('finds in %j %i grants that amount to root', (shop, count) => {
  const hostAccess = { allow: [], grants: { shop }, controllerPaths: [], helperImages: [] };
  expect(warnAboutRootGrants({ hostAccess, stateDir: '/state' })).toHaveLength(count);
});
