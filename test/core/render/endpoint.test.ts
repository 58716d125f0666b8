// Tests what a heal connects a container with.
import { expect, it } from 'vitest';
import { readEndpoint } from '../../../src/core/render/endpoint.ts';

const web = { name: 'shop-web-1', service: 'web', number: 1 };
const containers = [web, { name: 'shop-db-1', service: 'db', number: 1 }];
const front = { aliases: ['www'], ipv4_address: '10.0.0.5', interface_name: 'eth7', gw_priority: 2 };
const model = {
  name: 'shop',
  services: {
    web: {
      links: ['db:sql'],
      external_links: ['cache'],
      networks: { back: null, front },
    },
  },
};

it('reads everything that Compose attaches the container with', () => {
  expect(readEndpoint(model, web, 'front', containers)).toEqual({
    aliases: ['shop-web-1', 'web', 'www'],
    ipv4Address: '10.0.0.5',
    driverOptions: { 'com.docker.network.endpoint.ifname': 'eth7' },
    gatewayPriority: 2,
    links: ['shop-db-1:sql', 'shop-db-1:db-1', 'shop-db-1:shop-db-1', 'cache:cache'],
  });
});
