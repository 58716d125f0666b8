// Each kind of drift on the real engine is detected and repaired without touching anything else.
import { renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { Change } from '../../src/core/diff/change.ts';
import { containersOf, docker, Fleet, inspect } from './fleet.ts';
import { expectRepaired } from './repairs.ts';

const P = 'wlt-drift';
const compose = `
x-base: &base
  image: windlass-test/drift:1
  command: sleep 2147483647
  init: true
  stop_grace_period: 0s
services:
  web:
    <<: *base
    mem_limit: 64m
    networks: { default: { aliases: [www] }, back: {} }
    volumes: ["./site.conf:/etc/site.conf:ro"]
  db:
    <<: *base
    volumes: ["data:/data"]
  once:
    <<: *base
    command: "true"
  after:
    <<: *base
    depends_on: { once: { condition: service_completed_successfully } }
networks: { back: {} }
volumes: { data: {} }
`;

describe('drift on the real engine', () => {
  let fleet: Fleet;
  beforeAll(async () => {
    // Use a private tag, because one test moves it while other suites are running.
    docker('tag', 'windlass-test/busybox:1', 'windlass-test/drift:1');
    fleet = new Fleet({ settle: '200ms' });
    fleet.push({ [`stacks/${P}/compose.yaml`]: compose, [`stacks/${P}/site.conf`]: 'one\n' });
    const applied = await fleet.windlass('apply', '--yes');
    expect(applied.code, applied.err).toBe(0);
  });
  afterAll(() => fleet.dispose());

  async function expectHealed(
    act: () => void,
    change: Partial<Change>,
    recreated: readonly string[] = [],
  ): Promise<void> {
    const readOneShotStart = () => inspect(`${P}-once-1`).State.StartedAt;
    const ran = readOneShotStart();
    await expectRepaired(fleet, P, act, [change], recreated);
    // A repair must not rerun the one-shot service.
    if (!recreated.includes(`${P}-once-1`)) expect(readOneShotStart()).toBe(ran);
  }

  it('plans nothing without drift', async () => {
    const again = await fleet.query('plan', '--detailed-exitcode');
    expect(again.code, again.out + again.err).toBe(0);
  });
  it('starts a stopped container', { tags: 'release-only' }, () =>
    expectHealed(() => docker('stop', '-t', '0', `${P}-db-1`), { repair: 'start', service: 'db', cause: 'stopped' }),
  );
  it('starts a killed container', { tags: 'release-only' }, () =>
    expectHealed(() => docker('kill', `${P}-db-1`), { repair: 'start', service: 'db', cause: 'stopped' }),
  );
  it('creates a removed container', () =>
    expectHealed(
      () => docker('rm', '-f', `${P}-db-1`),
      { repair: 'create', service: 'db', cause: 'container-missing' },
      [`${P}-db-1`],
    ));
  it('unpauses a paused container', { tags: 'release-only' }, () =>
    expectHealed(() => docker('pause', `${P}-db-1`), { repair: 'unpause', service: 'db' }),
  );
  it('restores the name of a renamed container', () =>
    expectHealed(() => docker('rename', `${P}-db-1`, `${P}-mine`), { repair: 'rename', service: 'db' }));
  it('resets a changed limit', () =>
    expectHealed(() => docker('update', '--memory', '128m', '--memory-swap', '256m', `${P}-web-1`), {
      repair: 'update',
      service: 'web',
      cause: 'resources-changed',
    }));
  it('resets a changed restart policy', { tags: 'release-only' }, () =>
    expectHealed(() => docker('update', '--restart', 'always', `${P}-db-1`), { repair: 'update', service: 'db' }),
  );
  it('recreates a container to remove an added limit', { tags: 'release-only' }, () =>
    expectHealed(
      () => docker('update', '--memory', '128m', '--memory-swap', '256m', `${P}-db-1`),
      { repair: 'recreate', service: 'db', cause: 'resources-changed' },
      [`${P}-db-1`],
    ),
  );
  it('disconnects an undeclared network', () =>
    expectHealed(() => docker('network', 'connect', 'bridge', `${P}-db-1`), { repair: 'disconnect', service: 'db' }));
  it('reconnects a declared network', { tags: 'release-only' }, async () => {
    await expectHealed(() => docker('network', 'disconnect', `${P}_back`, `${P}-web-1`), {
      repair: 'connect',
      service: 'web',
      cause: 'disconnected',
    });
  });
  it('restores lost aliases', async () => {
    await expectHealed(
      () => {
        docker('network', 'disconnect', `${P}_default`, `${P}-web-1`);
        docker('network', 'connect', `${P}_default`, `${P}-web-1`);
      },
      { repair: 'connect', service: 'web', cause: 'alias-lost' },
    );
    expect(docker('exec', `${P}-db-1`, 'nslookup', 'www', '127.0.0.11')).toMatch(/Address/);
  });
  it('recreates a deleted network and the containers that need it', () =>
    expectHealed(
      () => {
        docker('network', 'disconnect', '-f', `${P}_back`, `${P}-web-1`);
        docker('network', 'rm', `${P}_back`);
      },
      { repair: 'recreate', service: 'web', cause: 'network-missing' },
      [`${P}-web-1`],
    ));
  it('leaves a container that has the project labels but was not created by Compose', async () => {
    docker(
      'run',
      '-d',
      '--init',
      '--name',
      `${P}-stranger`,
      '--label',
      `com.docker.compose.project=${P}`,
      '--label',
      'com.docker.compose.service=db',
      'windlass-test/busybox:1',
      'sleep',
      '1000',
    );
    const plan = await fleet.query('plan', '--detailed-exitcode');
    expect(plan.code).toBe(0);
    expect((await fleet.windlass('apply', '--yes')).code).toBe(0);
    expect(Object.keys(containersOf(P))).toContain(`${P}-stranger`);
    docker('rm', '-f', `${P}-stranger`);
  });
  it('follows a tag that moved on the engine, and back', { tags: 'release-only' }, async () => {
    const originalImage = docker('image', 'inspect', '-f', '{{.Id}}', 'windlass-test/drift:1');
    try {
      // The one-shot service runs again here, because it has a new image.
      await expectHealed(
        () => docker('tag', 'windlass-test/busybox:2', 'windlass-test/drift:1'),
        { repair: 'recreate', service: 'db', cause: 'image-moved' },
        ['after', 'db', 'once', 'web'].map((name) => `${P}-${name}-1`),
      );
    } finally {
      docker('tag', originalImage, 'windlass-test/drift:1');
      expect((await fleet.windlass('apply', '--yes')).code).toBe(0);
    }
  });
  it('restores a manually edited mounted file and recreates only its service', async () => {
    const file = join(fleet.state, 'stacks', P, 'tree', 'stacks', P, 'site.conf');
    await expectHealed(
      () => writeFileSync(file, 'hacked\n'),
      { repair: 'recreate', service: 'web', cause: 'file-edited' },
      [`${P}-web-1`],
    );
    expect(docker('exec', `${P}-web-1`, 'cat', '/etc/site.conf')).toBe('one');
  });
  it('notices a mounted file that was replaced by rename', { tags: 'release-only' }, async () => {
    const file = join(fleet.state, 'stacks', P, 'tree', 'stacks', P, 'site.conf');
    await expectHealed(
      () => {
        writeFileSync(`${file}.new`, 'hacked\n');
        renameSync(`${file}.new`, file);
      },
      { repair: 'recreate', service: 'web', cause: 'file-edited' },
      [`${P}-web-1`],
    );
  });
  it('heals several kinds of drift in one apply', () =>
    expectHealed(
      () => {
        docker('pause', `${P}-db-1`);
        docker('kill', `${P}-web-1`);
      },
      { repair: 'unpause', service: 'db' },
    ));
  it('removes only the container of a service that is no longer declared', async () => {
    const before = containersOf(P);
    fleet.push({
      [`stacks/${P}/compose.yaml`]: compose.replace(/ {2}after:[\s\S]*?networks: \{ back/, 'networks: { back'),
    });
    expect((await fleet.windlass('apply', '--yes')).code).toBe(0);
    const { [`${P}-after-1`]: removed, ...rest } = before;
    expect(removed).toBeDefined();
    expect(containersOf(P)).toEqual(rest);
    expect((await fleet.query('plan', '--detailed-exitcode')).code).toBe(0);
  });
  it('recreates a changed network without losing its DNS names', async () => {
    fleet.push({
      [`stacks/${P}/compose.yaml`]: compose.replace(
        'networks: { back: {} }',
        'networks: { back: { labels: { a: b } } }',
      ),
    });
    expect((await fleet.windlass('apply', '--yes')).code).toBe(0);
    expect((await fleet.query('plan', '--detailed-exitcode')).code).toBe(0);
    expect(docker('exec', `${P}-db-1`, 'nslookup', 'web', '127.0.0.11')).toMatch(/Address/);
  });
  it('refuses a changed volume and touches nothing', async () => {
    const before = containersOf(P);
    fleet.push({
      [`stacks/${P}/compose.yaml`]: compose.replace('volumes: { data: {} }', 'volumes: { data: { labels: { a: b } } }'),
    });
    const applied = await fleet.windlass('apply', '--yes');
    expect(applied.code).toBe(1);
    expect(applied.out + applied.err).toMatch(/VOLUME_CHANGED/);
    expect(containersOf(P)).toEqual(before);
    fleet.push({ [`stacks/${P}/compose.yaml`]: compose });
    expect((await fleet.windlass('apply', '--yes')).code).toBe(0);
  });
  it('refuses a manually created network', async () => {
    const other = 'wlt-drift-net';
    fleet.push({ [`stacks/${other}/compose.yaml`]: compose.replace('"./site.conf:/etc/site.conf:ro"', '"data:/x"') });
    docker('network', 'create', `${other}_default`);
    try {
      const applied = await fleet.windlass('apply', '--yes', '--stack', other);
      expect(applied.code).toBe(1);
      expect(applied.out + applied.err).toMatch(/NETWORK_CONFLICT/);
      expect(containersOf(other)).toEqual({});
    } finally {
      docker('network', 'rm', `${other}_default`);
      fleet.push({ [`stacks/${other}`]: null });
    }
  });
});
