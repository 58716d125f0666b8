// Tests that the copy of a drill or rehearsal keeps nothing that reaches the host or another stack.
import { describe, expect, it } from 'vitest';
import { confineJob } from '../../../src/core/hook/confine-job.ts';
import { listHostAccess } from '../../../src/core/host-access/compose-access.ts';
import { toAnonymousKey } from '../../../src/core/render/private-data.ts';
import { sandboxProject } from '../../../src/core/render/sandbox.ts';

const bind = (source, target) => ({ type: 'bind', source, target });
function sandbox(model, more = {}) {
  const input = { providers: ['pg-drill'], directory: '/scratch', isSwarm: false, ...more };
  const { text, ...rest } = sandboxProject(JSON.stringify({ name: 'shop-drill', ...model }), input);
  return { ...rest, model: JSON.parse(text) };
}
const rehearsal = { memoryBytes: 1_000 };

describe('a sandboxed project', () => {
  const { model, omitted } = sandbox({
    services: {
      web: {
        image: 'web:1',
        container_name: 'web',
        ports: [{ target: 80, published: '80' }],
        labels: { 'traefik.enable': 'true' },
        deploy: { replicas: 2, labels: { 'traefik.enable': 'true' } },
        logging: { driver: 'gelf' },
        environment: { RATIO: '1' },
        sysctls: { 'net.ipv6.conf.all.disable_ipv6': '0', 'net.core.somaxconn': '9' },
        networks: { proxy: { ipv4_address: '10.9.8.7', aliases: ['web'] }, database: null },
        secrets: [{ source: 'own' }, { source: 'host' }],
        volumes: [
          { type: 'volume', source: 'data', target: '/data' },
          bind('/scratch/conf', '/conf'),
          bind('/scratch/../etc', '/etc/host'),
          bind('/scratchpad', '/pad'),
          bind('/var/run/docker.sock', '/var/run/docker.sock'),
        ],
      },
      metrics: { image: 'metrics:1', network_mode: 'host' },
      old: { image: 'old:1', network_mode: 'bridge' },
      side: {
        image: 'side:1',
        network_mode: 'service:web',
        cap_drop: ['ALL'],
        cap_add: ['CHOWN', 'NET_ADMIN', 'NET_RAW'],
      },
    },
    networks: {
      proxy: { name: 'proxy', external: true, ipam: { config: [{ subnet: '10.9.8.0/24' }] } },
      database: { name: 'pg-drill_default', driver: 'macvlan' },
    },
    volumes: {
      data: { name: 'precious', external: true },
      nas: { name: 'nas', driver_opts: { type: 'nfs', device: ':/export' } },
      'windlass-anonymous-0123456789ab': { name: 'shop_data' },
    },
    secrets: { own: { file: '/scratch/password' }, host: { file: '/etc/shadow' } },
  });

  it('gets networks without a way out or an address of the host, and joins those of its providers', () => {
    const closed = {
      internal: true,
      enable_ipv6: false,
      driver_opts: { 'com.docker.network.bridge.inhibit_ipv4': 'true' },
    };
    expect(model.networks).toEqual({
      proxy: { name: 'shop-drill_proxy', ...closed },
      database: { name: 'pg-drill_default', external: true },
      default: { name: 'shop-drill_default', ...closed },
    });
    expect(model.services.web.networks).toEqual({ proxy: { aliases: ['web'] }, database: null });
    expect(model.services.web.sysctls).toEqual({ 'net.core.somaxconn': '9' });
    expect(Object.values(model.services).map((service) => service.network_mode)).toEqual([
      undefined,
      undefined,
      undefined,
      'service:web',
    ]);
    expect(model.services.side).toMatchObject({ cap_add: ['CHOWN'], cap_drop: ['ALL', 'NET_RAW'] });
  });

  it('mounts only its own volumes and files, and says what it has left out', () => {
    expect(Object.values(model.volumes)).toEqual(
      ['data', 'nas', 'windlass-anonymous-0123456789ab'].map((key) => ({ name: `shop-drill_${key}` })),
    );
    expect(model.services.web.volumes.map(({ target }) => target)).toEqual(['/data', '/conf']);
    expect([Object.keys(model.secrets), model.services.web.secrets]).toEqual([['own'], [{ source: 'own' }]]);
    expect(omitted).toEqual(
      expect.arrayContaining([
        'service web controls Docker through /var/run/docker.sock',
        'secret host reads the host path /etc/shadow',
        'network proxy is shared with other stacks',
      ]),
    );
  });

  it('has no labels, published ports or fixed names', () => {
    const { labels, ports, container_name, logging, deploy } = model.services.web;
    expect([labels, ports, container_name, logging, deploy]).toEqual([
      undefined,
      undefined,
      undefined,
      undefined,
      { replicas: 2 },
    ]);
  });

  it.each([
    { privileged: true },
    { pid: 'host' },
    { ipc: 'container:shop-db-1' },
    { cap_add: ['SYS_ADMIN'] },
    { security_opt: ['seccomp=unconfined'] },
    { runtime: 'other' },
    { devices: [{ source: '/dev/sda', target: '/dev/sda' }] },
    { volumes_from: ['container:shop-db-1'] },
    { use_api_socket: true },
    { post_start: [{ command: ['true'], privileged: true }] },
    { pre_start: [{ command: ['true'], privileged: true }] },
    { pre_start: [{ command: ['true'], network_mode: 'host' }] },
    { deploy: { resources: { reservations: { devices: [{ capabilities: ['gpu'] }] } } } },
    { build: { context: '/scratch', network: 'host', ssh: ['default'], cache_from: ['type=local,src=/etc'] } },
    { a_key_of_a_later_compose: true },
  ])('drops and reports %j', (fields) => {
    const { model, omitted } = sandbox({ services: { web: { image: 'web:1', ...fields } } }, { rehearsal });
    expect(listHostAccess(model, { project: 'shop-drill', folders: ['/scratch'] })).toEqual([]);
    expect(omitted).not.toEqual([]);
  });

  it('keeps a hook without its access to the host, and gives it the images of the copy', () => {
    const hooks = [
      { command: ['migrate'], image: 'app:1', privileged: true },
      { image: 'tool:1', user: '1' },
      { image: 'other:1' },
    ];
    const services = {
      web: { image: 'app:1', build: { context: '/scratch' }, pre_start: hooks },
      tool: { image: 'tool:1', build: { context: '/scratch' } },
    };
    const { model, omittedByService, unknown } = sandbox({ services });
    expect(model.services.web.pre_start).toEqual([
      { command: ['migrate'] },
      { image: 'shop-drill-tool', user: '1' },
      { image: 'other:1' },
    ]);
    expect(omittedByService).toEqual({ web: ['service web runs a privileged command'] });
    expect(unknown).toEqual([]);
  });

  it.each([{ later: 1 }, { build: { context: '/scratch', later: 1 } }, { pre_start: [{ later: 1 }] }])(
    'tells the unknown key in %j from access to the host',
    (fields) => {
      const { unknown } = sandbox({ services: { web: { image: 'web:1', privileged: true, ...fields } } });
      expect(unknown).toEqual([expect.stringContaining('`later`')]);
    },
  );

  it('keeps the name of a restored anonymous volume', () => {
    const mount = { service: 'web', target: '/data', name: 'f'.repeat(64) };
    const { model } = sandbox(
      { services: {}, volumes: { [toAnonymousKey(mount)]: {} } },
      { private: { anonymous: [mount] } },
    );
    expect(Object.values(model.volumes)).toEqual([{ name: mount.name }]);
  });

  it("builds under its own names, which its other services and builds use instead of the original's", () => {
    const builds = { base: { image: 'shop-base', bases: [] }, web: { image: 'app:1', bases: ['base'] } };
    const { model, images } = sandbox(
      {
        services: {
          base: { build: { context: '/scratch/base' } },
          web: { image: 'app:1', build: { context: '/scratch', tags: ['app:latest'], cache_to: ['cache'] } },
          worker: { image: 'app:1' },
        },
      },
      { rehearsal: { ...rehearsal, builds } },
    );
    expect(model.services.web.image).toBeUndefined();
    expect(model.services.web.build).toEqual({
      context: '/scratch',
      additional_contexts: { 'shop-base': 'docker-image://shop-drill-base' },
    });
    expect(model.services.worker.image).toBe('shop-drill-web');
    expect(confineJob({ sandbox: { images } }, { image: 'app', volumes: null }).image).toBe('shop-drill-web');
  });

  it('cannot be rehearsed with a build from a folder of the host', () => {
    const services = { web: { build: { context: '/srv/app' } } };
    expect(sandbox({ services }, { rehearsal }).obstacles).toEqual(['service web builds from the host path /srv/app']);
    expect(sandbox({ services }).obstacles).toEqual([]);
  });

  it.each([
    [{}, '1000'],
    [{ mem_limit: '500' }, '500'],
    [{ mem_limit: '5000', memswap_limit: '-1' }, '1000'],
    [{ deploy: { resources: { limits: { memory: '5000' }, reservations: { memory: '4000' } } } }, '1000'],
  ])('limits the memory of %j in a rehearsal', (fields, memory) => {
    expect(sandbox({ services: { web: { image: 'web:1', ...fields } } }, { rehearsal }).model.services.web).toEqual({
      image: 'web:1',
      cap_drop: ['NET_RAW'],
      oom_score_adj: 1_000,
      deploy: { resources: { limits: { memory } } },
    });
  });

  it('writes the other limits of a rehearsal in one place, as Compose demands', () => {
    const { web } = sandbox({ services: { web: { image: 'web:1', cpus: 0.5, pids_limit: 500 } } }, { rehearsal }).model
      .services;
    expect(web.deploy.resources.limits).toEqual({ cpus: 0.5, pids: 500, memory: '1000' });
    expect([web.cpus, web.pids_limit]).toEqual([undefined, undefined]);
  });
});

describe('a job of a sandboxed stack', () => {
  const desired = {
    project: 'shop-drill',
    projectDir: '/tree/shop',
    privatePaths: { '/srv/uploads': '/tree/.generation-1/uploads' },
    sandbox: { folders: ['/tree'], omitted: [], images: {} },
  };
  const volumes = [
    'data:/a',
    '/b',
    './sql:/c:ro',
    '/srv/uploads/x:/d',
    '/srv:/e',
    '../../f:/f',
    '~/g:/g',
    '/run/docker.sock:/h',
  ];

  it('mounts no path of the host', () => {
    expect(confineJob(desired, { image: null, volumes }).volumes).toEqual(volumes.slice(0, 4));
    expect(confineJob({ ...desired, sandbox: undefined }, { image: null, volumes }).volumes).toEqual(volumes);
  });
});
