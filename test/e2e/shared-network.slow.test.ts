// Networks that stacks share or replace, with the real Compose.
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

it('stops nothing for a renamed network that the engine refuses', async () => {
  const [project, subnet] = [`${prefix}-lan`, `10.213.${process.pid % 250}.0/24`];
  const apply = (key: string, pools: object[], fields: object = {}) => {
    fleet.push(stack('lan', key, { name: `${project}-${key}`, ipam: { config: pools }, ...fields }));
    return fleet.windlass('apply', '--yes');
  };
  const mtu = (value: string) => ({ driver_opts: { 'com.docker.network.driver.mtu': value } });
  expect(await apply('old', [{ subnet }])).toMatchObject({ code: 0 });
  const readStart = () => docker('inspect', '-f', '{{.State.Running}} {{.State.StartedAt}}', `${project}-app-1`);
  const before = readStart();

  for (const [pools, fields] of [
    [[{ subnet }, { subnet: '10.300.0.0/24' }], {}],
    [[{ subnet }], mtu('large')],
  ] as const) {
    expect(await apply('new', [...pools], fields)).toMatchObject({ code: 1 });
    expect(readStart()).toBe(before);
  }

  expect(await apply('new', [{ subnet }], mtu('1400'))).toMatchObject({ code: 0 });
  expect(docker('network', 'ls', '--filter', `name=${project}`, '--format', '{{.Name}}')).toBe(`${project}-new`);
});
