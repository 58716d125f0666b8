// Tests that a copy which runs beside its original gets none of its routing, networks and databases.

import { describe, expect, it, onTestFinished } from 'vitest';
import { parseProject } from '../../../src/core/compose/project.ts';
import { listRoutedDatabaseHosts } from '../../../src/core/databases/addresses.ts';
import { isolateProject } from '../../../src/core/render/isolation.ts';
import type { Request } from '../../../src/core/spec/kinds/request.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { leavesIsolation } from '../../../src/operations/hooks/hook-dependencies.ts';
import { uninstall } from '../../../src/operations/lifecycle/uninstall.ts';
import { accountForRequest } from '../../../src/operations/requests/request-account.ts';
import { executeRequestOperation, planRequestOperation } from '../../../src/operations/requests/request-operation.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';
import * as group from './recover-fixture.ts';

const IMAGE = 'image: windlass-test/busybox:1';
const DB = `services: { db: { ${IMAGE}, volumes: ["data:/data"], networks: [default, front] } }
volumes: { data: {} }
networks: { front: { name: front } }
`;
const declareShop = (environment = 'A: b'): string => `services:
  web:
    ${IMAGE}
    volumes: ["data:/data"]
    ports: ["8080:80"]
    networks: [front, db]
    labels: { traefik.enable: "true", team: sales }
    environment: { ${environment} }
volumes: { data: {} }
networks: { front: { name: front, external: true }, db: { name: db_default, external: true } }
`;
const COPY = { stack: 'shop', target: 'copy', ports: { web: ['8081'] } };

async function deployShop(files: Record<string, string> = {}) {
  const world = new RestoreWorld();
  onTestFinished(() => world.dispose());
  for (const commit of [{ 'stacks/db/compose.yaml': DB }, { 'stacks/shop/compose.yaml': declareShop(), ...files }]) {
    world.sim.source.push(commit);
    expect([...(await world.sim.apply())!.failures.values()]).toEqual([]);
  }
  for (const volume of ['shop_data', 'db_data']) world.data.set(volume, 'live');
  const backUp = async (stack: string) => (await world.sim.run(backup(world.ctx, stack, { signal: never }))).archive;
  const plan = (request: object) => world.sim.run(planRequestOperation(world.ctx, request as Request, never));
  let count = 0;
  const execute = async (request: object): Promise<void> => {
    const planned = await plan(request);
    if (planned.kind === 'wait') throw new Error(planned.why);
    await world.sim.run(executeRequestOperation(world.ctx, `r${count++}`, planned.work, { signal: never }));
  };
  const getDesired = (stack: string) => world.ctx.deps.store.applied(stack)!.desired;
  const listNetworks = (stack: string): string[] =>
    getDesired(stack)
      .services.flatMap(({ networks }) => networks.map(({ name }) => name))
      .sort();
  return { world, archive: await backUp('shop'), backUp, plan, execute, getDesired, listNetworks };
}

