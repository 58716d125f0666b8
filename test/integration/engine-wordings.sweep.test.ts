// Provokes the errors that Windlass recognises by their wording, on the old and the newest Docker with both image stores.
// Each engine is a private one, because the tests use up its subnets and lock its Swarm.

import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { RealClock } from '../../src/adapters/clock/real-clock.ts';
import { type ApiClient, openApiClient } from '../../src/adapters/docker/api/client.ts';
import { resolveEngineHost } from '../../src/adapters/docker/api/endpoint.ts';
import { openDockerEngine } from '../../src/adapters/docker/docker-engine.ts';
import { classifyEngineError } from '../../src/adapters/docker/engine-errors.ts';
import { REGISTRY_WORDINGS } from '../../src/adapters/docker/registry-wordings.ts';
import { openDockerSwarm } from '../../src/adapters/docker/swarm/docker-swarm.ts';
import { toSwarmFault } from '../../src/adapters/docker/swarm/swarm-errors.ts';
import { run } from '../../src/adapters/process/run.ts';
import { COMPOSE_WORDINGS } from '../../src/core/compose/compose-wordings.ts';
import { DOCKER_WORDINGS } from '../../src/core/docker-wordings.ts';
import { type Fault, keepFault } from '../../src/core/fault.ts';
import { isPassingFailure } from '../../src/core/status/circumstance.ts';
import type { SwarmTask } from '../../src/core/swarm/objects.ts';
import { hasWording, type Wording } from '../../src/core/wording.ts';
import type { ContainerEngine } from '../../src/ports/container-engine.ts';
import { named, sweep } from '../sweep.ts';
import { installCompose } from '../versions/compose.ts';
import { type PrivateEngine, startPrivateEngine } from '../versions/private-engine.ts';

const IMAGE = 'windlass-test/busybox:1';
const REGISTRY_PORT = 5000;
const REGISTRY = `127.0.0.1:${REGISTRY_PORT}`;
const SLEEPER = { image: IMAGE, command: ['sleep', '1d'], network_mode: 'none', stop_grace_period: '0s' };
const PATIENCE = { timeout: 120_000, interval: 200 };
const { signal } = new AbortController();

const ENGINES = [
  ['the old Docker with the classic store', 'classic', false, 2],
  ['the old Docker with the containerd store', 'classic', true, 2],
  ['the newest Docker with the classic store', 'newest', false, 5],
  ['the newest Docker with the containerd store', 'newest', true, 5],
] as const;

const catchFault = (call: Promise<unknown>): Promise<Fault> =>
  call.then(() => expect.fail('the call has succeeded'), keepFault);

function expectWording(wordings: readonly Wording[], message: string): void {
  expect(hasWording(wordings, message), message).toBe(true);
}

