// Tests the JobRunner and the hook ports against the simulator and a real engine.
import { randomBytes } from 'node:crypto';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { RealClock } from '../../src/adapters/clock/real-clock.ts';
import { openApiClient } from '../../src/adapters/docker/api/client.ts';
import { resolveEngineHost } from '../../src/adapters/docker/api/endpoint.ts';
import { openDockerEngine } from '../../src/adapters/docker/docker-engine.ts';
import { openJobRunner } from '../../src/adapters/docker/jobs/job-runner.ts';
import { run } from '../../src/adapters/process/run.ts';
import { openStore } from '../../src/adapters/sqlite/store.ts';
import { Fault } from '../../src/core/fault.ts';
import { type ContainerJob, toJobSpec } from '../../src/core/hook/job.ts';
import { planActions } from '../../src/core/hook/plan-actions.ts';
import { hashProject } from '../../src/core/render/config-hash.ts';
import type { Desired, DesiredService } from '../../src/core/state/desired.ts';
import { createHookPorts } from '../../src/hooks/engine-ports.ts';
import { removeExpiredJobs } from '../../src/hooks/expired-jobs.ts';
import { startHook } from '../../src/hooks/run.ts';
import { stopService } from '../../src/operations/runtime/compose/stop-service.ts';
import type { ContainerEngine } from '../../src/ports/container-engine.ts';
import type { HookPorts } from '../../src/ports/hooks.ts';
import type { JobInput, JobRunner } from '../../src/ports/job-runner.ts';
import { resolveHookRef } from '../../src/refs/hook.ts';
import { createRefs } from '../../src/refs/registry.ts';
import { State } from '../../src/state/state.ts';
import { openSimContainerEngine } from '../sim/docker/container-engine.ts';
import { openSimJobRunner } from '../sim/docker/job-runner.ts';
import { SimWorld } from '../sim/docker/world.ts';

const busybox = 'windlass-test/busybox:1';
const clock = new RealClock();
const signal = () => AbortSignal.timeout(60_000);

const openClient = () =>
  openApiClient(resolveEngineHost(process.env), { deadlineMs: 30_000, maxBytes: 2 ** 24, maxSockets: 4 });

interface World {
  readonly engine: ContainerEngine;
  readonly jobs: JobRunner;
  close(projects: readonly string[]): Promise<void>;
}

function simWorld(): World {
  const world = new SimWorld({ clock, seed: 'one-shots' });
  const engine = openSimContainerEngine(world);
  return { engine, jobs: openSimJobRunner(world), close: () => engine.close() };
}

function realWorld(): World {
  const engine = openDockerEngine({ run, clock, host: resolveEngineHost(process.env) });
  const jobs = openJobRunner({ clock, host: resolveEngineHost(process.env), up: engine.up });
  return {
    engine,
    jobs,
    async close(projects) {
      const client = openClient();
      for (const project of projects) {
        const filters = JSON.stringify({ label: [`com.docker.compose.project=${project}`] });
        const list = (path: string) =>
          client.json<{ Id: string }[]>({ method: 'GET', path, query: { all: 1, filters } });
        for (const { Id } of await list('/containers/json'))
          await client.send({ method: 'DELETE', path: `/containers/${Id}`, query: { force: 1, v: 1 }, accept: [404] });
        for (const { Id } of await list('/networks'))
          await client.send({ method: 'DELETE', path: `/networks/${Id}`, accept: [404] });
        const { Volumes } = await client.json<{ Volumes: { Name: string }[] | null }>({
          method: 'GET',
          path: '/volumes',
          query: { filters },
        });
        for (const { Name } of Volumes ?? [])
          await client.send({ method: 'DELETE', path: `/volumes/${Name}`, accept: [404] });
      }
      client.close();
      jobs.close();
      await engine.close();
    },
  };
}

