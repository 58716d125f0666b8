// Tests what a heal connects a container with.
import { expect, it } from 'vitest';
import { readEndpoint } from '../../../src/core/render/endpoint.ts';

const web = { name: 'shop-web-1', service: 'web', number: 1 };
const containers = [web, { name: 'shop-db-1', service: 'db', number: 1 }];
const front = { priority: 5, aliases: ['www'], ipv4_address: '10.0.0.5', interface_name: 'eth7', gw_priority: 2 };
const model = {
  name: 'shop',
  services: {
    web: {
      mac_address: '02:00:00:00:00:01',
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
    macAddress: '02:00:00:00:00:01',
    driverOptions: { 'com.docker.network.endpoint.ifname': 'eth7' },
    gatewayPriority: 2,
    links: ['shop-db-1:sql', 'shop-db-1:db-1', 'shop-db-1:shop-db-1', 'cache:cache'],
  });
});

it('gives the MAC address of the service only to the network with the highest priority', () => {
  expect(readEndpoint(model, web, 'back', containers).macAddress).toBeUndefined();
});