describe('a copy', () => {
  it.each(['Clone', 'Restore'])('of a %s has its own networks and port, and no routing label', async (kind) => {
    const { world, archive, execute, getDesired, listNetworks } = await deployShop();
    const request = { kind, ...COPY, isolated: true, ...(kind === 'Restore' && { archive }) };
    const account = await world.sim.run(accountForRequest(world.ctx, request as unknown as Request, null, never));
    expect(account.lines.join('\n')).toContain('--no-isolation');
    await execute(request);

    expect(listNetworks('copy')).toEqual(['copy_db_default', 'copy_front']);
    const { labels } = world.sim.world.container('copy-web-1').spec;
    expect(labels['traefik.enable']).toBeUndefined();
    expect(labels['team']).toBe('sales');
    const mayCall = (url: string): boolean => !leavesIsolation(world.ctx.deps, getDesired('copy'), new URL(url));
    expect(mayCall('http://localhost:8081/')).toBe(true);
    expect(mayCall('http://localhost:8080/')).toBe(false);
    expect(mayCall('https://shop.example.com/')).toBe(false);
  });

  it.each([{}, { isolated: false }])('runs as its files say with %j', async (choice) => {
    const { archive, execute, listNetworks } = await deployShop();
    await execute({ kind: 'Restore', ...COPY, archive, ...choice });
    expect(listNetworks('copy')).toEqual(['db_default', 'front']);
  });

  it('is not isolated if git declares it', async () => {
    const { archive, execute, listNetworks } = await deployShop({
      'stacks/copy/compose.yaml': declareShop().replace('8080', '8081'),
    });
    await execute({ kind: 'Restore', ...COPY, archive, isolated: true });
    expect(listNetworks('copy')).toEqual(['db_default', 'front']);
  });

  it('is not isolated if its original is gone', async () => {
    const { world, archive, execute, listNetworks } = await deployShop();
    world.sim.source.push({ 'stacks/shop/compose.yaml': null });
    await world.sim.run(uninstall(world.ctx, world.ctx.deps.store.applied('shop')!, 'test', never));
    await execute({ kind: 'Restore', ...COPY, archive, isolated: true });
    expect(listNetworks('copy')).toEqual(['db_default', 'front']);
  });

  it('stays isolated through its own restores, until a request says otherwise', async () => {
    const { archive, backUp, execute, listNetworks } = await deployShop();
    await execute({ kind: 'Restore', ...COPY, archive, isolated: true });
    const own = { kind: 'Restore', stack: 'copy', archive: await backUp('copy') };
    await execute(own);
    expect(listNetworks('copy')).toEqual(['copy_db_default', 'copy_front']);
    await execute({ ...own, isolated: false });
    expect(listNetworks('copy')).toEqual(['db_default', 'front']);
    // Only the archive knows of the isolation now.
    await execute(own);
    expect(listNetworks('copy')).toEqual(['copy_db_default', 'copy_front']);
  });

  it('meets the other copies of its recovery', async () => {
    const { archive, backUp, execute, listNetworks } = await deployShop();
    await execute({
      kind: 'Recover',
      stacks: ['shop', 'db'],
      archive,
      moreArchives: [await backUp('db')],
      rename: { shop: 'a', db: 'b' },
      ports: { shop: COPY.ports },
      isolated: true,
    });
    expect(listNetworks('a')).toEqual(['a_front', 'b_default']);
    expect(listNetworks('b')).toEqual(['a_front', 'b_default']);
  });

  it.each(['Clone', 'Restore'])('of a %s waits if it names a database by its address', async (kind) => {
    const { archive, plan } = await deployShop({ 'stacks/shop/compose.yaml': declareShop('DB_HOST: 192.0.2.7') });
    const request = { kind, ...COPY, ...(kind === 'Restore' && { archive }) };
    expect(await plan({ ...request, isolated: true })).toMatchObject({ why: expect.stringContaining('192.0.2.7') });
    expect(await plan({ ...request, isolated: false })).toMatchObject({ kind: 'plan' });
  });

  it('waits if it names the published port of a database whose image is not known', async () => {
    const { archive, plan } = await deployShop({
      'stacks/db/compose.yaml': DB.replace('volumes: [', 'ports: ["12379:2379"], volumes: ['),
      'stacks/shop/compose.yaml': declareShop('ENDPOINTS: "http://192.0.2.7:12379"'),
    });
    const planned = await plan({ kind: 'Restore', ...COPY, archive, isolated: true });
    expect(planned).toMatchObject({ why: expect.stringContaining('192.0.2.7') });
  });

  it.each([
    ['/run/mysqld/mysqld.sock:/tmp/db.sock:ro', 'wait'],
    ['/srv/sockets:/var/run/postgresql:ro', 'wait'],
    ['/var/run/docker.sock:/var/run/docker.sock:ro', 'plan'],
    ['data:/var/run/postgresql', 'plan'],
  ])('that mounts %s gets the answer %s', async (mount, kind) => {
    const compose = declareShop().replace('"data:/data"', `"data:/data", "${mount}"`);
    const { archive, plan } = await deployShop({ 'stacks/shop/compose.yaml': compose });
    expect(await plan({ kind: 'Restore', ...COPY, archive, isolated: true })).toMatchObject({ kind });
  });

  it('gets a live provider only if its request names it', async () => {
    const { world, archive } = await group.deployShop();
    const request = { archive, stacks: ['pg', 'api'], rename: { api: 'api2' }, isolated: true };
    await expect(group.planned(world, request)).rejects.toThrow('--integrate api.db=');
    await expect(group.planned(world, { ...request, integrate: { api: { db: 'pg' } } })).resolves.toBeDefined();
    await expect(group.planned(world, { ...request, rename: { api: 'api2', pg: 'pg2' } })).resolves.toBeDefined();
  });
});

