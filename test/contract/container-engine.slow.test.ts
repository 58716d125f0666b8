// The ContainerEngine contract, checked against the simulator and a real engine.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { Fault } from '../../src/core/fault.ts';
import { hashProject, hashWithIds } from '../../src/core/render/config-hash.ts';
import type { EngineEvent, ObservedContainer } from '../../src/core/state/observed.ts';
import { findLayerData } from '../../src/operations/storage/layer-data.ts';
import type { LogLine, ResolveInput } from '../../src/ports/container-engine.ts';
import { freePort } from '../servers.ts';
import { realWorld, simWorld, testLabel, type World } from './container-engine-harness.ts';

type JsonObject = Record<string, unknown>;

const busybox = 'windlass-test/busybox:1';
const signal = () => AbortSignal.timeout(60_000);

const service = (extra: JsonObject = {}): JsonObject => ({
  image: busybox,
  command: ['sleep', '1000'],
  init: true,
  stop_grace_period: '0s',
  labels: testLabel,
  ...extra,
});

// These variables are for Compose, so they are escaped in the template literal.
const withVariables = `services:
  a:
    image: windlass-test/busybox:\${TAG}
    environment: {WHO: "\${WHO}"}
  p:
    image: x
    profiles: [extra]
`;
const withTag = `services: {a: {image: "x:\${TAG}", volumes: ["./d:/d"]}}`;
const withRequired = `services: {a: {image: "x:\${NOPE:?say it}"}}`;

const file = (services: JsonObject, extra: JsonObject = {}): string =>
  JSON.stringify({ services, networks: { default: { labels: testLabel } }, ...extra });

async function catchFault(work: Promise<unknown>): Promise<Fault> {
  const error: unknown = await work.then(
    () => null,
    (thrown: unknown) => thrown,
  );
  expect(error).toBeInstanceOf(Fault);
  return error as Fault;
}

