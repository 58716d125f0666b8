// Stacks that share one network, with the real Compose.
import { afterAll, expect, it } from 'vitest';
import { containersOf, docker, Fleet } from './fleet.ts';

const prefix = `wlt-net${process.pid}`;
const fleet = new Fleet();
afterAll(() => fleet.dispose());

const stack = (name: string, key: string, definition: object) => ({
  [`stacks/${prefix}-${name}/compose.yaml`]: JSON.stringify({
    services: { app: { image: 'windlass-test/web:1', stop_grace_period: '0s', networks: [key] } },
    networks: { [key]: { name: prefix, ...definition } },
  }),
});

it('deploys all users of a network in one apply, and keeps it when its creator is uninstalled', async () => {
  fleet.push({
    ...stack('a', 'edge', { external: true }),
    ...stack('b', 'front', {}),
    ...stack('proxy', 'edge', { internal: true }),
  });
  expect(await fleet.windlass('apply', '--yes')).toMatchObject({ code: 0 });
  expect(docker('network', 'inspect', '-f', '{{.Internal}} {{len .Containers}}', prefix)).toBe('true 3');
  const before = containersOf(`${prefix}-b`);

  fleet.push({ [`stacks/${prefix}-proxy`]: null });
  expect(await fleet.windlass('apply', '--yes')).toMatchObject({ code: 0 });
  expect(docker('network', 'inspect', '-f', '{{len .Containers}}', prefix)).toBe('2');
  expect(containersOf(`${prefix}-b`)).toEqual(before);
  expect(await fleet.windlass('plan', '--detailed-exitcode')).toMatchObject({ code: 0 });
});