describe('the project of a copy', () => {
  const isolation = { original: 'shop', scope: 'copy', avoided: ['copy-net'], joined: { chosen: 'chosen' } };
  const isolate = (web: object, networks = {}) =>
    parseProject(isolateProject(JSON.stringify({ name: 'copy', services: { web }, networks }), isolation, false));

  it.each(['host', 'bridge', 'container:shop-vpn-1', 'proxy'])('leaves the network_mode %s', (mode) => {
    const { web } = isolate({ network_mode: mode }).services;
    expect(web?.network_mode).toBeUndefined();
    expect(web?.networks).toEqual({ default: { aliases: ['shop-web-1'] } });
  });

  it.each(['none', 'service:vpn'])('keeps the network_mode %s', (mode) => {
    expect(isolate({ network_mode: mode }).services['web']).toEqual({ network_mode: mode });
  });

  it.each([
    [
      { name: 'copy_net', internal: true },
      { name: 'copy_net', internal: true },
    ],
    [
      { name: 'chosen', external: true },
      { name: 'chosen', external: true },
    ],
    [{ name: 'copy-net' }, { name: 'copy_copy-net' }],
    [{ name: 'fixed', ipam: { config: [{ subnet: '10.9.0.0/24' }] } }, { name: 'copy_fixed' }],
    [{ name: 'copy_net', driver: 'macvlan' }, { name: 'copy_copy_net' }],
    [{ name: 'host', external: true }, { name: 'copy_host' }],
  ])('turns the network %j into %j', (net, expected) => {
    expect(isolate({ networks: { net: null } }, { net }).networks?.['net']).toEqual(expected);
  });

  it('has nothing by which a proxy finds it, and no name for the host', () => {
    const { web } = isolate({
      labels: { caddy_0: 'shop.example.com', 'traefik.enable': 'false', caddyshack: 'film' },
      deploy: { labels: { 'traefik.http.routers.shop.rule': 'Host(`shop.example.com`)' } },
      environment: { VIRTUAL_HOST: 'shop.example.com', TZ: 'UTC' },
      external_links: ['shop-db-1:db'],
      extra_hosts: ['host.docker.internal=host-gateway'],
    }).services;
    expect(web?.labels).toEqual({ 'traefik.enable': 'false', caddyshack: 'film' });
    expect(web?.deploy?.labels).toEqual({});
    expect(web?.environment).toEqual({ TZ: 'UTC' });
    expect(web?.external_links).toBeUndefined();
    expect(web?.extra_hosts).toEqual(['host.docker.internal=127.0.0.1']);
  });

  it('runs no tunnel client', () => {
    expect(isolate({ image: 'cloudflare/cloudflared:latest' }).services['web']?.deploy?.replicas).toBe(0);
  });
});

it.each([
  ['DATABASE_URL=postgres://shop:secret@db.example.com/shop', ['db.example.com']],
  ['WORDPRESS_DB_HOST=172.17.0.1:3306', ['172.17.0.1']],
  ['redis-cli -h 172.17.0.1 -p 16379', ['172.17.0.1']],
  ['CACHE_HOST=172.17.0.1\nMAIL_HOST=192.0.2.9\nCACHE_PORT=16379', ['172.17.0.1']],
  ['DSN=host=192.0.2.7 user=shop port=5432', ['192.0.2.7']],
  ['[database]\nHOST = 192.0.2.7:3306', ['192.0.2.7']],
  ['mail:\n  host: 192.0.2.9\n  port: 25\nstore:\n  host: 192.0.2.7\n  port: 5432', ['192.0.2.7']],
  ['REDIS_URL=redis://nas:16379', ['nas']],
  ['mail:\n  host: 192.0.2.9\n  port: 25\nstore:\n  host: db\n  port: 5432', []],
  ['redis-server --port 16379', []],
  ['REDIS_URL=redis://localhost:16379', []],
  ['PUBLIC_URL=http://192.0.2.7:8080', []],
  ['REDIS_URL=redis://redis:6379', []],
  ['PGHOST=127.0.0.1', []],
  ['# DB_HOST=db.example.com', []],
  ['db_host = os.environ["DB_HOST"]', []],
  ['const db = { dbHost: process.env.DB_HOST }', []],
  ['SMTP_HOST=mail.example.com', []],
])('finds in %s the outside databases %j', (text, hosts) => {
  expect(listRoutedDatabaseHosts([text], [16379])).toEqual(hosts);
});
