// `windlass run --once` on the real engine, with one process for each pass.
import { afterAll, expect, it } from 'vitest';
import { docker, Fleet, inspect } from './fleet.ts';

const STACK = 'wlt-once';
const compose = (image: string) =>
  `services:\n  web: { image: ${image}, command: sleep 2147483647, network_mode: none, init: true, stop_grace_period: 0s }\n`;
const fleet = new Fleet();
afterAll(() => fleet.dispose());

it('deploys, then heals the applied revision and fails on an invalid commit', async () => {
  fleet.push({ [`stacks/${STACK}/compose.yaml`]: compose('windlass-test/busybox:1') });
  fleet.removeLeftovers();
  const first = await fleet.windlass('run', '--once');
  expect(first.code, first.err).toBe(0);
  docker('rm', '-f', `${STACK}-web-1`);
  fleet.push({ [`stacks/${STACK}/stack.yaml`]: 'kind: [' });
  const second = await fleet.windlass('run', '--once');
  expect([second.code, inspect(`${STACK}-web-1`).State.Running], second.err).toEqual([1, true]);
});
