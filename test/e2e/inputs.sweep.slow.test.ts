// Builds and heals on the real engine: what only the builder and the network driver can confirm.
import { afterAll, beforeAll, expect, it } from 'vitest';
import { containersOf, docker, Fleet } from './fleet.ts';

const PROJECT = 'wlt-inputs';
const WEB = `${PROJECT}-web-1`;
const COMPOSE = `services:
  base: { build: ./base, image: ${PROJECT}-base, scale: 0, network_mode: none }
  web:
    build: { context: ./web, dockerfile: ../../../docker/web.Dockerfile }
    command: sleep 1d
    stop_grace_period: 0s
    networks: { default: { ipv4_address: 10.213.77.50, aliases: [www] } }
networks: { default: { ipam: { config: [{ subnet: 10.213.77.0/24 }] } } }
`;
const base = (version: number) => ({
  [`stacks/${PROJECT}/base/Dockerfile`]: `FROM windlass-test/busybox:1\nENV BASE=${version}\n`,
});
const fleet = new Fleet({ settle: '100ms' });

async function apply(files: Record<string, string> = {}): Promise<void> {
  fleet.push(files);
  const { code, err } = await fleet.windlass('apply', '--yes');
  expect(code, err).toBe(0);
}

beforeAll(async () => {
  fleet.owns(PROJECT);
  fleet.removeLeftovers();
  await apply({
    ...base(1),
    [`stacks/${PROJECT}/compose.yaml`]: COMPOSE,
    [`stacks/${PROJECT}/web/page`]: 'hello',
    'docker/web.Dockerfile': `FROM ${PROJECT}-base\nCOPY page /page\n`,
  });
});
afterAll(async () => {
  await fleet.dispose();
  const images = docker('images', '-q', '--filter', `label=com.docker.compose.project=${PROJECT}`);
  if (images !== '') docker('rmi', '-f', ...new Set(images.split('\n')));
});

it('keeps the container if a changed context builds the same image', { tags: 'release-only' }, async () => {
  const before = containersOf(PROJECT);
  await apply({ [`stacks/${PROJECT}/web/notes`]: 'not copied' });
  expect(containersOf(PROJECT)).toEqual(before);
  expect((await fleet.query('plan', '--detailed-exitcode')).code).toBe(0);
});

it('builds a base image before the service that starts from it', async () => {
  await apply(base(2));
  expect(docker('exec', WEB, 'sh', '-c', 'echo $BASE $(cat /page)')).toBe('2 hello');
});

it('gives a container that was connected by hand its address back', { tags: 'release-only' }, async () => {
  const before = containersOf(PROJECT);
  docker('network', 'disconnect', `${PROJECT}_default`, WEB);
  docker('network', 'connect', '--alias', 'web', '--alias', 'www', `${PROJECT}_default`, WEB);
  await apply();
  const [endpoint] = Object.values(JSON.parse(docker('inspect', '-f', '{{json .NetworkSettings.Networks}}', WEB)));
  expect(endpoint).toMatchObject({
    IPAddress: '10.213.77.50',
    Aliases: expect.arrayContaining(['web', 'www']),
  });
  expect(containersOf(PROJECT)).toEqual(before);
});

it('obeys --without-data although the build of that commit comes out the same', async () => {
  const mount = (volume: string) => ({
    [`stacks/${PROJECT}/compose.override.yaml`]: `services: { web: { volumes: ["${volume}:/data"] } }\nvolumes: { ${volume}: {} }\n`,
    [`stacks/${PROJECT}/stack.yaml`]: 'apiVersion: windlass/v1\nkind: Stack\nonDataLeft: refuse\n',
    [`stacks/${PROJECT}/web/notes`]: volume,
  });
  await apply(mount('old'));
  docker('exec', WEB, 'touch', '/data/row');
  fleet.push(mount('new'));
  const { code, err } = await fleet.windlass('apply', PROJECT, '--without-data', '--yes');
  expect(code, err).toBe(0);
  expect(docker('exec', WEB, 'ls', '/data')).toBe('');
});