async function eventually<T>(read: () => Promise<T> | T, isRight: (value: T) => boolean): Promise<T> {
  const untilMs = Date.now() + 90_000;
  for (;;) {
    const value = await read();
    if (isRight(value) || Date.now() > untilMs) return value;
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}

describe.each([
  ['simulated world', simWorld],
  ['real engine', realWorld],
])('%s', (_name, open) => {
  let world: World;

  beforeAll(() => {
    world = open();
  });
  afterAll(async () => {
    await world.close();
  });

  const resolve = (input: Partial<ResolveInput> & Pick<ResolveInput, 'project' | 'directory'>) =>
    world.runtime.resolve({ files: [], profiles: [], environment: {}, ...input });

  /** Resolves the project and runs `up`, by default for all services. */
  async function up(
    target: { project: string; directory: string },
    text: string,
    options: {
      services?: readonly string[];
      force?: boolean;
      noStart?: boolean;
      signal?: AbortSignal;
      note?: (line: string) => void;
    } = {},
  ): Promise<string> {
    const model = await resolve({ ...target, text });
    await world.runtime.up({
      project: target.project,
      projectDir: target.directory,
      model: { text: model },
      services: options.services ?? Object.keys((JSON.parse(model) as { services: JsonObject }).services),
      forceRecreate: options.force ?? false,
      noStart: options.noStart ?? false,
      signal: options.signal ?? signal(),
      ...(options.note ? { note: options.note } : {}),
    });
    return model;
  }

  async function containers(
    project: string,
    inspect: 'known' | 'all' = 'known',
  ): Promise<readonly ObservedContainer[]> {
    const observed = await world.runtime.observe({ inspect: inspect === 'all' ? [project] : inspect });
    return observed.containers.filter((container) => container.project === project);
  }

  async function getContainer(
    project: string,
    name: string,
    inspect: 'known' | 'all' = 'known',
  ): Promise<ObservedContainer> {
    const found = (await containers(project, inspect)).filter((container) => container.service === name);
    expect(found).toHaveLength(1);
    return found[0]!;
  }

  /** Collects events until `stop` is called. */
  async function listen(): Promise<{ readonly seen: EngineEvent[]; stop(): Promise<void> }> {
    const controller = new AbortController();
    const seen: EngineEvent[] = [];
    const done = (async () => {
      for await (const event of world.runtime.events(controller.signal)) seen.push(event);
    })();
    await eventually(
      () => seen.length,
      (count) => count > 0,
    );
    return {
      seen,
      async stop() {
        controller.abort();
        await done;
      },
    };
  }

  describe('observing state', () => {
    test('the engine reports its ID and versions', async () => {
      const info = await world.runtime.info();
      expect(info.id).not.toBe('');
      expect(info.apiVersion).toMatch(/^1\.\d+$/);
      // The builds of conda-forge report `dev`.
      expect(info.composeVersion).toMatch(/^(?:\d+\.\d+\.\d+|dev$)/);
    });

    test('a deployed project is observed, with the config hashes that Windlass computes', async () => {
      const target = world.project();
      const text = file(
        {
          web: service({
            image: 'windlass-test/web:1',
            command: null,
            ports: ['127.0.0.1::8080'],
            volumes: ['data:/data'],
            environment: { B: 'x<&>$$y', A: '1' },
            healthcheck: { test: ['CMD', 'true'], interval: '1s', start_period: '0s' },
            networks: { default: null, back: { aliases: ['other'] } },
            deploy: { replicas: 2 },
          }),
          side: service({
            depends_on: ['web'],
            network_mode: 'service:web',
            labels: { ...testLabel, '10': 'a', '2': 'b$$c' },
          }),
        },
        {
          volumes: { data: { driver: 'local', driver_opts: { type: 'tmpfs', device: 'tmpfs' }, labels: testLabel } },
          networks: { default: { labels: testLabel }, back: { internal: true, driver: 'bridge', labels: testLabel } },
        },
      );
      const model = await up(target, text);
      const hashes = hashProject(model);
      const observed = await eventually(
        () => world.runtime.observe({ inspect: [target.project] }),
        (seen) =>
          seen.containers.filter(({ project, health }) => project === target.project && health === 'healthy').length >=
          2,
      );
      const projectContainers = observed.containers.filter((container) => container.project === target.project);
      const summarize = (list: readonly ObservedContainer[]) =>
        list.map(({ name, state, health, detail }) => `${name} ${state} ${health} ${detail?.restartCount}`).sort();
      expect(summarize(await world.runtime.observeProject(target.project))).toEqual(summarize(projectContainers));
      expect(await world.runtime.observeProject(`${target.project}-absent`)).toEqual([]);
      const onlyProjects = [target.project, `${target.project}-absent`];
      const own = await world.runtime.observe({ inspect: onlyProjects, onlyProjects });
      expect(own.onlyProjects).toEqual(onlyProjects);
      expect(summarize(own.containers)).toEqual(summarize(projectContainers));
      expect((await world.runtime.observeImages()).flatMap(({ tags }) => tags)).toContain('windlass-test/web:1');
      const web = projectContainers
        .filter((container) => container.service === 'web')
        .sort((left, right) => left.number - right.number);
      expect(
        web.map(({ name, number, state, health, exitCode, oneOff }) => ({
          name,
          number,
          state,
          health,
          exitCode,
          oneOff,
        })),
      ).toEqual(
        [1, 2].map((number) => ({
          name: `${target.project}-web-${number}`,
          number,
          state: 'running',
          health: 'healthy',
          exitCode: null,
          oneOff: false,
        })),
      );
      expect(web.map((container) => container.configHash)).toEqual([
        hashes.services.get('web')?.hash,
        hashes.services.get('web')?.hash,
      ]);
      expect(web[0]).toMatchObject({
        image: 'windlass-test/web:1',
        workingDir: target.directory,
        stoppedByHand: false,
      });
      expect(web[0]?.networks.map((network) => network.name).sort()).toEqual([
        `${target.project}_back`,
        `${target.project}_default`,
      ]);
      expect(web[0]?.mounts).toMatchObject([{ kind: 'volume', name: `${target.project}_data`, destination: '/data' }]);
      expect(web[0]?.ports).toMatchObject([{ hostIp: '127.0.0.1', target: 8080, protocol: 'tcp' }]);
      expect(web[0]?.ports[0]?.published).toBeGreaterThan(0);
      expect(web[0]?.detail?.aliases[`${target.project}_back`]).toEqual(
        expect.arrayContaining(['web', 'other', `${target.project}-web-1`]),
      );
      expect(web[0]?.detail?.resources).toEqual({
        memoryBytes: 0,
        memoryReservationBytes: 0,
        nanoCpus: 0,
        cpuShares: 0,
        cpuset: '',
        pidsLimit: 0,
        restart: 'no',
      });
      expect(web[0]?.detail?.startedAt).toMatch(/^20/);

      const side = projectContainers.find((container) => container.service === 'side');
      expect(hashes.services.get('side')).toMatchObject({ needsIds: true, parents: ['web'] });
      // The engine's listing order decides which replica's namespace is shared.
      const candidateHashes = web.map((container) =>
        hashWithIds(hashes.services.get('side')!, new Map([['web', container.id]])),
      );
      expect(candidateHashes).toContain(side?.configHash);

      expect(
        Object.fromEntries(
          observed.networks
            .filter((network) => network.project === target.project)
            .map(({ key, configHash }) => [key, configHash]),
        ),
      ).toEqual(Object.fromEntries(hashes.networks));
      expect(observed.volumes.filter((volume) => volume.project === target.project)).toEqual([
        {
          name: `${target.project}_data`,
          project: target.project,
          key: 'data',
          configHash: hashes.volumes.get('data'),
          isInMemory: true,
        },
      ]);
      const image = observed.images.find((candidate) => candidate.tags.includes('windlass-test/web:1'));
      expect(web[0]?.imageId).toBe(image?.id);
      const { signal } = new AbortController();
      expect(await world.runtime.findImageId('windlass-test/web:1', signal)).toBe(image?.id);
      expect(await world.runtime.findImageId('windlass-test/web:absent', signal)).toBeNull();
    });

    test('a container that Compose did not create is observed too', async () => {
      const { project } = world.project();
      const id = await world.operator.createContainer(`${project}-foreign`, {});
      const observed = await world.runtime.observe({ inspect: 'known' });
      expect(observed.containers.find((container) => container.id === id)).toMatchObject({
        name: `${project}-foreign`,
        project: '',
        service: '',
        number: 0,
        configHash: '',
        state: 'running',
        detail: null,
      });
    });

    test('an unreachable engine throws instead of returning empty results', async () => {
      const lost = world.openUnreachable();
      expect((await catchFault(lost.observe({ inspect: 'all' }))).code).toBe('ENGINE_UNREACHABLE');
      expect((await catchFault(lost.start('x', signal()))).code).toBe('ENGINE_UNREACHABLE');
      expect((await catchFault(lost.down('wlt-none', signal()))).code).toBe('ENGINE_UNREACHABLE');
      expect((await catchFault(lost.events(signal())[Symbol.asyncIterator]().next())).code).toBe('ENGINE_UNREACHABLE');
      const target = world.project();
      const model = await resolve({ ...target, text: file({ a: service() }) });
      const work = lost.up({
        project: target.project,
        projectDir: target.directory,
        model: { text: model },
        services: ['a'],
        forceRecreate: false,
        signal: signal(),
      });
      expect((await catchFault(work)).code).toBe('ENGINE_UNREACHABLE');
    });

    test('an aborted call is CANCELLED', async () => {
      expect((await catchFault(world.runtime.observe({ inspect: 'known', signal: AbortSignal.abort() }))).code).toBe(
        'CANCELLED',
      );
    });
  });

  describe('resolving', () => {
    test('files, .env, variables, profiles and overrides are merged', async () => {
      const target = world.project();
      writeFileSync(join(target.directory, '.env'), 'TAG=1\nWHO=file\n');
      writeFileSync(join(target.directory, 'compose.yaml'), withVariables);
      writeFileSync(join(target.directory, 'more.yaml'), 'services:\n  a:\n    labels: {more: "1"}\n');
      const text = await resolve({
        ...target,
        files: [join(target.directory, 'compose.yaml'), join(target.directory, 'more.yaml')],
        overrides: [JSON.stringify({ services: { a: { labels: { ours: '2' } } } })],
        environment: { WHO: 'caller', COMPOSE_PROFILES: 'extra', COMPOSE_PROJECT_NAME: 'stolen' },
      });
      const model = JSON.parse(text);
      expect(model).toMatchObject({
        name: target.project,
        services: {
          a: { image: 'windlass-test/busybox:1', environment: { WHO: 'caller' }, labels: { more: '1', ours: '2' } },
        },
      });
      expect(Object.keys(model.services)).toEqual(['a']);
      const extra = await resolve({ ...target, files: [join(target.directory, 'compose.yaml')], profiles: ['extra'] });
      expect(Object.keys(JSON.parse(extra).services)).toEqual(['a', 'p']);
    });

    test('inline text uses the directory’s .env and the overrides', async () => {
      const target = world.project();
      writeFileSync(join(target.directory, '.env'), 'TAG=7\n');
      const text = await resolve({
        ...target,
        text: withTag,
        overrides: ['{"services":{"a":{"labels":{"o":"1"}}}}'],
      });
      expect(JSON.parse(text).services.a).toMatchObject({
        image: 'x:7',
        labels: { o: '1' },
        volumes: [{ source: join(target.directory, 'd') }],
      });
    });

    test('resolving a resolved model gives the same hashes', async () => {
      const target = world.project();
      const text = await resolve({
        ...target,
        text: file({ a: service({ environment: { A: 'a$$b<' }, ports: ['80'] }) }),
      });
      const again = await resolve({ ...target, text });
      expect(hashProject(again).services.get('a')?.hash).toBe(hashProject(text).services.get('a')?.hash);
    });

    test.each([
      ['an unknown key', 'services: {a: {imagee: x}}', /imagee/],
      ['a missing variable', withRequired, /NOPE is missing a value: say it/],
      ['an undefined dependency', 'services: {a: {image: x, depends_on: [zz]}}', /zz/],
      ['an undefined network', 'services: {a: {image: x, networks: [zz]}}', /zz/],
    ])('%s is COMPOSE_INVALID, with Compose’s message and no absolute paths', async (_what, text, pattern) => {
      const target = world.project();
      const fault = await catchFault(resolve({ ...target, text }));
      expect(fault.code).toBe('COMPOSE_INVALID');
      expect(fault.message).toMatch(pattern);
      expect(JSON.stringify([fault.message, fault.data])).not.toContain(target.directory);
    });
  });

  describe('converging', () => {
    test('a second up changes nothing, a changed definition recreates its service alone', async () => {
      const target = world.project();
      const notes: string[] = [];
      await up(target, file({ a: service(), b: service() }), { note: (line) => notes.push(line) });
      expect(notes.join('\n')).toMatch(/Started/);
      const before = await containers(target.project);
      await up(target, file({ a: service(), b: service() }));
      expect((await containers(target.project)).map((container) => container.id)).toEqual(
        before.map((container) => container.id),
      );
      await up(target, file({ a: service({ environment: { NEW: '1' } }), b: service() }));
      const findId = (list: readonly ObservedContainer[], name: string) =>
        list.find((container) => container.service === name)?.id;
      const after = await containers(target.project);
      expect(findId(after, 'a')).not.toBe(findId(before, 'a'));
      expect(findId(after, 'b')).toBe(findId(before, 'b'));
      await up(target, file({ a: service({ environment: { NEW: '1' } }), b: service() }), {
        services: ['b'],
        force: true,
      });
      const forced = await containers(target.project);
      expect(findId(forced, 'a')).toBe(findId(after, 'a'));
      expect(findId(forced, 'b')).not.toBe(findId(after, 'b'));
    });

    test('only named services are touched: a finished one-shot is not run again, a stopped one stays', async () => {
      const target = world.project();
      const text = file({
        job: service({ command: ['sh', '-c', 'exit 0'] }),
        stays: service(),
        web: service({ depends_on: ['job', 'stays'] }),
      });
      await up(target, text);
      await eventually(
        () => getContainer(target.project, 'job'),
        (job) => job.state === 'exited',
      );
      await world.operator.stop((await getContainer(target.project, 'stays')).id);
      const before = await containers(target.project, 'all');
      await up(target, text, { services: ['web'], force: true });
      const after = await containers(target.project, 'all');
      for (const name of ['job', 'stays']) {
        const findService = (list: readonly ObservedContainer[]) =>
          list.find((container) => container.service === name);
        expect(findService(after)?.id).toBe(findService(before)?.id);
        expect(findService(after)?.state).toBe('exited');
        expect(findService(after)?.detail?.startedAt).toBe(findService(before)?.detail?.startedAt);
      }
      expect((await getContainer(target.project, 'job')).exitCode).toBe(0);
    });

    test('named services start in the order of their dependencies, and conditions among them hold', async () => {
      const target = world.project();
      const text = file({
        a: service({ depends_on: { b: { condition: 'service_completed_successfully' } } }),
        b: service({ command: ['sh', '-c', 'sleep 1; exit 0'], depends_on: { c: { condition: 'service_started' } } }),
        c: service(),
      });
      await up(target, text);
      const started = new Map(
        (await containers(target.project, 'all')).map((container) => [container.service, container.detail]),
      );
      expect(Date.parse(started.get('c')!.startedAt)).toBeLessThanOrEqual(Date.parse(started.get('b')!.startedAt));
      expect(Date.parse(started.get('a')!.startedAt)).toBeGreaterThanOrEqual(Date.parse(started.get('b')!.finishedAt));
    });

    test('depends_on.restart restarts a service only if both services are selected', async () => {
      const target = world.project();
      const text = (value: string) =>
        file({
          a: service({ environment: { VALUE: value } }),
          b: service({ depends_on: { a: { condition: 'service_started', restart: true } } }),
        });
      await up(target, text('1'));
      const before = await getContainer(target.project, 'b', 'all');
      await up(target, text('2'), { services: ['a'] });
      const unnamed = await getContainer(target.project, 'b', 'all');
      expect([unnamed.id, unnamed.detail?.startedAt]).toEqual([before.id, before.detail?.startedAt]);
      await up(target, text('3'));
      const named = await getContainer(target.project, 'b', 'all');
      expect(named.id).toBe(before.id);
      expect(named.state).toBe('running');
      expect(Date.parse(named.detail!.startedAt)).toBeGreaterThan(Date.parse(before.detail!.startedAt));
    });

    test('a dependency that is not named is not waited for', async () => {
      const target = world.project();
      await up(target, file({ a: service({ depends_on: { b: { condition: 'service_healthy' } } }), b: service() }), {
        services: ['a'],
      });
      expect((await containers(target.project)).map((container) => [container.service, container.state])).toEqual([
        ['a', 'running'],
      ]);
    });

    test('a failed one-shot service is reported, and its dependents are not started', async () => {
      const target = world.project();
      const fault = await catchFault(
        up(
          target,
          file({
            job: service({ command: ['sh', '-c', 'exit 7'] }),
            web: service({ depends_on: { job: { condition: 'service_completed_successfully' } } }),
          }),
        ),
      );
      expect(fault).toMatchObject({ code: 'ONE_SHOT_FAILED', data: { service: 'job', exitCode: 7 } });
      expect(await getContainer(target.project, 'web')).toMatchObject({ state: 'created', exitCode: null });
      expect(await getContainer(target.project, 'job')).toMatchObject({ state: 'exited', exitCode: 7 });
    });

    test('a missing image is reported, and nothing is started', async () => {
      const target = world.project();
      const fault = await catchFault(up(target, file({ a: service(), b: service({ image: 'windlass-test/none:1' }) })));
      expect(fault).toMatchObject({ code: 'IMAGE_MISSING', data: { image: 'windlass-test/none:1' } });
      expect((await containers(target.project)).filter((container) => container.state === 'running')).toEqual([]);
    });

    test('a port conflict is reported, and the container is not started', async () => {
      const [first, second] = [world.project(), world.project()];
      const port = await freePort();
      const text = file({ a: service({ ports: [`127.0.0.1:${port}:80`] }) });
      await up(first, text);
      expect(await catchFault(up(second, text))).toMatchObject({ code: 'PORT_TAKEN', data: { port } });
      expect((await getContainer(second.project, 'a')).state).toBe('created');
    });

    test('a manually created network of the same name is never replaced', async () => {
      const target = world.project();
      const network = `${target.project}_default`;
      await world.operator.createNetwork(network);
      const findNetworks = async () =>
        (await world.runtime.observe({ inspect: 'known' })).networks
          .filter(({ name }) => name === network)
          .map(({ id }) => id);
      const before = await findNetworks();
      const work = up(target, file({ a: service() }));
      // Compose 2 reports a conflict, and Compose 5.5 joins the network. The plan refuses it on both.
      if ((await world.runtime.info()).composeVersion.startsWith('2.')) {
        expect(await catchFault(work)).toMatchObject({ code: 'NETWORK_CONFLICT', data: { network } });
      } else {
        await work;
        expect((await getContainer(target.project, 'a')).state).toBe('running');
      }
      expect(before).toHaveLength(1);
      expect(await findNetworks()).toEqual(before);
    });

    test('a changed volume definition is refused, and the volume stays', async () => {
      const target = world.project();
      const text = (labels: JsonObject) =>
        file(
          { a: service({ volumes: ['data:/data'] }) },
          { volumes: { data: { labels: { ...testLabel, ...labels } } } },
        );
      const model = await up(target, text({}));
      expect(await catchFault(up(target, text({ more: '1' })))).toMatchObject({
        code: 'VOLUME_CHANGED',
        data: { volume: `${target.project}_data` },
      });
      const { volumes } = await world.runtime.observe({ inspect: 'known' });
      expect(volumes.find((volume) => volume.name === `${target.project}_data`)?.configHash).toBe(
        hashProject(model).volumes.get('data'),
      );
    });

    test('replicas are scaled up and down', async () => {
      const target = world.project();
      await up(target, file({ a: service({ deploy: { replicas: 2 } }) }));
      expect((await containers(target.project)).map((container) => container.number).sort()).toEqual([1, 2]);
      await up(target, file({ a: service({ deploy: { replicas: 1 } }) }));
      expect((await containers(target.project)).map((container) => container.number)).toEqual([1]);
    });

    test('a volume gets its owner between creation and first start', async () => {
      const target = world.project();
      const text = file({ a: service({ volumes: ['data:/data'] }) }, { volumes: { data: { labels: testLabel } } });
      await up(target, text, { noStart: true });
      expect((await getContainer(target.project, 'a')).state).toBe('created');
      await world.runtime.chownVolume(`${target.project}_data`, { mode: '2750', uid: 26, gid: 27 }, busybox, signal());
      await up(target, text);
      const a = await getContainer(target.project, 'a');
      expect(await world.operator.volumeOwner(`${target.project}_data`, a.id, '/data')).toBe('26 27 2750');
      expect(
        (await world.runtime.observe({ inspect: 'known' })).containers.filter(
          (container) => container.labels['dev.windlass.helper'],
        ),
      ).toEqual([]);
      expect(
        (
          await catchFault(
            world.runtime.chownVolume(`${target.project}_none`, { mode: '0750', uid: 1, gid: 1 }, busybox, signal()),
          )
        ).data['status'],
      ).toBe(404);
    });

    test('an aborted up is CANCELLED and keeps its partial result', async () => {
      const target = world.project();
      const controller = new AbortController();
      const slow = { test: ['CMD', 'false'], interval: '60s', start_period: '60s' };
      const work = up(
        target,
        file({
          a: service({ healthcheck: slow }),
          b: service({ depends_on: { a: { condition: 'service_healthy' } } }),
        }),
        {
          signal: controller.signal,
          note: (line) => {
            if (/-a-1 Started/.test(line)) controller.abort();
          },
        },
      );
      expect((await catchFault(work)).code).toBe('CANCELLED');
      expect((await getContainer(target.project, 'a')).state).toBe('running');
      expect((await getContainer(target.project, 'b')).state).toBe('created');
    });

    test('an external container with a shared namespace is inspected, and its events include its names', async () => {
      const [external, target] = [world.project(), world.project()];
      await up(external, file({ vpn: service() }));
      const { id, name } = await getContainer(external.project, 'vpn');
      await up(target, file({ a: service({ network_mode: `container:${name}` }) }));
      const { containers: all } = await world.runtime.observe({ inspect: [target.project] });
      expect(all.find((container) => container.project === target.project)?.detail?.shares).toEqual([
        { what: 'network', id },
      ]);
      expect(all.find((container) => container.id === id)?.detail?.startedAt).toMatch(/^20/);
      const { seen, stop } = await listen();
      await world.operator.rename(id, `${name}-other`);
      await world.operator.kill(id);
      const containerEvents = await eventually(
        () => seen.filter((event) => event.id === id),
        (events) => events.some(({ action }) => action === 'die'),
      );
      await stop();
      expect([...(containerEvents.find(({ action }) => action === 'rename')?.names ?? [])].sort()).toEqual([
        name,
        `${name}-other`,
      ]);
      expect(containerEvents.find(({ action }) => action === 'die')?.names).toEqual([`${name}-other`]);
    });

    test('services report shared namespaces, stop individually and start without being recreated', async () => {
      const target = world.project();
      const a = service();
      await up(target, file({ a, b: service({ network_mode: 'service:a' }) }));
      const [first, second] = [
        await getContainer(target.project, 'a', 'all'),
        await getContainer(target.project, 'b', 'all'),
      ];
      expect(first.detail?.shares).toEqual([]);
      expect(second.detail?.shares).toEqual([{ what: 'network', id: first.id }]);
      const input = { project: target.project, projectDir: target.directory, signal: signal() };
      await world.runtime.stop(second.id, signal());
      expect((await getContainer(target.project, 'a')).state).toBe('running');
      expect((await getContainer(target.project, 'b')).state).toBe('exited');
      const other = await resolve({ ...target, text: file({ a: { ...a, user: '0' } }) });
      await world.runtime.stop(first.id, signal());
      await world.runtime.up({
        ...input,
        model: { text: other },
        services: ['a'],
        forceRecreate: false,
        noRecreate: true,
      });
      expect(await getContainer(target.project, 'a')).toMatchObject({ id: first.id, state: 'running' });
    });

    test('down removes networks and containers, and keeps volumes and the containers that Compose ignores', async () => {
      const target = world.project();
      await up(target, file({ a: service({ volumes: ['data:/data'] }) }, { volumes: { data: { labels: testLabel } } }));
      await world.operator.createContainer(`${target.project}-unseen`, {
        'com.docker.compose.project': target.project,
        'com.docker.compose.service': 'z',
      });
      await world.runtime.down(target.project, signal());
      const after = await world.runtime.observe({ inspect: 'known' });
      expect(after.containers.filter(({ project }) => project === target.project).map(({ name }) => name)).toEqual([
        `${target.project}-unseen`,
      ]);
      expect(after.networks.filter((network) => network.project === target.project)).toEqual([]);
      expect(after.volumes.filter((volume) => volume.project === target.project)).toHaveLength(1);
      await world.runtime.down(target.project, signal());
    });

    test('a service is built, and its image carries the labels of the build', async () => {
      const target = world.project();
      mkdirSync(join(target.directory, 'app'));
      writeFileSync(join(target.directory, 'app', 'Dockerfile'), `FROM ${busybox}\nCOPY Dockerfile /built\n`);
      const labels = { ...testLabel, 'dev.windlass.project': target.project };
      const text = file({ a: service({ image: undefined, build: { context: './app', labels } }) });
      const model = await resolve({ ...target, text });
      await world.runtime.build({
        project: target.project,
        projectDir: target.directory,
        model: { text: model },
        services: ['a'],
        signal: signal(),
      });
      const { images } = await world.runtime.observe({ inspect: 'known' });
      expect(
        images.find((image) => image.tags.some((tag) => tag.startsWith(`${target.project}-a`)))?.labels,
      ).toMatchObject(labels);
      await up(target, text);
      expect((await getContainer(target.project, 'a')).state).toBe('running');
    });
  });

  describe('drift and repair', () => {
    let target: { project: string; directory: string };
    const network = () => `${target.project}_default`;
    const text = file({
      a: service({ mem_limit: '64m', restart: 'no', networks: { default: { aliases: ['other'] } } }),
    });

    beforeAll(async () => {
      target = world.project();
      await up(target, text);
    });

    test('a manually stopped container is marked until it is started', async () => {
      const { seen, stop } = await listen();
      const { id } = await getContainer(target.project, 'a');
      // A stop right after an operation by Windlass would be attributed to that operation.
      await new Promise((resolve) => setTimeout(resolve, 600));
      await world.operator.stop(id);
      const stopped = await eventually(
        () => getContainer(target.project, 'a'),
        (a) => a.state === 'exited' && a.stoppedByHand,
      );
      expect(stopped).toMatchObject({ state: 'exited', stoppedByHand: true });
      expect(stopped.exitCode).not.toBeNull();
      await world.runtime.start(id, signal());
      // The stream also has events for other tests' containers.
      await eventually(() => seen.some((event) => event.id === id && event.action === 'start'), Boolean);
      expect(await getContainer(target.project, 'a')).toMatchObject({ id, state: 'running', stoppedByHand: false });
      await world.runtime.stop(id, signal());
      await eventually(
        () => seen.filter((event) => event.id === id && event.action === 'stop').length,
        (count) => count === 2,
      );
      expect(await getContainer(target.project, 'a')).toMatchObject({ state: 'exited', stoppedByHand: false });
      await world.runtime.start(id, signal());
      await stop();
      await new Promise((resolve) => setTimeout(resolve, 600));
    });

    test('a killed container is seen with its exit code, in an event of its project', async () => {
      const { seen, stop } = await listen();
      const { id } = await getContainer(target.project, 'a');
      await world.operator.kill(id);
      await eventually(() => seen.some((event) => event.id === id && event.action === 'die'), Boolean);
      expect(seen[0]).toMatchObject({ project: '', action: 'connected' });
      expect(seen.find((event) => event.id === id && event.action === 'die')).toMatchObject({
        kind: 'container',
        id,
        project: target.project,
        service: 'a',
        exitCode: 137,
      });
      expect(await getContainer(target.project, 'a')).toMatchObject({
        state: 'exited',
        exitCode: 137,
        stoppedByHand: true,
      });
      await world.runtime.restart(id, signal());
      expect((await getContainer(target.project, 'a')).state).toBe('running');
      await stop();
    });

    test('a paused container makes up fail and is unpaused', async () => {
      const { id } = await getContainer(target.project, 'a');
      await world.operator.pause(id);
      expect((await getContainer(target.project, 'a')).state).toBe('paused');
      expect(await catchFault(up(target, text))).toMatchObject({ code: 'ENGINE_REFUSED', data: { reason: 'paused' } });
      await world.runtime.unpause(id, signal());
      expect(await getContainer(target.project, 'a')).toMatchObject({ id, state: 'running' });
    });

    test('a renamed container is seen, missed by up, and renamed back', async () => {
      const { id, name } = await getContainer(target.project, 'a');
      await world.operator.rename(id, `${target.project}-elsewhere`);
      await up(target, text);
      expect(await getContainer(target.project, 'a')).toMatchObject({ id, name: `${target.project}-elsewhere` });
      await world.runtime.rename(id, name, signal());
      expect((await getContainer(target.project, 'a')).name).toBe(name);
    });

    test('a disconnected container is seen and connected again with its aliases', async () => {
      const { id } = await getContainer(target.project, 'a');
      await world.operator.disconnect(id, network());
      expect((await getContainer(target.project, 'a')).networks).toEqual([]);
      await world.operator.connect(id, network());
      expect((await getContainer(target.project, 'a', 'all')).detail?.aliases[network()]).not.toContain('other');
      await world.runtime.disconnect(id, network(), signal());
      await world.runtime.connect(id, network(), { aliases: ['a', 'other'] }, signal());
      const back = await getContainer(target.project, 'a', 'all');
      expect(back.networks.map((each) => each.name)).toEqual([network()]);
      expect(back.detail?.aliases[network()]).toEqual(expect.arrayContaining(['a', 'other']));
    });

    test('manually changed limits are detected and restored, but a limit cannot be removed', async () => {
      const { id, detail } = await getContainer(target.project, 'a', 'all');
      const wanted = detail!.resources;
      expect(wanted).toMatchObject({ memoryBytes: 64 * 2 ** 20, restart: 'no' });
      await world.operator.update(id, 'always');
      expect((await getContainer(target.project, 'a', 'all')).detail?.resources).toMatchObject({
        memoryBytes: 128 * 2 ** 20,
        restart: 'always',
      });
      await world.runtime.update(id, wanted, signal());
      expect((await getContainer(target.project, 'a', 'all')).detail?.resources).toEqual(wanted);
      expect(await catchFault(world.runtime.update(id, { ...wanted, memoryBytes: 0 }, signal()))).toMatchObject({
        code: 'ENGINE_REFUSED',
        data: { reason: 'recreate', fields: ['memoryBytes'] },
      });
    });

    test('details are cached while events are read, and invalidated by an event', async () => {
      const { id } = await getContainer(target.project, 'a', 'all');
      expect((await getContainer(target.project, 'a')).detail).toBeNull();
      const { seen, stop } = await listen();
      await getContainer(target.project, 'a', 'all');
      expect((await getContainer(target.project, 'a')).detail).not.toBeNull();
      await world.operator.update(id, 'always');
      await eventually(
        () => seen.some((event) => event.project === target.project && event.action === 'update'),
        Boolean,
      );
      expect((await getContainer(target.project, 'a')).detail).toBeNull();
      expect((await getContainer(target.project, 'a', 'all')).detail?.resources.restart).toBe('always');
      await stop();
      expect((await getContainer(target.project, 'a')).detail).toBeNull();
    });

    test('a signal reaches the container', async () => {
      const { id } = await getContainer(target.project, 'a');
      await world.runtime.kill(id, 'HUP', signal());
      await world.runtime.stop(id, signal());
      expect((await getContainer(target.project, 'a')).state).toBe('exited');
      expect((await catchFault(world.runtime.kill(id, 'KILL', signal()))).code).toBe('ENGINE_REFUSED');
    });

    test('a removed container is absent, and removing it again is success', async () => {
      const { id } = await getContainer(target.project, 'a');
      await world.runtime.remove(id, signal());
      expect(await containers(target.project)).toEqual([]);
      await world.runtime.remove(id, signal());
      const { networks } = await world.runtime.observe({ inspect: 'known' });
      const networkId = networks.find((each) => each.name === network())!.id;
      await world.runtime.removeNetwork(networkId, signal());
      await world.runtime.removeNetwork(networkId, signal());
      expect((await catchFault(world.runtime.start(id, signal()))).data['status']).toBe(404);
    });
  });

  describe('logs and commands', () => {
    let target: { project: string; directory: string };
    let id: string;

    beforeAll(async () => {
      target = world.project();
      await up(
        target,
        file({ a: service({ command: ['sh', '-c', 'echo one; echo two >&2; echo three; sleep 1000'] }) }),
      );
      id = (await getContainer(target.project, 'a')).id;
    });

    const read = async (options: Parameters<typeof world.runtime.logs>[1]): Promise<LogLine[]> => {
      const lines: LogLine[] = [];
      for await (const line of world.runtime.logs(id, options)) lines.push(line);
      return lines;
    };

    test('logs include both streams and respect tail and since', async () => {
      const all = await eventually(
        () => read({ tail: 10 }),
        (lines) => lines.length === 3,
      );
      expect(all).toHaveLength(3);
      expect(all.filter((line) => line.stream === 'stderr')).toEqual([{ stream: 'stderr', text: 'two' }]);
      expect(await read({ tail: 1 })).toHaveLength(1);
      expect(await read({ tail: 10, sinceMs: Date.now() + 60_000 })).toEqual([]);
    });

    test('following a log stops on abort', async () => {
      const controller = new AbortController();
      const lines: LogLine[] = [];
      for await (const line of world.runtime.logs(id, { tail: 10, follow: true, signal: controller.signal })) {
        lines.push(line);
        if (lines.length === 3) controller.abort();
      }
      expect(lines).toHaveLength(3);
    });

    const exec = async (command: readonly string[], deadline: AbortSignal = signal()) => {
      const lines: LogLine[] = [];
      const result = await world.runtime.exec(id, { command, signal: deadline, onLine: (line) => lines.push(line) });
      return { ...result, lines };
    };

    test('a timestamp comes apart from its line, also if the engine splits the line', async () => {
      const long = world.project();
      await up(long, file({ a: service({ command: ['sh', '-c', `echo ${'x'.repeat(40_000)}; sleep 1000`] }) }));
      const container = await getContainer(long.project, 'a');
      const lines = await eventually(
        () => Array.fromAsync(world.runtime.logs(container.id, { tail: 10, timestamps: true })),
        (lines) => (lines.at(-1)?.text.length ?? 0) >= 40_000,
      );
      expect(lines).toEqual([{ stream: 'stdout', text: 'x'.repeat(40_000), atMs: expect.any(Number) }]);
      expect(Math.abs((lines[0]?.atMs ?? 0) - container.createdAtMs)).toBeLessThan(3_600_000);
    });

    test('the processes of a container are listed with their arguments', async () => {
      const sleeper = world.project();
      await up(sleeper, file({ a: service({ command: ['sleep', '1000'] }) }));
      const container = await getContainer(sleeper.project, 'a');
      await eventually(
        () => world.runtime.listProcesses(container.id),
        (lines) => lines.includes('sleep 1000'),
      );
      await expect(world.runtime.listProcesses('0'.repeat(64))).rejects.toMatchObject({ code: 'ENGINE_REFUSED' });
    });

    test('usage is measured only for a container that runs', async () => {
      expect(await world.runtime.readUsage(id)).toMatchObject({ cpuPercent: expect.any(Number) });
      expect(await world.runtime.readUsage('0'.repeat(64))).toBeNull();
    });

    test('a command returns its output and exit code', async () => {
      const result = await exec(['sh', '-c', 'echo out; echo err >&2; exit 5']);
      expect(result).toMatchObject({ exitCode: 5, timedOut: false });
      expect(result.lines).toEqual(
        expect.arrayContaining([
          { stream: 'stdout', text: 'out' },
          { stream: 'stderr', text: 'err' },
        ]),
      );
    });

    test('a missing command exits with 126 or 127', async () => {
      expect([126, 127]).toContain((await exec(['/nope'])).exitCode);
    });

    test('a command that ignores SIGTERM is killed with its children', async () => {
      const result = await exec(['sh', '-c', 'trap "" TERM; sleep 900 & sleep 901'], AbortSignal.timeout(300));
      expect(result.timedOut).toBe(true);
      expect((await exec(['ps'])).lines.filter((line) => /sleep 90[01]/.test(line.text))).toEqual([]);
      expect((await getContainer(target.project, 'a')).state).toBe('running');
    });

    test('a command in a stopped container is refused', async () => {
      await world.runtime.stop(id, signal());
      expect((await catchFault(exec(['true']))).code).toBe('ENGINE_REFUSED');
    });
  });
});

test('a real engine shows the databases in the layer of a container, running or not', async () => {
  const { runtime, project: createProject, close } = realWorld();
  onTestFinished(close);
  const { project, directory } = createProject();
  const script = [
    'mkdir -p /app/empty; mkfifo /app/pipe; ln -s orders /app/link; touch /app/new.db',
    '{ printf "SQLite format 3\\0"; head -c 20000000 /dev/zero; } | tee /tmp/a.db /mounted/a.db >/app/orders',
    'touch /done; exec sleep 1000',
  ].join('; ');
  const text = file({ a: service({ command: ['sh', '-c', script], volumes: [`${directory}:/mounted`] }) });
  const model = { text: await runtime.resolve({ project, directory, text, files: [], profiles: [], environment: {} }) };
  await runtime.up({ project, projectDir: directory, model, services: ['a'], forceRecreate: false, signal: signal() });
  const container = (await runtime.observeProject(project))[0]!;
  await eventually(() => runtime.readFileStart(container.id, '/done', 1, signal()), Boolean);
  const find = () => Array.fromAsync(findLayerData(runtime, container, signal()));
  expect(await find()).toEqual([{ product: 'SQLite', path: '/app/orders', marker: '/app/orders' }]);
  await runtime.stop(container.id, signal());
  expect(await find()).toMatchObject([{ path: '/app/orders' }]);
}, 120_000);
