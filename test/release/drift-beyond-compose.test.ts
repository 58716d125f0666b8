// Drift that `docker compose up` misses or repairs wrongly, and changes in git that affect one service.
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { Change } from '../../src/core/diff/change.ts';
import { containersOf, docker, Fleet, inspect, until } from '../e2e/fleet.ts';
import { expectPlanned, expectRepaired } from '../e2e/repairs.ts';

const P = 'wlt-unseen';
const IMAGE = 'windlass-test/unseen:1';
const compose = `
x-base: &base
  image: ${IMAGE}
  command: sleep 2147483647
  init: true
  stop_grace_period: 0s
services:
  web:
    <<: *base
    ports: ["127.0.0.1::8080", "127.0.0.1::8081"]
    configs: [greeting]
  db:
    <<: *base
    env_file: ./db.env
    volumes: ["data:/data"]
    healthcheck: { test: ["CMD", "test", "!", "-e", "/ill"], interval: 1s, retries: 1 }
  side:
    <<: *base
    networks: { back: {} }
configs: { greeting: { content: hello } }
networks: { back: {} }
volumes: { data: {} }
`;

describe('drift that an `up` misses', () => {
  let fleet: Fleet;
  beforeAll(async () => {
    docker('tag', 'windlass-test/busybox:1', IMAGE);
    fleet = new Fleet({ settle: '200ms' });
    fleet.push({ [`stacks/${P}/compose.yaml`]: compose, [`stacks/${P}/db.env`]: 'SIZE=1\n' });
    const applied = await fleet.windlass('apply', '--yes');
    expect(applied.code, applied.err).toBe(0);
  });
  afterAll(async () => {
    await fleet.dispose();
    docker('rmi', IMAGE);
  });

  const expectHealed = (act: () => void, change: Partial<Change>, recreated: readonly string[] = []) =>
    expectRepaired(fleet, P, act, [change], recreated);

  /** Pushes and applies, and returns the created and removed containers. */
  async function afterPush(text: string, more: Record<string, string> = {}) {
    const before = containersOf(P);
    fleet.push({ [`stacks/${P}/compose.yaml`]: text, ...more });
    const applied = await fleet.windlass('apply', '--yes');
    expect(applied.code, applied.err).toBe(0);
    expect((await fleet.query('plan', '--detailed-exitcode')).code).toBe(0);
    const after = containersOf(P);
    return {
      output: applied.out + applied.err,
      created: Object.keys(after).filter((name) => before[name] !== after[name]),
      removed: Object.keys(before).filter((name) => !(name in after)),
    };
  }

  /** Creates, without starting, a copy of a Compose container with the given replica number. */
  function createLike(name: string, number: number): void {
    const { Labels } = inspect(name)['Config'] as { Labels: Record<string, string> };
    const labels = { ...Labels, 'com.docker.compose.container-number': String(number) };
    docker('rm', '-f', `${P}-side-${number}`);
    docker(
      'create',
      '--init',
      '--name',
      `${P}-side-${number}`,
      '--network',
      `${P}_back`,
      '--network-alias',
      'side',
      ...Object.entries(labels).flatMap(([key, value]) => ['--label', `${key}=${value}`]),
      IMAGE,
      'sleep',
      '2147483647',
    );
  }

  it('starts a container that was created but never started', () =>
    expectHealed(() => createLike(`${P}-side-1`, 1), { repair: 'start', service: 'side', cause: 'never-started' }, [
      `${P}-side-1`,
    ]));

  it('removes a manually added replica', async () => {
    const before = containersOf(P);
    createLike(`${P}-side-1`, 2);
    docker('start', `${P}-side-2`);
    await expectPlanned(fleet, P, [{ repair: 'remove', service: 'side', name: `${P}-side-2`, cause: 'scaled-down' }]);
    expect((await fleet.windlass('apply', '--yes')).code).toBe(0);
    expect(containersOf(P)).toEqual(before);
  });

  it('restores the container name after an interrupted recreate', () =>
    expectHealed(() => docker('rename', `${P}-side-1`, `${inspect(`${P}-side-1`).Id.slice(0, 12)}_${P}-side-1`), {
      repair: 'rename',
      service: 'side',
    }));

  it('recreates a container when the container of another stack whose namespace it shares is replaced', async () => {
    const DEPENDENT = 'wlt-unseen-guest';
    const service = (name: string, how: string): string => `  ${name}: { <<: *base, ${how} }\n`;
    const base = `x-base: &base { image: ${IMAGE}, command: sleep 2147483647, init: true, stop_grace_period: 0s }\nservices:\n`;
    fleet.push({
      [`stacks/${DEPENDENT}/compose.yaml`]: `${base}${service('net', `network_mode: "container:${P}-side-1"`)}${service('data', `volumes_from: ["container:${P}-side-1:ro"]`)}`,
    });
    const first = await fleet.windlass('apply', '--yes');
    expect(first.code, first.err).toBe(0);
    expect((await fleet.query('plan', '--detailed-exitcode')).code).toBe(0);
    const before = containersOf(DEPENDENT);
    docker('rm', '-f', `${P}-side-1`);
    expect((await fleet.windlass('apply', '--yes', '--stack', P)).code).toBe(0);
    await expectPlanned(fleet, DEPENDENT, [
      { repair: 'recreate', service: 'net', cause: 'stranger-replaced', detail: `${P}-side-1` },
    ]);
    expect((await fleet.windlass('apply', '--yes')).code).toBe(0);
    const after = containersOf(DEPENDENT);
    expect(after[`${DEPENDENT}-data-1`]).toBe(before[`${DEPENDENT}-data-1`]);
    const { NetworkMode } = inspect(`${DEPENDENT}-net-1`)['HostConfig'] as { NetworkMode: string };
    expect(NetworkMode).toBe(`container:${inspect(`${P}-side-1`).Id}`);
    fleet.push({ [`stacks/${DEPENDENT}`]: null });
    expect((await fleet.windlass('apply', '--yes')).code).toBe(0);
    expect(containersOf(DEPENDENT)).toEqual({});
  });

  it('recreates a network that was manually replaced with the same labels and different options', async () => {
    await expectHealed(
      () => {
        const [{ Labels }] = JSON.parse(docker('network', 'inspect', `${P}_back`)) as [{ Labels: object }];
        docker('network', 'disconnect', '-f', `${P}_back`, `${P}-side-1`);
        docker('network', 'rm', `${P}_back`);
        const labels = Object.entries(Labels).flatMap(([key, value]) => ['--label', `${key}=${value}`]);
        docker('network', 'create', '--internal', ...labels, `${P}_back`);
        docker('network', 'connect', '--alias', 'side', `${P}_back`, `${P}-side-1`);
      },
      { repair: 'recreate', service: 'side', cause: 'network-altered' },
      [`${P}-side-1`],
    );
    expect(docker('network', 'inspect', '-f', '{{.Internal}}', `${P}_back`)).toBe('false');
  });

  it('restarts a container whose published port lost its proxy, and nothing else', async () => {
    const started = () => inspect(`${P}-web-1`).State.StartedAt;
    const before = started();
    const others = containersOf(P);
    await expectHealed(
      () => {
        const port = docker('port', `${P}-web-1`, '8080/tcp').split(':').at(-1)!;
        process.kill(findProxyPid(port), 'SIGKILL');
      },
      { repair: 'restart', service: 'web', cause: 'port-deaf' },
    );
    expect(started()).not.toBe(before);
    expect(containersOf(P)).toEqual(others);
  });

  it('leaves an unhealthy container as it is', async () => {
    const before = containersOf(P);
    docker('exec', `${P}-db-1`, 'touch', '/ill');
    await until(
      () => docker('inspect', '-f', '{{.State.Health.Status}}', `${P}-db-1`),
      (health) => health === 'unhealthy',
    );
    expect((await fleet.query('plan', '--detailed-exitcode')).code).toBe(0);
    expect(containersOf(P)).toEqual(before);
    docker('exec', `${P}-db-1`, 'rm', '/ill');
    await until(
      () => docker('inspect', '-f', '{{.State.Health.Status}}', `${P}-db-1`),
      (health) => health === 'healthy',
    );
  });

  it('changes nothing when the tag of a running image is deleted', async () => {
    const before = containersOf(P);
    docker('rmi', IMAGE);
    try {
      expect((await fleet.query('plan', '--detailed-exitcode')).code).toBe(0);
      expect((await fleet.windlass('apply', '--yes')).code).toBe(0);
      expect(containersOf(P)).toEqual(before);
    } finally {
      docker('tag', 'windlass-test/busybox:1', IMAGE);
    }
  });

  it('warns about an unmanaged container on its network and leaves it alone', async () => {
    docker('run', '-d', '--init', '--name', `${P}-nobody`, '--network', `${P}_back`, IMAGE, 'sleep', '1000');
    try {
      const plan = await fleet.windlass('plan', '--detailed-exitcode');
      expect(plan.code).toBe(0);
      expect(plan.out + plan.err).toMatch(/wlt-unseen-nobody .*no project.* wlt-unseen_back/);
    } finally {
      docker('rm', '-f', `${P}-nobody`);
    }
  });

  it('recreates only the service whose inline config changed', async () => {
    const { created, removed } = await afterPush(compose.replace('content: hello', 'content: goodbye'));
    expect({ created, removed }).toEqual({ created: [`${P}-web-1`], removed: [] });
    expect(docker('exec', `${P}-web-1`, 'cat', '/greeting')).toBe('goodbye');
    await afterPush(compose);
  });

  it('recreates only the service whose env file changed', async () => {
    const { created, removed } = await afterPush(compose, { [`stacks/${P}/db.env`]: 'SIZE=2\n' });
    expect({ created, removed }).toEqual({ created: [`${P}-db-1`], removed: [] });
    expect(docker('inspect', '-f', '{{.Config.Env}}', `${P}-db-1`)).toMatch(/\bSIZE=2\b/);
  });

  it('touches nothing when only the start order changed', async () => {
    const { created, removed } = await afterPush(
      compose.replace('  web:\n    <<: *base\n', '  web:\n    <<: *base\n    depends_on: [db]\n'),
    );
    expect({ created, removed }).toEqual({ created: [], removed: [] });
  });

  it('removes the container of a service that moved into an inactive profile', async () => {
    const { created, removed } = await afterPush(compose.replace('  side:\n', '  side:\n    profiles: [never]\n'));
    expect({ created, removed }).toEqual({ created: [], removed: [`${P}-side-1`] });
    expect((await afterPush(compose)).created).toEqual([`${P}-side-1`]);
  });

  it('removes a network that is no longer declared, but never a volume', async () => {
    const { created, removed } = await afterPush(
      compose
        .replace('    networks: { back: {} }\n', '')
        .replace('networks: { back: {} }\n', '')
        .replace('    volumes: ["data:/data"]\n', '')
        .replace('volumes: { data: {} }\n', ''),
    );
    expect({ created: created.sort(), removed }).toEqual({ created: [`${P}-db-1`, `${P}-side-1`], removed: [] });
    const filter = ['--filter', `label=com.docker.compose.project=${P}`, '--format', '{{.Name}}'];
    expect(docker('network', 'ls', ...filter)).toBe(`${P}_default`);
    expect(docker('volume', 'ls', ...filter)).toBe(`${P}_data`);
  });

  it('recreates or restarts a container after the one whose network namespace it shares', async () => {
    const shared = (v: number) =>
      compose
        .replace('  side:\n', `  side:\n    environment: { V: "${v}" }\n`)
        .replace('configs: { gr', '  inner:\n    <<: *base\n    network_mode: "service:side"\nconfigs: { gr');
    const pidOf = (name: string) => docker('inspect', '-f', '{{.State.Pid}}', name);
    const networkOf = (name: string) => readlinkSync(`/proc/${pidOf(name)}/ns/net`);
    expect((await afterPush(shared(1))).created).toContain(`${P}-inner-1`);
    expect((await afterPush(shared(2))).created.sort()).toEqual([`${P}-inner-1`, `${P}-side-1`]);
    expect(docker('exec', `${P}-inner-1`, 'ls', '/sys/class/net')).toMatch(/eth0/);
    await expectRepaired(fleet, P, () => docker('kill', `${P}-side-1`), [
      { repair: 'start', service: 'side' },
      { repair: 'restart', service: 'inner', cause: 'namespace-lost' },
    ]);
    expect(networkOf(`${P}-inner-1`)).toBe(networkOf(`${P}-side-1`));
  });

  it('uses a manually created volume unchanged, with a warning', async () => {
    docker('volume', 'create', `${P}_byhand`);
    const { output } = await afterPush(
      `${compose.replace('volumes: { data: {} }', 'volumes: { data: {}, byhand: {} }').replace('    configs: [greeting]', '    volumes: ["byhand:/byhand"]')}`,
    );
    expect(output).toMatch(/volume wlt-unseen_byhand .*used unchanged/);
    docker('rm', '-f', `${P}-web-1`);
    docker('volume', 'rm', `${P}_byhand`);
  });
});

/** Returns the PID of the docker-proxy process for a host port. */
function findProxyPid(port: string): number {
  for (const pid of readdirSync('/proc').filter((name) => /^\d+$/.test(name))) {
    let args: string[];
    try {
      args = readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0');
    } catch {
      continue;
    }
    if (args[0]?.endsWith('docker-proxy') && args[args.indexOf('-host-port') + 1] === port) return Number(pid);
  }
  throw new Error(`no proxy of port ${port}`);
}
