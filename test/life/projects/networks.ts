// Projects with each kind of network, address and port.
import { app, type Batch, compose, db, IMAGE, reach, server, simple } from '../project.ts';

const declareSubnet = (subnet: string) => ({
  subnet: `${subnet}.0/24`,
  ip_range: `${subnet}.128/25`,
  gateway: `${subnet}.1`,
});

export const NETWORKS: Batch = {
  livesOnFrom: 'takeover',
  isProtected: false,
  projects: [
    {
      name: 'renamed-network',
      files({ subnet }, version) {
        const network = version < 3 ? 'back' : 'lan';
        return {
          'compose.yaml': compose(
            { app: app({ networks: [network], ...reach('db') }), db: db({ networks: [network] }) },
            { networks: { [network]: { ipam: { config: [declareSubnet(subnet)] } } } },
          ),
        };
      },
    },
    {
      name: 'fixed-addresses',
      files({ name, subnet }) {
        const prefix = `fd00:${subnet.replaceAll('.', ':')}:`;
        const own = {
          ipv4_address: `${subnet}.10`,
          ipv6_address: `${prefix}:10`,
          link_local_ips: ['169.254.7.7'],
          mac_address: '02:00:00:00:00:10',
          aliases: ['shop'],
          priority: 10,
          driver_opts: { 'example.option': 'kept' },
        };
        const ipam = {
          driver: 'default',
          options: { example: 'kept' },
          config: [
            { ...declareSubnet(subnet), aux_addresses: { printer: `${subnet}.5` } },
            { subnet: `${prefix}:/64` },
          ],
        };
        const front = {
          name: `${name}-front`,
          driver: 'bridge',
          driver_opts: { 'com.docker.network.driver.mtu': '1400' },
          enable_ipv6: true,
          attachable: true,
          labels: { zone: 'front' },
          ipam,
        };
        return {
          'compose.yaml': compose(
            { app: app({ networks: { front: own, default: {} }, ...reach('db') }) },
            { networks: { front, default: { internal: true } } },
          ),
        };
      },
    },
    {
      name: 'ports-and-names',
      files: ({ name, port }) => ({
        'compose.yaml': compose({
          app: app({
            container_name: `${name}-shop`,
            hostname: 'shop',
            domainname: 'example.invalid',
            mac_address: '02:00:00:00:00:20',
            dns: ['127.0.0.1'],
            dns_opt: ['ndots:2'],
            dns_search: ['example.invalid'],
            extra_hosts: { printer: '192.0.2.7' },
            expose: ['9000'],
            ports: [
              `127.0.0.1:${port}:53/udp`,
              {
                name: 'web',
                mode: 'host',
                host_ip: '127.0.0.1',
                target: 80,
                published: `${port}`,
                protocol: 'tcp',
                app_protocol: 'http',
              },
            ],
          }),
        }),
      }),
    },
    {
      name: 'external-networks',
      files: ({ name }) => ({
        'compose.yaml': compose(
          {
            app: app({
              networks: ['proxy', 'legacy'],
              external_links: [`${name}-outsider:outsider`],
              ...reach('outsider'),
            }),
          },
          {
            networks: {
              proxy: { external: true, name: `${name}-proxy` },
              legacy: { external: { name: `${name}-legacy` } },
            },
          },
        ),
      }),
      externals: ({ name }) => [
        ['network', 'create', `${name}-proxy`],
        ['network', 'create', `${name}-legacy`],
        ['run', '--detach', '--interactive', '--name', `${name}-outsider`, '--network', `${name}-proxy`, IMAGE],
      ],
    },
    simple('default-bridge', {
      app: app({ network_mode: 'bridge', links: ['other'], ...reach('other') }),
      other: server({ network_mode: 'bridge' }),
      db: db({ network_mode: 'none' }),
    }),
    {
      ...simple(
        'interfaces',
        {
          app: app({
            networks: { default: { interface_name: 'lan0' }, uplink: { interface_name: 'wan0', gw_priority: 5 } },
          }),
        },
        { networks: { uplink: { enable_ipv4: true } } },
      ),
      needsNewest: true,
    },
  ],
};