describe.each(sweep(ENGINES, named(ENGINES[3][0])))('%s', (_name, pair, hasContainerdStore, compose) => {
  const resources = new AsyncDisposableStack();
  let daemon: PrivateEngine;
  let engine: ContainerEngine;
  let client: ApiClient;
  let environment: Record<string, string>;

  /** Runs the Docker CLI with the words of `command`, followed by `more`. */
  async function docker(command: string, ...more: readonly string[]): Promise<string> {
    const { stdout } = await promisify(execFile)('docker', [...command.split(' '), ...more], { env: environment });
    return stdout.trim();
  }

  const provoke = (command: string): Promise<Fault> =>
    docker(command).then(
      () => expect.fail(`docker ${command} has succeeded`),
      ({ stdout, stderr }) => classifyEngineError(`${stdout}${stderr}`, 'ENGINE_REFUSED'),
    );

  const resolve = (project: string, definition: object): Promise<string> =>
    engine.resolve({
      project,
      directory: daemon.folder,
      files: [],
      text: JSON.stringify(definition),
      profiles: [],
      environment: {},
    });

  async function up(
    project: string,
    definition: { readonly services: object; readonly [key: string]: object },
  ): Promise<void> {
    const model = { text: await resolve(project, definition) };
    const services = Object.keys(definition.services);
    await engine.up({ project, projectDir: daemon.folder, model, services, forceRecreate: false, signal });
  }

  beforeAll(async () => {
    const config = {
      features: { 'containerd-snapshotter': hasContainerdStore },
      // The default bridge takes one of the two subnets.
      'default-address-pools': [{ base: '10.221.0.0/27', size: 28 }],
    };
    daemon = await startPrivateEngine({ pair, config, images: [IMAGE] });
    resources.defer(() => daemon.stop());
    const DOCKER_CONFIG = installCompose(compose, join(daemon.folder, 'cli'));
    environment = { PATH: process.env['PATH'] ?? '', DOCKER_HOST: daemon.host, DOCKER_CONFIG };
    const host = resolveEngineHost(environment);
    engine = openDockerEngine({ host, run, environment, clock: new RealClock() });
    resources.defer(() => engine.close());
    client = openApiClient(host, { deadlineMs: 60_000, maxBytes: 1024 * 1024, maxSockets: 2 });
    resources.defer(() => client.close());
    const [nsenter = '', ...options] = daemon.inNetwork;
    const program = join(import.meta.dirname, '../versions/refusing-registry.mjs');
    const registry = spawn(nsenter, [...options, process.execPath, program, String(REGISTRY_PORT)]);
    resources.defer(() => void registry.kill());
    await once(registry.stdout, 'data');
    await docker('network create --subnet 10.222.0.0/24 net');
    await docker(`run -d --name up --network net --ip 10.222.0.9 -p 127.0.0.1:8080:80 ${IMAGE} sleep 1d`);
    await docker(`run -d --name paused --network none ${IMAGE} sleep 1d`);
    await docker('pause paused');
    await docker(`create --name down ${IMAGE} true`);
  }, 300_000);
  afterAll(() => resources.disposeAsync(), 120_000);

  test('is the engine that it is meant to be', async () => {
    const { ServerVersion, DriverStatus } = JSON.parse(await docker('info --format json'));
    expect(Number.parseInt(ServerVersion, 10) >= 28).toBe(pair === 'newest');
    expect(DriverStatus.flat().includes('io.containerd.snapshotter.v1')).toBe(hasContainerdStore);
  });

  test.each([
    ['noImage', 'create --pull never absent:1', 'IMAGE_MISSING', { image: 'absent:1' }],
    ['nameTaken', `create --name up ${IMAGE} true`, 'ENGINE_REFUSED', { reason: 'name-taken', name: 'up' }],
    ['portTaken', `run -p 127.0.0.1:8080:80 ${IMAGE} true`, 'PORT_TAKEN', { port: 8080 }],
    ['portTaken', `run -p ${REGISTRY}:80 ${IMAGE} true`, 'PORT_TAKEN', { port: REGISTRY_PORT }],
    ['addressTaken', `run --network net --ip 10.222.0.9 ${IMAGE} true`, 'PORT_TAKEN', { reason: 'address-taken' }],
    ['subnetOverlaps', 'network create --subnet 10.222.0.0/25 other', 'ENGINE_REFUSED', { reason: 'address-pool' }],
    ['paused', 'start paused', 'ENGINE_REFUSED', { reason: 'paused' }],
    ['paused', 'exec paused true', 'ENGINE_REFUSED', { reason: 'paused' }],
    [
      'noBindSource',
      `create --mount type=bind,src=/absent,dst=/a ${IMAGE} true`,
      'ENGINE_REFUSED',
      { path: '/absent' },
    ],
    ['execFailed', 'exec up absent', 'ENGINE_REFUSED', {}],
    ['noProgram', 'exec up absent', 'ENGINE_REFUSED', {}],
    ['programDenied', 'exec up /etc/hosts', 'ENGINE_REFUSED', {}],
    ['containerGone', 'exec down true', 'ENGINE_REFUSED', {}],
    ['containerGone', 'start absent', 'ENGINE_REFUSED', {}],
    ['inUse', 'network rm net', 'ENGINE_REFUSED', {}],
  ] as const)('says %s for `docker %s`', async (meaning, command, code, data) => {
    const fault = await provoke(command);
    expectWording(DOCKER_WORDINGS[meaning], fault.message);
    expect(fault).toMatchObject({ code, data });
  });

  test.each([
    ['lasting', `run --network none --user absent ${IMAGE} true`],
    ['noProgram', `run --network none ${IMAGE} absent`],
    ['crashedPeer', `run --network container:down ${IMAGE} true`],
  ] as const)('says %s for `docker %s`, which is no passing failure', async (meaning, command) => {
    const fault = await provoke(command);
    expectWording(DOCKER_WORDINGS[meaning], fault.message);
    expect(isPassingFailure(fault)).toBe(false);
  });

  test('says that no subnet is left', async () => {
    await docker('network create last');
    const { message } = await provoke('network create beyond');
    await docker('network rm last');
    expectWording(DOCKER_WORDINGS.noSubnetLeft, message);
  });

  test('says that a disk is full', async () => {
    await docker('volume create -o type=tmpfs -o device=tmpfs -o o=size=4k small');
    await docker(`create --name full -v small:/small ${IMAGE} true`);
    writeFileSync(join(daemon.folder, 'large'), Buffer.alloc(64 * 1024, 1));
    const { message } = await provoke(`cp ${join(daemon.folder, 'large')} full:/small/`);
    expectWording(DOCKER_WORDINGS.diskFull, message);
  });

  test('has an error that is not recognised passed on as it came', async () => {
    const request = {
      method: 'POST',
      path: '/containers/create',
      body: { Image: IMAGE, Cmd: ['true'], HostConfig: { Memory: 1 } },
    } as const;
    const { body, status } = await client.send({ ...request, accept: [400] });
    const fault = await catchFault(client.send(request));
    expect(fault.message).toBe(JSON.parse(body.toString()).message);
    expect(fault.data).toEqual({ status });
  });

  describe('a refused pull', () => {
    const getConfigFile = (): string => join(environment['DOCKER_CONFIG'] ?? '', 'config.json');

    test.each([
      ['limited', 'rateLimited', true],
      ['private', 'loginRefused', true],
      ['denied', null, true],
      ['missing', 'noImage', false],
      ['odd', null, false],
    ] as const)('of the repository "%s" names the login', async (repository, meaning, advisesLogin) => {
      const { message, code } = await catchFault(engine.pull(`${REGISTRY}/${repository}:1`, signal));
      if (meaning) expectWording(REGISTRY_WORDINGS[meaning], message);
      if (repository === 'missing') expect(code).toBe('IMAGE_MISSING');
      expect(message).toContain(`found no login for ${REGISTRY} in ${getConfigFile()}`);
      expect(message.includes(` login ${REGISTRY}\``), message).toBe(advisesLogin);
    });

    test('at the limit of a login does not advise to log in', async ({ onTestFinished }) => {
      writeFileSync(getConfigFile(), JSON.stringify({ auths: { [REGISTRY]: { auth: btoa('ci:a-test-password') } } }));
      onTestFinished(() => rmSync(getConfigFile()));
      const { message } = await catchFault(engine.pull(`${REGISTRY}/limited:1`, signal));
      expect(message.endsWith(`used the login for ${REGISTRY} in ${getConfigFile()}`), message).toBe(true);
    });

    test('of a base image names the login', async () => {
      const context = join(daemon.folder, 'context');
      mkdirSync(context);
      writeFileSync(join(context, 'Dockerfile'), `FROM ${REGISTRY}/limited:1\n`);
      const model = { text: await resolve('built', { services: { app: { build: context } } }) };
      const fault = await catchFault(
        engine.build({ project: 'built', projectDir: context, model, services: ['app'], signal }),
      );
      expect(fault.code).toBe('BUILD_FAILED');
      expectWording(REGISTRY_WORDINGS.rateLimited, fault.message);
      expectWording(REGISTRY_WORDINGS.baseImage, fault.message);
      expect(fault.message).toContain(`found no login for ${REGISTRY}`);
    });

    test('differs from a registry that does not answer', async () => {
      const { message, code } = await catchFault(engine.pull('127.0.0.1:1/x:1', signal));
      expectWording(REGISTRY_WORDINGS.unreachable, message);
      expect(code).toBe('IMAGE_PULL_FAILED');
      expect(message).not.toContain('login');
    });
  });

  test.each([
    ['missing', true],
    ['denied', true],
    ['limited', false],
    ['odd', false],
  ])('tells a check whether the repository "%s" lacks the image', async (repository, isUnknown) => {
    const { data, message } = await catchFault(engine.readRegistryDigest(`${REGISTRY}/${repository}:1`, signal));
    if (isUnknown) expectWording(REGISTRY_WORDINGS[repository === 'denied' ? 'denied' : 'unknownManifest'], message);
    expect(data['isUnknown'], message).toBe(isUnknown);
  });

  describe(`Compose ${compose}`, () => {
    test.each([
      [
        'unhealthy',
        'SERVICE_UNHEALTHY',
        'service_healthy',
        { healthcheck: { test: 'false', interval: '100ms', retries: 1 } },
      ],
      [
        'exited',
        'SERVICE_CRASHED',
        'service_healthy',
        { command: ['false'], healthcheck: { test: 'true', interval: '1h' } },
      ],
      ['oneShotFailed', 'ONE_SHOT_FAILED', 'service_completed_successfully', { command: ['false'] }],
    ] as const)('says %s of a dependency', async (meaning, code, condition, settings) => {
      const services = {
        first: { ...SLEEPER, ...settings },
        app: { ...SLEEPER, depends_on: { first: { condition } } },
      };
      const fault = await catchFault(up(meaning.toLowerCase(), { services }));
      expectWording(COMPOSE_WORDINGS[meaning], fault.message);
      expect(fault.code).toBe(code);
    });

    test('says that the definition of a volume has changed', async () => {
      const services = { app: { ...SLEEPER, volumes: ['data:/data'] } };
      await up('volume', { services, volumes: { data: {} } });
      const fault = await catchFault(up('volume', { services, volumes: { data: { labels: { a: 'b' } } } }));
      expect(fault).toMatchObject({ code: 'VOLUME_CHANGED', data: { volume: 'volume_data' } });
    });

    test.each([
      ['unknownKeyAt', { imgae: 'x' }],
      ['undefinedReference', { volumes: ['absent:/a'] }],
      ['dependencyCycle', { depends_on: ['app'] }],
      ['extendsCycle', { extends: 'app' }],
      ['invalidPort', { ports: ['80:99999'] }],
      ['noEnvFile', { env_file: 'absent.env' }],
      ['quotedEnvLine', { env_file: 'broken.env' }],
      ['requiredVariable', { hostname: '$' + '{ABSENT:?}' }],
      ['aboutKey', { ports: 80 }],
    ] as const)('says %s of an invalid file', async (meaning, settings) => {
      writeFileSync(join(daemon.folder, 'broken.env'), 'A="open\n');
      const fault = await catchFault(resolve('invalid', { services: { app: { image: IMAGE, ...settings } } }));
      expectWording(COMPOSE_WORDINGS[meaning], fault.message);
      expect(fault.code).toBe('COMPOSE_INVALID');
    });
  });

  describe('Swarm', () => {
    const failToList = async (): Promise<Fault> => catchFault(client.send({ method: 'GET', path: '/services' }));
    const createService = (name: string, ...more: readonly string[]): Promise<string> =>
      docker(
        `service create -d --no-resolve-image --restart-condition none --stop-grace-period 0s --name ${name}`,
        ...more,
      );

    async function readTaskError(service: string): Promise<string> {
      const query = { filters: JSON.stringify({ service: [service] }) };
      const read = async () =>
        (await client.json<SwarmTask[]>({ method: 'GET', path: '/tasks', query }))[0]?.Status.Err;
      await expect.poll(read, PATIENCE).toBeTruthy();
      return (await read()) ?? '';
    }

    test('says what is wrong with a node, a task and a request', async () => {
      const outside = await failToList();
      expectWording(DOCKER_WORDINGS.notManager, outside.message);
      expect(toSwarmFault(outside)).toMatchObject({ code: 'SWARM_NOT_MANAGER' });
      await docker('swarm init --autolock --advertise-addr 127.0.0.1');
      const swarm = openDockerSwarm({ host: client.host, run, environment });
      resources.defer(() => swarm.close());
      const notes: string[] = [];
      expect(await swarm.resolveImage(`${REGISTRY}/limited:1`, signal, (line) => notes.push(line))).toBeNull();
      expect(notes).toEqual([expect.stringContaining(`found no login for ${REGISTRY}`)]);
      await docker('config create settings', join(daemon.folder, 'daemon.json'));
      const id = await createService('refused', '--config', 'settings', `${REGISTRY}/limited:1`);
      await createService('ill', '--health-cmd', 'false', '--health-interval', '100ms', IMAGE, 'sleep', '1d');
      expectWording(DOCKER_WORDINGS.noImage, await readTaskError('refused'));
      expectWording(DOCKER_WORDINGS.unhealthyTask, await readTaskError('ill'));
      expectWording(DOCKER_WORDINGS.inUse, (await provoke('config rm settings')).message);
      const { Spec } = await client.json<{ Spec: object }>({ method: 'GET', path: `/services/${id}` });
      for (const service of [id, 'absent']) {
        const update = client.send({
          method: 'POST',
          path: `/services/${service}/update`,
          query: { version: 1 },
          body: Spec,
        });
        expectWording(DOCKER_WORDINGS.staleService, (await catchFault(update)).message);
      }
    }, 300_000);

    test('says that it is locked after a restart', async () => {
      await docker('rm --force up paused');
      await daemon.restart();
      const locked = await failToList();
      expectWording(DOCKER_WORDINGS.swarmLocked, locked.message);
      expect(toSwarmFault(locked)).toMatchObject({ code: 'SWARM_UNAVAILABLE', data: { problem: 'locked' } });
    }, 300_000);
  });
});
