// Tests the choice of subnets for temporary stacks.
import { expect, it } from 'vitest';
import { isScratchNetwork, listSpareSubnets, parseRoutes } from '../../src/core/spare-subnets.ts';

const COPY = { Name: 'copy', Internal: true, Options: { 'com.docker.network.bridge.inhibit_ipv4': 'true' } };
const TRIE = `Id 52:
  |-- 172.16.0.0
     /12 universe UNICAST
Main:
  +-- 0.0.0.0/0 3 0 5
     |-- 0.0.0.0
        /1 universe UNICAST
        /0 universe UNICAST
     +-- 10.255.255.0/24 2 0 2
        |-- 10.255.255.0
           /32 link BROADCAST
           /24 link UNICAST
`;

it('reads the routes of all tables, without the default ones', () => {
  expect(parseRoutes(TRIE)).toEqual(['172.16.0.0/12', '10.255.255.0/32', '10.255.255.0/24']);
});

it('avoids routes and other networks', () => {
  expect(listSpareSubnets(COPY, [...parseRoutes(TRIE), '10.255.254.8/29'])[0]).toBe('10.255.253.0/24');
  expect(listSpareSubnets(COPY, ['10.0.0.0/8', '172.16.0.0/12', '198.18.0.0/15'])).toEqual([]);
});

it('gives no private range to a network that the host routes to', () => {
  expect(listSpareSubnets({ Name: 'boot' }, []).filter((subnet) => !subnet.startsWith('198.'))).toEqual([]);
});

it('leaves the networks of live stacks to the engine', () => {
  expect(isScratchNetwork(COPY)).toBe(true);
  expect(isScratchNetwork({ Name: 'shop_default', Internal: true })).toBe(false);
});
