// Each failure on the real engine is reported with its own code and affects no other stack.
import { mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { containersOf, docker, Fleet, inspect, until } from '../e2e/fleet.ts';

const web = (image = 'windlass-test/busybox:1', command = 'sleep 2147483647', more = '') =>
  `services:\n  web:\n    image: ${image}\n    command: ${command}\n    network_mode: none\n    init: true\n    stop_grace_period: 0s\n${more}`;
const GOOD = 'wlt-fail-good';
const BAD = 'wlt-fail-bad';

describe('failures during apply', () => {
  let fleet: Fleet;
  let good: Record<string, string>;
  beforeAll(async () => {
    fleet = new Fleet();
    fleet.push({ [`stacks/${GOOD}/compose.yaml`]: web() });
    expect((await fleet.windlass('apply', '--yes')).code).toBe(0);
    good = containersOf(GOOD);
  });
  afterAll(() => fleet.dispose());

  const rows: readonly [string, string, RegExp, number][] = [
    [
      'a missing image',
      web('windlass-test/nowhere:1', 'sleep 1', '    pull_policy: never\n'),
      /IMAGE_MISSING.*windlass-test\/nowhere:1/s,
      1,
    ],
    [
      'a crash loop',
      web('windlass-test/busybox:1', `sh -c 'echo going down; exit 1'`, '    restart: always\n'),
      /SERVICE_CRASHED.*going down/s,
      1,
    ],
    [
      'a one-shot that fails after the settle time',
      web(
        'windlass-test/busybox:1',
        `sh -c 'sleep 2; echo cannot migrate; exit 3'`,
        '    x-windlass: {oneShot: true}\n',
      ),
      /ONE_SHOT_FAILED.*code 3.*cannot migrate/s,
      1,
    ],
    [
      'an unhealthy service',
      web(
        'windlass-test/busybox:1',
        'sleep 2147483647',
        '    healthcheck: {test: ["CMD", "false"], interval: 200ms, retries: 2}\n',
      ),
      /SERVICE_UNHEALTHY/,
      1,
    ],
    ['a file with invalid YAML', 'services: [', /stacks\/wlt-fail-bad\/compose\.yaml:1:\d+/, 1],
    ['a file that Compose refuses', 'services:\n  web:\n    imagee: x\n', /imagee/, 1],
  ];
  it.each(rows)('%s stops its own stack only', async (_name, text, expected, code) => {
    fleet.push({ [`stacks/${BAD}/compose.yaml`]: text });
    const applied = await fleet.windlass('apply', '--yes');
    expect(applied.out + applied.err).toMatch(expected);
    expect(applied.code).toBe(code);
    expect(containersOf(GOOD)).toEqual(good);
  });

  it('a push that fixes the error recovers the stack', async () => {
    fleet.push({ [`stacks/${BAD}/compose.yaml`]: web() });
    const applied = await fleet.windlass('apply', '--yes');
    expect(applied.code, applied.err).toBe(0);
    expect((await fleet.windlass('plan', '--detailed-exitcode')).code).toBe(0);
  });

  it('validate reports the position of the error and exits with 3', async () => {
    fleet.push({ [`stacks/${BAD}/compose.yaml`]: 'services: [' });
    const validated = await fleet.windlass('validate');
    expect(validated.code).toBe(3);
    expect(validated.out).toMatch(/compose\.yaml:1:\d+/);
    fleet.push({ [`stacks/${BAD}/compose.yaml`]: web() });
  });

  it('a foreign project of the same name is refused until it is adopted', async () => {
    const name = 'wlt-fail-foreign';
    fleet.owns(name);
    docker(
      'run',
      '-d',
      '--init',
      '--name',
      `${name}-web-1`,
      '--label',
      `com.docker.compose.project=${name}`,
      '--label',
      'com.docker.compose.service=web',
      '--label',
      'com.docker.compose.config-hash=x',
      '--label',
      'com.docker.compose.container-number=1',
      '--label',
      'com.docker.compose.oneoff=False',
      '--label',
      'com.docker.compose.project.working_dir=/home/somebody',
      'windlass-test/busybox:1',
      'sleep',
      '1000',
    );
    const before = containersOf(name);
    fleet.push({ [`stacks/${name}/compose.yaml`]: web() });
    const refused = await fleet.windlass('apply', '--yes');
    expect(refused.out).toMatch(/PROJECT_CONFLICT.*adopt: true/s);
    expect(refused.code).toBe(1);
    expect(containersOf(name)).toEqual(before);
    fleet.push({ [`stacks/${name}/stack.yaml`]: 'apiVersion: windlass/v1\nkind: Stack\nadopt: true\n' });
    const plan = await fleet.windlass('plan');
    expect(plan.out).toMatch(/adopts project.*DATA_NOT_ADOPTED/s);
    expect((await fleet.windlass('apply', name, '--accept-loss', '--yes')).code).toBe(0);
    expect((await fleet.windlass('plan', '--detailed-exitcode')).code).toBe(0);
  });

  it('a project with data beside its Compose file is adopted only once that has moved', async () => {
    const name = 'wlt-fail-beside';
    const mounts = '    volumes: ["./data:/data", "./acme.json:/acme.json", "./motd:/motd"]\n';
    fleet.push({
      [`stacks/${name}/compose.yaml`]: web(undefined, undefined, mounts),
      [`stacks/${name}/stack.yaml`]: 'apiVersion: windlass/v1\nkind: Stack\nadopt: true\n',
      [`stacks/${name}/motd`]: 'of git',
    });
    const [from, to] = [join(fleet.clone, 'stacks', name), join(fleet.state, 'stacks', name, 'tree/stacks', name)];
    mkdirSync(join(from, 'data'));
    writeFileSync(join(from, 'data/db'), 'rows, ');
    writeFileSync(join(from, 'acme.json'), 'keys, ');
    docker('compose', '--project-directory', from, 'up', '-d');
    const before = containersOf(name);
    const refused = await fleet.windlass('apply', '--yes');
    expect(refused.out).toContain(`${from}/data (not in git: db) would be replaced by ${to}/data`);
    expect(refused.out).toContain(`${from}/acme.json (not in git: acme.json)`);
    expect(refused.out).not.toContain(`${from}/motd (not in git`);
    expect([refused.code, containersOf(name)]).toEqual([1, before]);
    mkdirSync(to, { recursive: true });
    for (const path of ['data', 'acme.json']) renameSync(join(from, path), join(to, path));
    expect((await fleet.windlass('apply', '--yes')).code).toBe(0);
    expect(docker('exec', `${name}-web-1`, 'cat', '/data/db', '/acme.json', '/motd')).toBe('rows, keys, of git');
  });

  it('a project whose .env is not in git is not adopted with empty values', async () => {
    const name = 'wlt-fail-dotenv';
    const stack = 'apiVersion: windlass/v1\nkind: Stack\nadopt: true\n';
    fleet.push({
      [`stacks/${name}/compose.yaml`]: web(undefined, undefined, '    environment: { A: $DOMAIN }\n'),
      [`stacks/${name}/stack.yaml`]: stack,
      [`stacks/${name}/.gitignore`]: '.env\n',
    });
    writeFileSync(join(fleet.clone, 'stacks', name, '.env'), 'DOMAIN=example.org\n');
    docker('compose', '--project-directory', join(fleet.clone, 'stacks', name), 'up', '-d');
    const before = containersOf(name);
    expect((await fleet.windlass('validate')).out).toMatch(/COMPOSE_VARIABLE_UNSET.*no value for DOMAIN/);
    expect((await fleet.windlass('apply', '--yes')).out).toMatch(
      /no value for DOMAIN.*DATA_NOT_ADOPTED.*environment\.A.*windlass vault set/s,
    );
    fleet.push({ [`stacks/${name}/stack.yaml`]: `${stack}vars: { DOMAIN: example.org }\n` });
    expect([(await fleet.windlass('apply', '--yes')).code, containersOf(name)]).toEqual([0, before]);
  });

  it('an anonymous volume from the image survives a repair, and a backup reports that it is omitted', async () => {
    const name = 'wlt-fail-anonymous';
    const built = '    build: .\n    deploy: { replicas: 2 }\n';
    fleet.push({
      [`stacks/${name}/compose.yaml`]: web(name, undefined, built),
      [`stacks/${name}/Dockerfile`]: 'FROM windlass-test/busybox:1\nVOLUME /data\n',
    });
    expect((await fleet.windlass('apply', '--yes')).code).toBe(0);
    docker('exec', '-u', '0', `${name}-web-2`, 'touch', '/data/rows');
    docker('update', '--cpu-shares', '512', `${name}-web-2`);
    expect((await fleet.windlass('apply', '--yes')).out).toContain(`recreate web (${name}-web-2)`);
    expect(docker('exec', `${name}-web-2`, 'ls', '/data')).toBe('rows');
    expect((await fleet.windlass('backup', name)).err).toMatch(/not .*anonymous volume at \/data of web/);
  });

  it('a port conflict names the stack or external container that uses the port', async () => {
    const external = 'wlt-fail-stranger';
    // Remove the leftover of a killed test run, if there is one.
    docker('rm', '-f', external);
    const ports = (port: number): string =>
      web().replace('    network_mode: none\n', `    ports: ["127.0.0.1:${port}:80"]\n`);
    const names = ['wlt-fail-port-a', 'wlt-fail-port-b', 'wlt-fail-port-c'] as const;
    docker(
      'run',
      '-d',
      '--init',
      '--name',
      external,
      '-p',
      '127.0.0.1:18482:80',
      'windlass-test/busybox:1',
      'sleep',
      '1000',
    );
    try {
      fleet.push({
        [`stacks/${names[0]}/compose.yaml`]: ports(18_481),
        [`stacks/${names[1]}/compose.yaml`]: ports(18_481),
        [`stacks/${names[2]}/compose.yaml`]: ports(18_482),
      });
      const applied = await fleet.windlass('apply', '--yes');
      expect(applied.code).toBe(1);
      const output = applied.out + applied.err;
      expect(output).toMatch(/PORT_TAKEN.*wlt-fail-port-[ab] .*18481.*wlt-fail-port-[ab]/);
      expect(output).toMatch(/PORT_TAKEN.*18482.*wlt-fail-stranger/);
      expect(containersOf(GOOD)).toEqual(good);
    } finally {
      docker('rm', '-f', external);
      fleet.push(Object.fromEntries(names.map((name) => [`stacks/${name}`, null])));
      await fleet.windlass('apply', '--yes');
    }
  });

  it('an unreachable engine is reported and nothing changes', async () => {
    const down = await fleet.windlass('apply', '--yes', '--host', 'unix:///nonexistent/docker.sock');
    expect(down.code).toBe(1);
    expect(down.err).toMatch(/ENGINE_UNREACHABLE/);
    expect(containersOf(GOOD)).toEqual(good);
  });

  it('a saved plan is refused after the engine state changed', async () => {
    fleet.push({ [`stacks/${GOOD}/compose.yaml`]: web('windlass-test/busybox:2') });
    expect((await fleet.windlass('plan', '--out', 'p.json')).code).toBe(0);
    docker('kill', `${GOOD}-web-1`);
    const stale = await fleet.windlass('apply', 'p.json', '--yes');
    expect(stale.code).toBe(1);
    expect(stale.err).toMatch(/PLAN_STALE/);
    expect((await fleet.windlass('plan', '--out', 'p.json')).code).toBe(0);
    expect((await fleet.windlass('apply', 'p.json', '--yes')).code).toBe(0);
  });

  it('a missing confirmation and an unknown flag, command or stack exit with 3 and a hint', async () => {
    fleet.push({ [`stacks/${GOOD}/compose.yaml`]: web() });
    const asked = await fleet.windlass('apply');
    expect([asked.code, asked.err]).toEqual([3, expect.stringContaining('--yes')]);
    const flag = await fleet.windlass('plan', '--detailed-exitcodes');
    expect([flag.code, flag.err]).toEqual([3, expect.stringContaining('--detailed-exitcode')]);
    const command = await fleet.windlass('aply');
    expect([command.code, command.err]).toEqual([3, expect.stringContaining('apply')]);
    const stack = await fleet.windlass('diff', 'nope');
    expect([stack.code, stack.err]).toEqual([3, expect.stringContaining('NOT_FOUND')]);
  });
});

describe('failures under the controller', () => {
  const rows = {
    'wlt-failc-image': ['ImageMissing', web('windlass-test/nowhere:1', 'sleep 1', '    pull_policy: never\n')],
    'wlt-failc-loop': ['CrashLoop', web('windlass-test/busybox:1', `sh -c 'exit 1'`, '    restart: always\n')],
    'wlt-failc-once': [
      'OneShotFailed',
      web('windlass-test/busybox:1', `sh -c 'echo cannot migrate; exit 3'`, '    x-windlass: {oneShot: true}\n'),
    ],
    'wlt-failc-port': [
      'PortConflict',
      web().replace('    network_mode: none\n', '    ports: ["127.0.0.1:18483:80"]\n'),
    ],
    'wlt-failc-broken': ['InvalidSpec', 'services: ['],
    'wlt-failc-foreign': ['Conflict', web()],
  } as const;
  const names = Object.keys(rows) as (keyof typeof rows)[];
  const FINE = 'wlt-failc-fine';
  const EXTERNAL = 'wlt-failc-stranger';
  let fleet: Fleet;
  beforeAll(() => {
    fleet = new Fleet();
    fleet.owns('wlt-failc-foreign');
    docker('rm', '-f', EXTERNAL);
    const started = ['run', '-d', '--init', '--name'];
    const sleeps = ['windlass-test/busybox:1', 'sleep', '1000'];
    docker(...started, EXTERNAL, '-p', '127.0.0.1:18483:80', ...sleeps);
    docker(
      ...started,
      'wlt-failc-foreign-web-1',
      ...Object.entries({
        project: 'wlt-failc-foreign',
        service: 'web',
        'config-hash': 'x',
        'container-number': '1',
        oneoff: 'False',
        'project.working_dir': '/home/somebody',
      }).flatMap(([key, value]) => ['--label', `com.docker.compose.${key}=${value}`]),
      // It has the settings of its successor, so that the takeover loses none.
      ...['--network', 'none', '--stop-timeout', '0', 'windlass-test/busybox:1', 'sleep', '2147483647'],
    );
  });
  afterAll(async () => {
    docker('rm', '-f', EXTERNAL);
    await fleet.dispose();
  });

  /** Returns the status and reason of each stack's Ready condition. */
  const ready = async (): Promise<Record<string, string>> => {
    const all = JSON.parse((await fleet.query('get', '-o', 'json')).out) as {
      name: string;
      conditions: { type: string; status: string; reason: string }[];
    }[];
    return Object.fromEntries(
      all.map((stack) => {
        const found = stack.conditions.find((condition) => condition.type === 'Ready');
        return [stack.name, `${found?.status} ${found?.reason}`];
      }),
    );
  };

  it('each sets a condition, affects no other stack, and clears once its cause is fixed', async () => {
    fleet.push({
      [`stacks/${FINE}/compose.yaml`]: web(),
      ...Object.fromEntries(names.map((name) => [`stacks/${name}/compose.yaml`, rows[name][1]])),
    });
    const foreign = containersOf('wlt-failc-foreign');
    fleet.start('--poll', '2s', '--interval', '1h');
    // A running retry hides the reason, so poll until each reason has been seen once.
    const seen: Record<string, string> = {};
    await until(
      async () => {
        const now = await ready();
        for (const name of names) if (now[name] === `False ${rows[name][0]}`) seen[name] = rows[name][0];
        return [now[FINE], names.filter((name) => !seen[name]).map((name) => `${name}: ${now[name]}`)] as const;
      },
      ([fine, missing]) => fine === 'True Succeeded' && missing.length === 0,
    );
    const fine = inspect(`${FINE}-web-1`);
    expect(containersOf('wlt-failc-foreign')).toEqual(foreign);

    docker('rm', '-f', EXTERNAL);
    fleet.push({
      ...Object.fromEntries(
        names.filter((name) => name !== 'wlt-failc-port').map((name) => [`stacks/${name}/compose.yaml`, web()]),
      ),
      'stacks/wlt-failc-foreign/stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\nadopt: true\n',
    });
    await until(ready, (now) => [FINE, ...names].every((name) => now[name] === 'True Succeeded'));
    const after = inspect(`${FINE}-web-1`);
    expect([after.Id, after.State.StartedAt]).toEqual([fine.Id, fine.State.StartedAt]);
  });
});
