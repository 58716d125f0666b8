// Tests which host name a service is asked under, which redirects are followed, and what counts as an installer.
import { expect, it } from 'vitest';
import { findRedirect, isInstaller } from '../../../src/core/ask/pages.ts';
import { findProxiedPorts, findPublicHosts, listAskedServices } from '../../../src/core/ask/settings.ts';

it.each([
  [{ labels: { 'traefik.http.routers.a.rule': 'Host(`a.example.com`) && PathPrefix(`/`)' } }, 'a.example.com'],
  [{ deploy: { labels: { 'traefik.http.routers.a.rule': 'Host("a.example.com", "b")' } } }, 'a.example.com'],
  [{ labels: { 'traefik.http.routers.a.rule': 'HostRegexp(`.+`)' } }, undefined],
  [{ labels: { caddy_0: 'https://a.example.com, b.example.com' } }, 'a.example.com'],
  [{ labels: { caddy: ':80' } }, undefined],
  [{ environment: { VIRTUAL_HOST: '*.example.com,a.example.com' } }, 'a.example.com'],
  [{ environment: { VIRTUAL_HOST: 'a.example.com:99999' } }, undefined],
  [{ environment: { VIRTUAL_HOST: '999.1.1.1' } }, undefined],
])('finds the public name in %j', (service, host) => {
  expect(findPublicHosts({ services: { web: service } }).web).toBe(host);
});

it.each([
  ['http://localhost/', 302, '/login?next=1', 'http://localhost/login?next=1'],
  ['http://localhost/', 301, 'https://wiki.example.com/Main', 'https://wiki.example.com/Main'],
  ['http://localhost/', 302, 'https://blog.example.com/', 'https://blog.example.com/'],
  ['http://localhost/', 302, 'https://blog.example.com/install.php', 'https://blog.example.com/install.php'],
  ['http://localhost/', 302, 'https://sso.example.com/authorize', undefined],
  ['https://a.example.com/', 302, 'https://a.example.com/home', 'https://a.example.com/home'],
  ['https://a.example.com/', 301, 'https://b.example.com/', undefined],
  ['http://localhost/', 301, 'file:///', undefined],
  ['http://localhost/', 302, 'http://[', undefined],
  ['http://localhost/', 201, '/new', undefined],
])('goes from %s with %i and %s to %s', (from, status, location, to) => {
  expect(findRedirect(new URL(from), status, location, from.startsWith('https'))?.href).toBe(to);
});

it.each([
  ['/wp-admin/install.php', '', true],
  ['/wp-admin/setup-config.php', '', true],
  ['/setup', '', true],
  ['/', '<title>Installation - Gitea</title><input name="db_passwd" type="password">', true],
  ['/', '<a href="/mw-config/index.php">set up the wiki</a>', true],
  ['/', '<title>Installation | Manual</title><a href="/install">', false],
  ['/login', '<title>Sign in</title><input type="password">', false],
  ['/blog/my-setup', '', false],
])('tells whether %s with %j is an installer', (path, html, expected) => {
  expect(isInstaller(path, html)).toBe(expected);
});

it('asks neither one-shots, databases, nor a service that shares its ports with one that is turned off', () => {
  const service = (name, more = {}) => ({ name, oneShot: null, replicas: 1, fields: {}, ...more });
  const services = [
    service('constructor'),
    service('migrate', { oneShot: true }),
    service('db'),
    service('vpn'),
    service('mail', { fields: { network_mode: 'service:vpn' } }),
  ];
  const stack = { layout: { kind: 'compose' }, databases: { db: 'postgres' }, ask: { mail: false } };
  expect(listAskedServices(stack, { services })).toEqual([
    { name: 'constructor', paths: ['/'], host: null, routedPorts: [], waitMs: null },
  ]);
});

it.each([
  [{ labels: { 'traefik.http.services.web.loadbalancer.server.port': '3000' } }, [3000]],
  [{ labels: { 'caddy.reverse_proxy': '{{upstreams https 8443}}' } }, [8443]],
  [{ environment: { VIRTUAL_PORT: '81' } }, [81]],
  [{ labels: { 'caddy.reverse_proxy': '{{upstreams}}' } }, undefined],
])('finds the port to which a proxy sends the requests for %j', (service, ports) => {
  expect(findProxiedPorts({ services: { web: service } }).web).toEqual(ports);
});
