// Tests that harmless updates of servers that speak no HTTP pass without a claim that they work, and that the live
// servers get no request.
import { expect, it } from 'vitest';
import { docker } from '../e2e/fleet.ts';
import { MOSQUITTO_IMAGE } from '../integration/app-images/data-store-images.ts';
import { ensureImage } from '../integration/app-images/debian-image.ts';
import { POSTGRES_15_IMAGE } from '../integration/app-images/postgres-images.ts';
import { SSHD_IMAGE } from '../integration/app-images/sshd-image.ts';
import { AskedStack } from './asked-stack.ts';

/** `fill` succeeds once the server has data. `request` matches what the server logs when a stranger connects. */
const SERVERS = [
  {
    name: 'postgres',
    recipe: POSTGRES_15_IMAGE,
    service: {
      image: POSTGRES_15_IMAGE.tag,
      environment: { POSTGRES_PASSWORD: 'only-for-this-test' },
      volumes: ['data:/var/lib/postgresql/data'],
    },
    fill: 'PGPASSWORD=$POSTGRES_PASSWORD psql -h 127.0.0.1 -U postgres -c "CREATE TABLE notes AS SELECT 1 AS id"',
    command: ['postgres', '-c', 'max_connections=50'],
    port: 5432,
    request: /startup packet|unsupported frontend protocol/,
  },
  {
    name: 'redis',
    service: { image: 'windlass-test/redis:7', command: ['--appendonly', 'yes'], volumes: ['data:/data'] },
    fill: 'redis-cli set greeting hello | grep OK',
    command: ['--appendonly', 'yes', '--maxmemory', '64mb'],
    port: 6379,
    request: /SECURITY ATTACK/,
  },
  {
    name: 'mosquitto',
    recipe: MOSQUITTO_IMAGE,
    service: { image: MOSQUITTO_IMAGE.tag, volumes: ['data:/data'] },
    fill: 'echo anna >/data/users',
    command: ['/usr/sbin/mosquitto', '-v', '-c', '/etc/broker.conf'],
    port: 1883,
    request: /New connection from|Client <unknown>/,
  },
  {
    name: 'sshd',
    recipe: SSHD_IMAGE,
    service: { image: SSHD_IMAGE.tag, volumes: ['data:/data'] },
    fill: 'test -e /data/key',
    command: ['-o', 'PasswordAuthentication=no'],
    port: 22,
    request: /Connection from/,
  },
];

it.for(SERVERS)(
  'passes two updates of $name, and sends it no request',
  { timeout: 1_200_000 },
  async (server, context) => {
    if (server.recipe) await ensureImage(server.recipe);
    const stack = new AskedStack(`wlt-ask-${server.name}`, { server: server.service });
    context.onTestFinished(() => stack.dispose());
    await stack.deploy();
    docker(
      'exec',
      stack.getContainer('server'),
      'timeout',
      '300',
      'sh',
      '-c',
      `until ${server.fill}; do sleep 1; done`,
    );

    for (const change of [
      { image: stack.buildImage('server', 'RUN echo next >/etc/version') },
      { command: server.command },
    ]) {
      const log = await stack.readLogAfter('server', async () => {
        const { evidence, message } = await stack.expectPassed({ server: change });
        expect(evidence).toEqual({ hasTests: false, healthchecks: [], answers: [] });
        expect(message).not.toContain('works');
      });
      expect(log).not.toMatch(server.request);
    }
    stack.sendRequest('server', server.port);
    expect(await stack.readLog('server')).toMatch(server.request);
  },
);
