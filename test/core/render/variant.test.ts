// A variant changes only the requested parts of a resolved project, and keeps the rest of the text intact.
import { describe, expect, it } from 'vitest';
import { hashProject } from '../../../src/core/render/config-hash.ts';
import { buildPortsOverride, withGeneration, withoutPorts } from '../../../src/core/render/variant.ts';

const TEXT = JSON.stringify({
  name: 'shop',
  services: {
    web: {
      container_name: 'web',
      image: 'a',
      ports: [{ target: 80, published: '80' }],
      volumes: [
        { type: 'volume', source: 'data', target: '/data' },
        { type: 'bind', source: '/tree/stacks/shop/conf', target: '/conf' },
        { type: 'bind', source: '/tree/stacks/shop/conf/deeper', target: '/deeper' },
      ],
    },
    side: { image: 'a', environment: { PORTS: '$$5', RATIO: 1e3 }, ports: [{ target: 81, published: '81' }] },
  },
  volumes: { data: { name: 'shop_data', labels: { a: 'b' } }, cache: { name: 'shop_cache' } },
}).replace('1000', '1e3');

describe('a generation', () => {
  const moved = withGeneration(
    TEXT,
    { volumes: { data: 'shop_data_g2', gone: 'x' }, folders: { 'stacks/shop/conf': '.generation-2/stacks/shop/conf' } },
    '/tree',
  );

  it('replaces exactly the listed volumes and folders', () => {
    const read = JSON.parse(moved);
    expect(read.volumes).toEqual({ data: { name: 'shop_data_g2', labels: { a: 'b' } }, cache: { name: 'shop_cache' } });
    expect(read.services.web.volumes.map((mount: { source: string }) => mount.source)).toEqual([
      'data',
      '/tree/.generation-2/stacks/shop/conf',
      '/tree/stacks/shop/conf/deeper',
    ]);
    expect(moved).toContain('"RATIO":1e3');
  });

  it('changes only the hashes of the affected resources', () => {
    const [before, after] = [hashProject(TEXT), hashProject(moved)];
    expect(after.services.get('side')).toEqual(before.services.get('side'));
    expect(after.volumes.get('cache')).toBe(before.volumes.get('cache'));
    expect(after.volumes.get('data')).not.toBe(before.volumes.get('data'));
  });

  it('moves a folder that is written with a trailing slash', () => {
    const text = JSON.stringify({
      services: { db: { volumes: [{ type: 'bind', source: '/tree/db/', target: '/db' }] } },
    });
    const { services } = JSON.parse(withGeneration(text, { volumes: {}, folders: { db: 'staged' } }, '/tree'));
    expect(services.db.volumes[0].source).toBe('/tree/staged');
  });

  it('leaves the text unchanged if it is empty', () => {
    expect(withGeneration(TEXT, { volumes: {}, folders: {} }, '/tree')).toBe(TEXT);
  });
});

describe('ports of a variant', () => {
  it('replace the ports of the listed service only', () => {
    const variant = { ports: { web: ['8080:80'] } };
    const bare = JSON.parse(withoutPorts(TEXT, variant)!);
    expect(bare.services.web.ports).toBeUndefined();
    expect(bare.services.web.container_name).toBe('web');
    expect(bare.services.side.ports).toHaveLength(1);
    expect(buildPortsOverride(TEXT, variant)).toBe('{"services":{"web":{"ports":["8080:80"]}}}');
  });

  it('are dropped with the container names if the variant is isolated', () => {
    const bare = JSON.parse(withoutPorts(TEXT, { isolated: true })!);
    expect(bare.services.web.ports ?? bare.services.side.ports ?? bare.services.web.container_name).toBeUndefined();
    expect(buildPortsOverride(TEXT, { isolated: true })).toBeNull();
  });

  it('are dropped with the subnets and fixed addresses, which the original holds, if the variant is isolated', () => {
    const text = JSON.stringify({
      services: {
        db: { mac_address: '02:00:00:00:00:01', networks: { inner: { aliases: ['sql'], ipv4_address: '10.9.0.2' } } },
        web: { networks: { inner: null } },
      },
      networks: { inner: { internal: true, ipam: { config: [{ subnet: '10.9.0.0/24' }] } } },
    });
    expect(JSON.parse(withoutPorts(text, { isolated: true })!)).toEqual({
      services: { db: { networks: { inner: { aliases: ['sql'] } } }, web: { networks: { inner: null } } },
      networks: { inner: { internal: true } },
    });
    expect(JSON.parse(withoutPorts(text, { ports: { web: ['80'] } })!)).toEqual(JSON.parse(text));
  });

  it('are unchanged if the variant lists none', () => {
    expect(withoutPorts(TEXT, {})).toBeNull();
    expect(buildPortsOverride(TEXT, {})).toBeNull();
  });

  it('change only the host port if they are a single number and the service has one mapping', () => {
    const overridePorts = (ports: readonly object[], given: readonly string[]) =>
      JSON.parse(buildPortsOverride(JSON.stringify({ services: { web: { ports } } }), { ports: { web: given } })!)
        .services.web.ports;
    const port = { mode: 'ingress', host_ip: '::1', target: 5432, published: '25432', protocol: 'tcp' };
    expect(overridePorts([port], ['25433'])).toEqual([{ ...port, published: '25433' }]);
    expect(overridePorts([port], ['25433:1'])).toEqual(['25433:1']);
    expect(overridePorts([port, port], ['25433'])).toEqual(['25433']);
    expect(overridePorts([], ['25433'])).toEqual(['25433']);
  });
});
