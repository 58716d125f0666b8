// Tests moving tags against a real private registry on loopback.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { openStore } from '../../src/adapters/sqlite/store.ts';
import { State } from '../../src/state/state.ts';
import { docker, Fleet } from '../e2e/fleet.ts';
import { findServerProgram, REGISTRY_PASSWORD, type RunningServer, startRegistry } from '../servers.ts';

const STACK = 'wlt-image-updates';
const WEB = `${STACK}-web-1`;
const program = findServerProgram('docker-registry');

let fleet: Fleet;
let registry: RunningServer;
let image = '';
beforeAll(async () => {
  fleet = new Fleet();
  registry = await startRegistry(program.path, ['ci']);
  const address = `127.0.0.1:${registry.port}`;
  image = `${address}/team/app:latest`;
  vi.stubEnv('DOCKER_CONFIG', fleet.dir);
  const auth = Buffer.from(`ci:${REGISTRY_PASSWORD}`).toString('base64');
  writeFileSync(join(fleet.dir, 'config.json'), JSON.stringify({ auths: { [address]: { auth } } }));
});
afterAll(async () => {
  await fleet.dispose();
  await registry.stop();
  const images = docker('images', '-aq', '--filter', `label=${STACK}`).split('\n').filter(Boolean);
  if (images.length > 0) docker('rmi', '-f', ...new Set(images));
});

const readVersion = (name: string): string => docker('inspect', '-f', `{{index .Config.Labels "${STACK}"}}`, name);

/** Pushes a version, and leaves the engine's images and tags as they were. Returns the digest. */
function publish(version: string, ...command: string[]): string {
  const before = docker('images', '-q', image);
  const container = docker('create', '--label', `${STACK}=${version}`, 'windlass-test/busybox:1', ...command);
  const id = docker('commit', container, image);
  docker('rm', container);
  const [digest = ''] = /sha256:\w+/.exec(docker('push', image)) ?? [];
  if (before) docker('tag', before, image);
  docker('rmi', '-f', id);
  return digest;
}

/** Dates the last check back, so that the pass finds it due. */
function runDueCheck() {
  const store = openStore({ directory: fleet.state });
  const { imageChecks } = new State(store).stack;
  imageChecks.put(STACK, { updates: {}, failing: [], ...imageChecks.get(STACK), checkedAtMs: 0 });
  store.close();
  return fleet.windlass('run', '--once');
}

async function countEvents(reason: string): Promise<number> {
  return (await fleet.windlass('events', STACK, '-o', 'json')).out.split(`"${reason}"`).length - 1;
}

it('follows a tag through an update, a failed update, a rollback, a prune and an outage', async () => {
  const first = publish('1', 'sleep', '1d');
  fleet.push({
    [`stacks/${STACK}/compose.yaml`]: `services:\n  web: { image: "${image}", network_mode: none, stop_grace_period: 0s, restart: always }\n`,
    [`stacks/${STACK}/stack.yaml`]: `apiVersion: windlass/v1
kind: Stack
imageUpdates: { schedule: "0 4 * * *" }
onFailure: rollback
hooks:
  pre_update: [{ job: migrate }]
`,
    [`stacks/${STACK}/migrate.job.yaml`]:
      'apiVersion: windlass/v1\nkind: Job\ncontext: container\nservice: web\ncommand: ["true"]\nttl: 1h\ndelete_policy: [failed]\n',
  });
  expect(await fleet.windlass('apply', '--yes')).toMatchObject({ code: 0 });

  const second = publish('2', 'sleep', '1d');
  await fleet.windlass('suspend', STACK, '--reason', 'review');
  await runDueCheck();
  expect([readVersion(WEB), readVersion(image)]).toEqual(['1', '1']);
  await fleet.windlass('resume', STACK);
  expect((await fleet.windlass('plan')).out).toContain(`${first.slice(7, 19)} → ${second.slice(7, 19)}`);
  expect(await fleet.windlass('run', '--once')).toMatchObject({ code: 0 });
  expect([readVersion(WEB), readVersion(image)]).toEqual(['2', '2']);
  const jobs = docker('ps', '-aq', '--filter', `name=${STACK}.*migrate`).split('\n');
  expect(jobs.map(readVersion)).toEqual(['2']);
  expect(await fleet.windlass('plan', '--detailed-exitcode')).toMatchObject({ code: 0 });

  publish('broken', 'false');
  await runDueCheck();
  expect([readVersion(WEB), readVersion(image), await countEvents('ImageFound')]).toEqual(['2', '2', 2]);
  expect(await fleet.windlass('plan', '--detailed-exitcode')).toMatchObject({ code: 0 });

  expect(await fleet.windlass('rollback', STACK, '--yes')).toMatchObject({ code: 0 });
  expect([readVersion(WEB), readVersion(image)]).toEqual(['1', '2']);

  const pruned = docker('inspect', '-f', '{{.Image}}', WEB);
  docker('rm', '-f', WEB);
  docker('rmi', '-f', pruned);
  expect(await runDueCheck()).toMatchObject({ code: 0 });
  expect([readVersion(WEB), readVersion(image)]).toEqual(['1', '2']);

  await registry.stop();
  await runDueCheck();
  await runDueCheck();
  expect([readVersion(WEB), await countEvents('ImageCheckFailed')]).toEqual(['1', 1]);
});