describe.each([
  ['simulated world', simWorld, false],
  ['real engine', realWorld, true],
] as const)('jobs on the %s', (_name, open, isReal) => {
  // These tests need behaviour that the simulator does not model.
  const onReal = isReal ? test : () => {};
  let world: World;
  const root = mkdtempSync(join(tmpdir(), 'wlt-one-shots-'));
  const projects: string[] = [];
  beforeAll(() => {
    world = open();
  });
  afterAll(async () => {
    await world.close(projects);
    rmSync(root, { recursive: true, force: true });
  });

  async function createStack(
    extra: Readonly<Record<string, unknown>> = {},
    replicas = 1,
    otherServices: object = {},
    network: object = { internal: true },
  ) {
    const project = `wlt-${randomBytes(4).toString('hex')}`;
    projects.push(project);
    const directory = join(root, project);
    mkdirSync(directory);
    const definition = {
      services: {
        ...otherServices,
        app: {
          image: busybox,
          command: ['sleep', '1000'],
          init: true,
          stop_grace_period: '0s',
          environment: { COLOUR: 'green', PRICE: '5$$' },
          volumes: ['data:/data'],
          networks: ['inner'],
          ...extra,
        },
      },
      networks: { inner: network },
      volumes: { data: {} },
      ...(extra['configs'] ? { configs: { motd: { content: 'be well\n' } } } : {}),
    };
    const text = await world.engine.resolve({
      project,
      directory,
      files: [],
      text: JSON.stringify(definition),
      profiles: [],
      environment: {},
    });
    const hashes = hashProject(text);
    const service = {
      name: 'app',
      image: busybox,
      replicas,
      hasHealthcheck: extra['healthcheck'] !== undefined,
      fields: {},
      oneShot: null,
    } as unknown as DesiredService;
    const named = (kind: 'networks' | 'volumes', key: string) => ({
      key,
      name: `${project}_${key}`,
      external: false,
      hash: hashes[kind].get(key) ?? '',
    });
    const desired = {
      stack: project,
      project,
      projectDir: directory,
      composeVersion: '2.40.3',
      services: [service],
      networks: [named('networks', 'inner')],
      volumes: [named('volumes', 'data')],
      owners: [],
    } as unknown as Desired;
    const model = { text };
    const up = () =>
      world.engine.up({
        project,
        projectDir: directory,
        model,
        services: ['app'],
        forceRecreate: false,
        signal: signal(),
      });
    const stopDeps = { engine: world.engine, clock, redact: String, settings: { timeoutMs: 60_000 } };
    const ports: HookPorts = createHookPorts(
      {
        ...world,
        http: () => Promise.reject(new Error('no requests here')),
        stop: (containers, reason, signal) => stopService({ deps: stopDeps, signal }, containers, reason),
      },
      {
        home: root,
        desired,
        model: async () => model,
        jobs: { desired, model: async () => model },
        resolveSecrets: async (values) =>
          Object.fromEntries(Object.entries(values).map(([name, value]) => [name, value.replace('CLOSED', 'opened')])),
      },
    );
    return { project, desired, model, up, ports };
  }

  type Stack = Awaited<ReturnType<typeof createStack>>;
  const createJob = (
    stack: Stack,
    name: string,
    command: readonly string[],
    more: Partial<JobInput> = {},
  ): JobInput => ({
    name: `${stack.project}-${name}`,
    owner: `${stack.project}/test/job`,
    home: root,
    desired: stack.desired,
    model: stack.model,
    service: 'app',
    image: null,
    entrypoint: null,
    command,
    user: null,
    workingDir: null,
    environment: {},
    networks: null,
    volumes: null,
    ttlMs: null,
    ...more,
  });
  const sh = (script: string) => ['sh', '-c', script];

  async function finish(input: JobInput): Promise<{ exitCode: number; lines: string[] }> {
    const lines: string[] = [];
    await world.jobs.start(input, signal());
    const exitCode = await world.jobs.watch(input.name, (line) => lines.push(line.text), signal());
    return { exitCode, lines };
  }

  const observeProject = async (project: string) => {
    const observed = await world.engine.observe({ inspect: 'known', signal: signal() });
    return {
      containers: observed.containers.filter((resource) => resource.project === project),
      networks: observed.networks.filter((resource) => resource.project === project),
      volumes: observed.volumes.filter((resource) => resource.project === project),
    };
  };

  test('return output and exit code, even before the stack is deployed', async () => {
    const stack = await createStack();
    const input = createJob(stack, 'one', sh('echo hello; echo oops >&2; sleep 0.2; exit 3'));
    expect(await world.jobs.find(input.name, signal())).toEqual({ kind: 'absent' });
    const { exitCode, lines } = await finish(input);
    expect([exitCode, ...lines.sort()]).toEqual([3, 'hello', 'oops']);
    expect(await world.jobs.find(input.name, signal())).toEqual({ kind: 'ended', exitCode: 3 });
    // Starting the same attempt again does not rerun it.
    await world.jobs.start(input, signal());
    expect(await world.jobs.find(input.name, signal())).toEqual({ kind: 'ended', exitCode: 3 });
    await world.jobs.remove(input.name, signal());
    await world.jobs.remove(input.name, signal());
    expect(await world.jobs.find(input.name, signal())).toEqual({ kind: 'absent' });
  });

  onReal('create the network that Compose would, and leave the running services alone', async () => {
    const network = {
      labels: { price: '5$$' },
      ipam: { driver: 'default', options: { note: 'Compose 2 drops this' } },
      driver_opts: { 'com.docker.network.enable_ipv6': 'false' },
    };
    const client = openClient();
    const inspect = async ({ project }: { readonly project: string }) => {
      const path = `/networks/${project}_inner`;
      const { EnableIPv4, EnableIPv6, Options, IPAM, Labels } = await client.json<
        Record<string, Record<string, unknown>>
      >({ method: 'GET', path });
      return { EnableIPv4, EnableIPv6, Options, ipam: IPAM.Options, price: Labels.price, labels: Object.keys(Labels) };
    };
    const plain = await createStack({}, 1, {}, network);
    await plain.up();
    const stack = await createStack(
      { networks: undefined, network_mode: 'none' },
      1,
      { later: { image: busybox, networks: ['inner'] } },
      network,
    );
    await stack.up();
    const { containers } = await observeProject(stack.project);
    await finish(createJob(stack, 'one', sh('true'), { networks: ['inner'] }));
    expect(await inspect(stack)).toEqual(await inspect(plain));
    const services = (await observeProject(stack.project)).containers.filter(({ oneOff }) => !oneOff);
    expect(services).toMatchObject([{ id: containers[0]?.id, state: 'running' }]);
    client.close();
  });

  test('create networks and volumes that `up` adopts', async () => {
    const stack = await createStack();
    await finish(createJob(stack, 'one', sh('true')));
    const before = await observeProject(stack.project);
    expect(before.networks).toMatchObject([{ name: `${stack.project}_inner`, key: 'inner', internal: true }]);
    expect(before.volumes).toMatchObject([{ name: `${stack.project}_data`, key: 'data' }]);
    await stack.up();
    const after = await observeProject(stack.project);
    expect(after.networks).toEqual(before.networks);
    expect(after.volumes).toEqual(before.volumes);
    // The job container is marked as one-off, so it is not part of the stack.
    expect(after.containers.filter((resource) => !resource.oneOff)).toHaveLength(1);
    expect(after.containers.filter((resource) => resource.oneOff)).toHaveLength(1);
  });

  test('remove the container of an earlier attempt', async () => {
    const stack = await createStack();
    const old = createJob(stack, 'old', sh('sleep 1000'));
    await world.jobs.start(old, signal());
    expect(await world.jobs.find(old.name, signal())).toEqual({ kind: 'running' });
    await finish(createJob(stack, 'new', sh('true')));
    expect(await world.jobs.find(old.name, signal())).toEqual({ kind: 'absent' });
  });

  test('keep another project’s job with the same stack, phase and job name', async () => {
    const [stack, other] = [await createStack(), await createStack()];
    const foreignJob = createJob(other, 'job', sh('sleep 1000'), { owner: 'shop/test/say' });
    await world.jobs.start(foreignJob, signal());
    await finish(createJob(stack, 'job', sh('true'), { owner: 'shop/test/say' }));
    expect(await world.jobs.find(foreignJob.name, signal())).toEqual({ kind: 'running' });
    await world.jobs.kill(foreignJob.name, signal());
  });

  test('keep another controller’s jobs in a project of the same name', async () => {
    const stack = await createStack();
    const home = `${root}-of-another`;
    const desired = { ...stack.desired, projectDir: join(home, stack.project) };
    const foreignJob = createJob(stack, 'theirs', sh('true'), { home, desired, ttlMs: 0 });
    await finish(foreignJob);
    await finish(createJob(stack, 'ours', sh('true'), { ttlMs: 0 }));
    expect(await world.jobs.find(foreignJob.name, signal())).toMatchObject({ kind: 'ended' });
    await removeExpiredJobs({ ...world, clock }, root, signal());
    expect(await world.jobs.find(foreignJob.name, signal())).toMatchObject({ kind: 'ended' });
    expect(await world.jobs.find(`${stack.project}-ours`, signal())).toEqual({ kind: 'absent' });
    await removeExpiredJobs({ ...world, clock }, home, signal());
    expect(await world.jobs.find(foreignJob.name, signal())).toEqual({ kind: 'absent' });
  });

  test('expire after their TTL', async () => {
    const stack = await createStack();
    const input = createJob(stack, 'kept', sh('true'), { ttlMs: 60_000, owner: `${stack.project}/kept` });
    await finish(input);
    const containers = (await observeProject(stack.project)).containers;
    const listExpired = async (nowMs: number) =>
      (await world.jobs.expired(root, nowMs, signal())).filter((id) =>
        containers.some((resource) => resource.id === id),
      );
    expect(await listExpired(Date.now())).toEqual([]);
    expect(await listExpired(Date.now() + 61_000)).toHaveLength(1);
    const later = { ...world, clock: { nowMs: () => Date.now() + 61_000 } };
    expect(await removeExpiredJobs(later, root, signal())).not.toEqual([]);
    expect(await world.jobs.find(input.name, signal())).toEqual({ kind: 'absent' });
  });

  test('a missing image is IMAGE_MISSING', async () => {
    const stack = await createStack();
    const failure = await world.jobs
      .start(createJob(stack, 'one', sh('true'), { image: 'windlass-test/none:9' }), signal())
      .catch((error: unknown) => error);
    expect(failure).toBeInstanceOf(Fault);
    expect((failure as Fault).code).toBe('IMAGE_MISSING');
  });

  test('undefined services, networks and volumes are rejected', async () => {
    const stack = await createStack();
    const start = (more: Partial<JobInput>) => world.jobs.start(createJob(stack, 'one', sh('true'), more), signal());
    await expect(start({ service: 'web' })).rejects.toThrow('no service web');
    await expect(start({ networks: ['outer'] })).rejects.toThrow('no network outer');
    await expect(start({ volumes: ['other:/x'] })).rejects.toThrow('no volume other');
    await expect(start({ volumes: ['a:b:c:d'] })).rejects.toThrow('a:b:c:d');
  });

  test('the hook ports scale by stopping and starting, which preserves the containers', async () => {
    const stack = await createStack();
    const { ports } = stack;
    await stack.up();
    const [before] = (await observeProject(stack.project)).containers;
    expect(await ports.replicas('app', signal())).toBe(1);
    expect(await ports.unhealthy(null, signal())).toEqual([]);
    await ports.scale('app', 0, signal());
    expect(await ports.replicas('app', signal())).toBe(0);
    expect(await ports.unhealthy(['app'], signal())).toEqual(['app']);
    await ports.scale('app', 1, signal());
    const after = (await observeProject(stack.project)).containers;
    expect(after).toMatchObject([{ id: before?.id, state: 'running' }]);
    // Compose creates the additional replicas and leaves the first one unchanged.
    await ports.scale('app', 3, signal());
    const three = (await observeProject(stack.project)).containers;
    expect(three).toHaveLength(3);
    expect(three.find((resource) => resource.number === 1)?.id).toBe(before?.id);
    expect(new Set(three.map((resource) => resource.configHash)).size).toBe(1);
    await ports.scale('app', 1, signal());
    expect(await ports.replicas('app', signal())).toBe(1);
    const idsOf = async () => (await observeProject(stack.project)).containers.map((resource) => resource.id).sort();
    await ports.removeOthers('app', await ports.numbers('app', signal()), signal());
    expect(await idsOf()).toEqual(three.map((resource) => resource.id).sort());
    await ports.removeOthers('app', [1], signal());
    expect(await idsOf()).toEqual([before?.id]);
    // A running container is never removed.
    await ports.removeOthers('app', [], signal());
    expect(await idsOf()).toEqual([before?.id]);
    // A misspelled service must not count as stopped while the real one still runs.
    for (const work of [
      () => ports.replicas('ap', signal()),
      () => ports.scale('ap', 0, signal()),
      () => ports.unhealthy(['app', 'ap'], signal()),
    ])
      await expect(work()).rejects.toMatchObject({
        code: 'HOOK_FAILED',
        data: { service: 'ap' },
        message: expect.stringContaining('no service'),
      });
  });

  test('the hook ports run a job with resolved secrets, and an exec', async () => {
    const stack = await createStack();
    await stack.up();
    const job: ContainerJob = {
      context: 'container',
      name: 'check',
      service: 'app',
      image: null,
      entrypoint: null,
      command: sh('sleep 0.1; echo ::windlass:halt::'),
      user: null,
      workingDir: null,
      networks: null,
      volumes: null,
      environment: { PASSWORD: 'CLOSED' },
      timeoutMs: null,
      retries: null,
      deleteAfter: { success: false, failure: false },
      ttlMs: null,
    };
    const name = `${stack.project}-check-1`;
    await stack.ports.startJob({ name, owner: `${stack.project}/check`, job }, signal());
    const lines: string[] = [];
    expect(await stack.ports.watchJob(name, (line) => lines.push(line.text), signal())).toBe(0);
    expect(lines).toEqual(['::windlass:halt::']);
    await stack.ports.removeJob(name, signal());
    const request = { service: 'app', command: sh('echo there; exit 4'), user: null, environment: {}, mark: 'm1' };
    expect(await stack.ports.exec(request, (line) => lines.push(line.text), signal())).toBe(4);
    expect(lines.at(-1)).toBe('there');
  });

  onReal(
    'a hook stops, bootstraps, restarts and recovers a server, and changes nothing on its second run',
    async () => {
      const stack = await createStack({
        stop_grace_period: '5s',
        command: sh(`trap 'rm -f /data/up; exit 0' TERM; touch /data/up; while :; do sleep 0.1; done`),
      });
      await stack.up();
      const scripts = {
        check: '[ -e /data/up ] || exit 1; [ ! -e /data/ok ] || echo ::windlass:halt::',
        bootstrap: '[ ! -e /data/up ] || exit 9; touch /data/temporary',
        recover: 'sleep 0.5; [ -e /data/up ] && [ -e /data/temporary ] && rm /data/temporary && touch /data/ok',
      };
      const jobs = new Map(
        Object.entries(scripts).map(([name, script]) => [
          name,
          toJobSpec(name, { apiVersion: 'windlass/v1', kind: 'Job', service: 'app', script }),
        ]),
      );
      const actions = planActions({
        phase: 'post_install',
        lists: [
          [
            { job: 'check' },
            { scale: { app: 0 } },
            { job: 'bootstrap' },
            { scale: { app: 'ref+hook://previous' } },
            { job: 'recover' },
          ],
        ],
        jobs,
      });
      const store = openStore({ directory: join(root, stack.project) });
      const nothing = () => '';
      const refs = createRefs({ hook: resolveHookRef, node: nothing, cluster: nothing, dns: nothing, stack: nothing });
      const deps = {
        ports: stack.ports,
        journal: new State(store).hookJournal,
        clock,
        refs,
        redact: (text: string) => text,
      };
      const createRun = (attempt: number) => ({
        run: {
          stack: stack.project,
          project: stack.project,
          operation: 'install',
          phase: 'post_install',
          digest: 'd',
          attempt,
        } as const,
        revision: 'r',
        actions,
      });
      const first = await startHook(deps, createRun(1)).result;
      expect(first.state.ended).toMatchObject({ outcome: 'succeeded', message: '' });
      const inspectContainers = async () => {
        const { containers } = await world.engine.observe({ inspect: [stack.project], signal: signal() });
        return containers.filter((resource) => resource.project === stack.project && !resource.oneOff);
      };
      const before = await inspectContainers();
      expect((await startHook(deps, createRun(2)).result).outcome).toBe('halted');
      expect(await inspectContainers()).toEqual(before);
      store.close();
    },
  );

  onReal('inherit image, environment, volumes, networks, user and configs from their service', async () => {
    const motd = { source: 'motd', target: '/etc/motd', mode: 0o440, uid: '65534', gid: '7' };
    const stack = await createStack({ user: '65534', configs: [motd] });
    const script =
      'echo $COLOUR $PRICE $EXTRA; id -u; cat /etc/motd; stat -c "%a %u %g" /etc/motd; ls -d /data; ls /sys/class/net | wc -l; touch /data/x 2>/dev/null || echo read-only';
    const { lines } = await finish(createJob(stack, 'one', sh(script), { environment: { EXTRA: 'a b' } }));
    expect(lines.slice(0, 6)).toEqual(['green 5$ a b', '65534', 'be well', '440 65534 7', '/data', '2']);
    const other = await finish(
      createJob(stack, 'two', sh('id -u; ls /sys/class/net; ls -d /data || true; ls -d /mine'), {
        user: '0',
        networks: [],
        volumes: ['/mine'],
      }),
    );
    expect(other.lines.filter((line) => !line.includes('No such'))).toEqual(['0', 'lo', '/mine']);
  });

  onReal('inherit the mount options of their service', async () => {
    const stack = await createStack({
      volumes: [
        { type: 'volume', source: 'data', target: '/cache', read_only: true, volume: { subpath: 'cache' } },
        { type: 'tmpfs', target: '/scratch', tmpfs: { size: '1m', mode: 0o750 } },
        './labelled:/labelled:ro,z,rprivate',
      ],
    });
    const seed = sh('ls /etc/passwd; mkdir /etc/cache /etc/orders; touch /etc/cache/old');
    expect((await finish(createJob(stack, 'seed', seed, { volumes: ['data:/etc:nocopy'] }))).lines).not.toContain(
      '/etc/passwd',
    );
    const script =
      'ls /cache; stat -c %a /scratch; grep -c "/scratch .*size=1024k" /proc/mounts; grep -cE " /(cache|labelled) [^ ]+ ro" /proc/mounts';
    expect((await finish(createJob(stack, 'one', sh(script)))).lines).toEqual(['old', '750', '1', '2']);
  });

  onReal('inherit volumes_from, before and after that service has a container', async () => {
    const store = { image: busybox, command: ['true'], network_mode: 'none', volumes: ['data:/named', '/anonymous'] };
    const stack = await createStack({ volumes: [], volumes_from: ['store:ro'] }, 1, { store });
    const count = sh('grep -cE " /(named|anonymous) [^ ]+ ro" /proc/mounts');
    expect((await finish(createJob(stack, 'before', count))).lines).toEqual(['1']);
    const { project, desired, model } = stack;
    await world.engine.up({
      project,
      projectDir: desired.projectDir,
      model,
      services: ['store'],
      forceRecreate: false,
      signal: signal(),
    });
    expect((await finish(createJob(stack, 'after', count))).lines).toEqual(['2']);
  });

  onReal('do not expire before they have started', async () => {
    const stack = await createStack();
    const client = openClient();
    const { Id } = await client.json<{ Id: string }>({
      method: 'POST',
      path: '/containers/create',
      query: { name: `${stack.project}-made` },
      body: {
        Image: busybox,
        Labels: {
          'com.docker.compose.project': stack.project,
          'com.docker.compose.project.working_dir': stack.desired.projectDir,
          'dev.windlass.job.ttl': '1000',
        },
      },
    });
    client.close();
    expect(await world.jobs.expired(root, Date.now(), signal())).not.toContain(Id);
  });

  onReal('an aborted scale stops no container after it has returned', async () => {
    const stack = await createStack({
      init: false,
      stop_grace_period: '4s',
      command: sh(`trap '' TERM; while :; do sleep 1; done`),
    });
    await stack.up();
    const stop = new AbortController();
    const scaling = stack.ports.scale('app', 0, stop.signal);
    setTimeout(() => stop.abort(new Error('enough')), 500);
    await scaling.catch(() => {});
    const count = await stack.ports.replicas('app', signal());
    await new Promise((resolve) => setTimeout(resolve, 6_000));
    expect(await stack.ports.replicas('app', signal())).toBe(count);
  });

  onReal('a job that ignores SIGTERM is killed with its children', async () => {
    const stack = await createStack();
    const mark = `/tmp/${stack.project}`;
    const input = createJob(
      stack,
      'deaf',
      sh(`trap '' TERM; (trap '' TERM; while :; do sleep 1; done) & echo up; wait; wait ${mark}`),
    );
    await world.jobs.start(input, signal());
    const watching = world.jobs.watch(input.name, () => {}, signal());
    await world.jobs.kill(input.name, signal());
    expect(await watching).toBe(137);
    expect(await world.jobs.find(input.name, signal())).toEqual({ kind: 'ended', exitCode: 137 });
    const { readdirSync, readFileSync } = await import('node:fs');
    const survivors = readdirSync('/proc').filter((pid) => {
      try {
        return /^\d+$/.test(pid) && readFileSync(`/proc/${pid}/cmdline`, 'latin1').includes(mark);
      } catch {
        return false;
      }
    });
    expect(survivors).toEqual([]);
  });

  onReal('a watch receives the output that a job prints while it is being stopped', async () => {
    const stack = await createStack();
    const input = createJob(
      stack,
      'words',
      sh('trap "echo one; sleep 1; echo two; exit 3" TERM; echo begun; sleep 1000 & wait'),
    );
    await world.jobs.start(input, signal());
    const lines: string[] = [];
    let isBegun = () => {};
    const begun = new Promise<void>((resolve) => {
      isBegun = resolve;
    });
    const watched = world.jobs.watch(
      input.name,
      ({ text }) => {
        lines.push(text);
        isBegun();
      },
      signal(),
    );
    await begun;
    await world.jobs.kill(input.name, signal());
    expect(await watched).toBe(3);
    expect(lines).toEqual(['begun', 'one', 'two']);
  });

  onReal('a watch that is aborted leaves the job running, and a later one reads all of it', async () => {
    const stack = await createStack();
    const input = createJob(stack, 'long', sh('echo one; sleep 2; echo two'));
    await world.jobs.start(input, signal());
    const stop = new AbortController();
    const watching = world.jobs.watch(input.name, () => stop.abort(new Error('enough')), stop.signal);
    await expect(watching).rejects.toThrow();
    const lines: string[] = [];
    expect(await world.jobs.watch(input.name, (line) => lines.push(line.text), signal())).toBe(0);
    expect(lines).toEqual(['one', 'two']);
  });

  onReal('100,000 lines arrive whole', async () => {
    const stack = await createStack();
    let count = 0;
    let last = '';
    const input = createJob(stack, 'loud', sh('i=0; while [ $i -lt 100000 ]; do i=$((i+1)); echo "line $i"; done'));
    await world.jobs.start(input, signal());
    await world.jobs.watch(
      input.name,
      (line) => {
        count++;
        last = line.text;
      },
      signal(),
    );
    expect([count, last]).toEqual([100_000, 'line 100000']);
  });

  onReal('an exec left by a crashed controller is killed even without a shell', async () => {
    const stack = await createStack();
    await stack.up();
    const request = {
      service: 'app',
      command: ['/bin/busybox', 'sh', '-c', 'rm /bin/sh; exec sleep 900'],
      user: null,
      environment: {},
      mark: 'left-2',
    };
    const running = stack.ports.exec(request, () => {}, signal());
    running.catch(() => {});
    await new Promise((resolve) => setTimeout(resolve, 500));
    await stack.ports.endExec(request, signal());
    expect([137, 143]).toContain(await running);
  });

  onReal('an exec left by a crashed controller is found by its marker and killed', async () => {
    const stack = await createStack();
    await stack.up();
    const request = {
      service: 'app',
      command: sh(`trap '' TERM; echo up; sleep 900 & while :; do sleep 1; done`),
      user: null,
      environment: {},
      mark: 'left-1',
    };
    const running = stack.ports.exec(request, () => {}, signal());
    running.catch(() => {});
    await new Promise((resolve) => setTimeout(resolve, 500));
    expect(await stack.ports.isExecRunning(request, signal())).toBe(true);
    await stack.ports.endExec(request, signal());
    expect(await running).toBe(137);
    expect(await stack.ports.isExecRunning(request, signal())).toBe(false);
    await stack.ports.endExec(request, signal());
  });
});
