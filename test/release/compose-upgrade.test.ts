// Deploys across Compose versions on the real engine, and keys that Compose cannot read back from its own output.
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { containersOf, docker, Fleet, inspect, until } from '../e2e/fleet.ts';
import { installCompose } from '../versions/compose.ts';

const NAME = 'wlt-compose-upgrade';
const IDLE = 'image: windlass-test/busybox:1, command: sleep 1d, stop_grace_period: 0s';

let fleet: Fleet;
beforeEach(() => {
  fleet = new Fleet();
  fleet.owns(NAME);
  fleet.removeLeftovers();
  mkdirSync(join(fleet.dir, 'host'));
  vi.stubEnv('DOCKER_CONFIG', installCompose(2, join(fleet.dir, 'docker')));
});
afterEach(async () => {
  await fleet.dispose();
  vi.unstubAllEnvs();
});

const upgrade = () => installCompose(5, join(fleet.dir, 'docker'));

async function apply() {
  const applied = await fleet.windlass('apply', '--yes');
  expect(applied.code, applied.out + applied.err).toBe(0);
  await expectEmptyPlan();
}

async function expectEmptyPlan() {
  const plan = await fleet.windlass('plan', '--detailed-exitcode');
  expect(plan.code, plan.out + plan.err).toBe(0);
}

const stack = (version: string) => ({
  [`stacks/${NAME}/compose.yaml`]: `services:
  app: { ${IDLE}, volumes: ["${fleet.dir}/host:/host"] }
  side: { ${IDLE}, network_mode: "service:app", volumes: ["${fleet.dir}/host:/host:ro"] }
  long: { ${IDLE}, volumes: [{ type: bind, source: ${fleet.dir}/host, target: /host, bind: { propagation: rprivate } }] }
  other: { ${IDLE}, environment: { VERSION: "${version}" } }
networks:
  default: { ipam: { options: { note: only-in-the-output-of-compose-5 } } }
`,
  [`stacks/${NAME}/stack.yaml`]:
    'apiVersion: windlass/v1\nkind: Stack\nhooks:\n  pre_update: [{ exec: { service: app, command: touch /host/updated } }]\n',
});

describe('an upgrade to Compose 5', () => {
  it('recreates nothing, and a later commit only the service that it changes', async () => {
    fleet.push(stack('1'));
    await apply();
    const before = containersOf(NAME);
    upgrade();
    await apply();
    expect(containersOf(NAME)).toEqual(before);
    expect(existsSync(join(fleet.dir, 'host/updated'))).toBe(false);

    fleet.push(stack('2'));
    await apply();
    const changed = Object.entries(containersOf(NAME)).filter(([name, id]) => before[name] !== id);
    expect(changed.map(([name]) => name)).toEqual([`${NAME}-other-1`]);
  });

  it('under a running controller heals only the removed container', async () => {
    fleet.push(stack('1'));
    await apply();
    const { [`${NAME}-long-1`]: removed, ...others } = containersOf(NAME);
    const controller = fleet.start();
    await controller.line(/watching/);
    upgrade();
    docker('rm', '-f', removed);
    await until(
      async () => JSON.parse((await fleet.windlass('history', NAME, '-o', 'json')).out),
      (runs) => runs.some(({ operation, outcome }) => operation === 'heal' && outcome === 'succeeded'),
    );
    expect(containersOf(NAME)).toEqual({ ...others, [`${NAME}-long-1`]: expect.any(String) });
    await expectEmptyPlan();
  });
});

describe.each([
  ['the installed Compose', () => {}],
  ['Compose 5', upgrade],
])('%s', (_which, selectCompose) => {
  it('deploys the keys that do not survive its JSON output', async () => {
    selectCompose();
    const key = join(fleet.dir, 'id');
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', key]);
    fleet.push({
      [`stacks/${NAME}/labels`]: 'from-file=yes\n',
      [`stacks/${NAME}/Dockerfile`]: 'FROM windlass-test/busybox:1\n',
      [`stacks/${NAME}/compose.yaml`]: `services:
  app:
    { ${IDLE}, network_mode: none, ulimits: { core: 0 }, mem_limit: 64m, memswap_limit: -1, label_file: labels,
      environment: { TEXT: "a\\Nb\\x7f" }, labels: { "a$b": "$$c" }, configs: [empty] }
  built: { build: { context: ., ssh: ["deploy=${key}"] }, command: sleep 1d, stop_grace_period: 0s, network_mode: none }
configs:
  empty: { content: "" }
`,
    });
    try {
      await apply();
      expect(inspect(`${NAME}-app-1`)).toMatchObject({
        HostConfig: { Ulimits: [{ Name: 'core', Soft: 0, Hard: 0 }], MemorySwap: -1 },
        Config: { Env: expect.arrayContaining(['TEXT=a\u0085b\u007f']), Labels: { a$b: '$c', 'from-file': 'yes' } },
      });
    } finally {
      fleet.removeLeftovers();
      docker('rmi', '-f', `${NAME}-built`);
    }
  });
});
