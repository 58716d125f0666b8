// Tests DockerEngine against a fake engine, for failures that are hard to provoke on a real one.
import type { ServerResponse } from 'node:http';
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { RealClock } from '../../../src/adapters/clock/real-clock.ts';
import { openDockerEngine } from '../../../src/adapters/docker/docker-engine.ts';
import type { Run } from '../../../src/adapters/process/run.ts';
import type { EngineEvent } from '../../../src/core/state/observed.ts';
import type { ContainerEngine } from '../../../src/ports/container-engine.ts';
import { type FakeEngine, openFakeEngine } from './fake-engine.ts';

const noRun = (() => Promise.reject(new Error('no program may be started here'))) as unknown as Run;

const listed = (id: string, extra: object = {}) => ({
  Id: id,
  Names: [`/${id}`],
  Image: 'i:1',
  ImageID: 'sha256:i',
  Created: 10,
  Labels: {},
  State: 'running',
  Status: 'Up 2 seconds',
  Ports: [],
  ...extra,
});

let engine: FakeEngine;
let runtime: ContainerEngine;

beforeEach(async () => {
  engine = await openFakeEngine();
  engine.on('GET /containers/json', []);
  engine.on('GET /networks', []);
  engine.on('GET /volumes', { Volumes: null });
  engine.on('GET /images/json', []);
  runtime = openDockerEngine({
    host: { url: engine.host, certificates: null },
    run: noRun,
    clock: new RealClock(),
    environment: {},
  });
});
afterEach(async () => {
  await runtime.close();
  await engine.stop();
});

describe('observing the engine', () => {
  test.each([
    ['Up 3 minutes (healthy)', 'running', 'healthy', null],
    ['Up 3 minutes (unhealthy)', 'running', 'unhealthy', null],
    ['Up 1 second (health: starting)', 'running', 'starting', null],
    ['Up 3 minutes (Paused)', 'paused', 'none', null],
    ['Exited (137) 4 days ago', 'exited', 'none', 137],
    ['Restarting (1) Less than a second ago', 'restarting', 'none', 1],
    ['Created', 'created', 'none', null],
    ['Removal In Progress', 'removing', 'none', null],
  ])('reads the status "%s"', async (status, state, health, exitCode) => {
    engine.on('GET /containers/json', [listed('a', { Status: status, State: state })]);
    expect((await runtime.observe({ inspect: 'known' })).containers).toMatchObject([{ state, health, exitCode }]);
  });

  test('ignores link aliases in names and tolerates missing fields', async () => {
    engine.on('GET /containers/json', [listed('a', { Names: ['/web/db', '/db'], Labels: null, Ports: null })]);
    expect((await runtime.observe({ inspect: 'known' })).containers).toMatchObject([
      { name: 'db', project: '', ports: [], networks: [], mounts: [] },
    ]);
  });

  test('fails if any list call fails', async () => {
    engine.on('GET /networks', (_request: unknown, response: ServerResponse) =>
      response.writeHead(500).end('{"message":"boom"}'),
    );
    await expect(runtime.observe({ inspect: 'known' })).rejects.toMatchObject({
      code: 'ENGINE_REFUSED',
      message: 'boom',
    });
  });

  test('omits a container that was removed between list and inspect', async () => {
    engine.on('GET /containers/json', [listed('a'), listed('b')]);
    engine.on('GET /containers/a/json', { Id: 'a', State: { StartedAt: 't' } });
    expect((await runtime.observe({ inspect: 'all' })).containers.map((container) => container.id)).toEqual(['a']);
  });

  test('inspects only the requested projects, with limited concurrency', async () => {
    let running = 0;
    let peak = 0;
    const ids = Array.from({ length: 40 }, (_, index) => `c${index}`);
    engine.on('GET /containers/json', [
      ...ids.map((id) => listed(id, { Labels: { 'com.docker.compose.project': 'p' } })),
      listed('other', { Labels: { 'com.docker.compose.project': 'q' } }),
    ]);
    for (const id of ids) {
      engine.on(`GET /containers/${id}/json`, (_request: unknown, response: ServerResponse) => {
        running += 1;
        peak = Math.max(peak, running);
        setTimeout(() => {
          running -= 1;
          response.end(JSON.stringify({ Id: id }));
        }, 2);
      });
    }
    const { containers } = await runtime.observe({ inspect: ['p'] });
    expect(containers.filter((container) => container.detail !== null)).toHaveLength(40);
    expect(containers.find((container) => container.id === 'other')?.detail).toBeNull();
    expect(peak).toBeGreaterThan(1);
    expect(peak).toBeLessThanOrEqual(8);
  });
});

describe('the event stream', () => {
  let stream: ServerResponse | null = null;
  const collect = async (signal: AbortSignal) => {
    const seen: EngineEvent[] = [];
    const done = (async () => {
      for await (const event of runtime.events(signal)) seen.push(event);
    })();
    done.catch(() => {});
    await expect.poll(() => seen.length).toBe(1);
    return { seen, done };
  };

  beforeEach(() => {
    stream = null;
    engine.on('GET /events', (_request: unknown, response: ServerResponse) => {
      stream = response;
      response.writeHead(200).flushHeaders();
    });
  });

  test('filters by action', async () => {
    const controller = new AbortController();
    const { done } = await collect(controller.signal);
    const request = engine.requests.find((line) => line.includes('/events'))!;
    const filters = JSON.parse(new URL(request.split(' ')[1]!, 'http://x').searchParams.get('filters')!);
    expect(filters.event).toContain('health_status');
    expect(filters.event.join()).not.toContain('exec_');
    controller.abort();
    await done;
  });

  test('is parsed across chunks, and an unreadable event triggers a full resync', async () => {
    const controller = new AbortController();
    const { seen, done } = await collect(controller.signal);
    const event = JSON.stringify({
      Type: 'container',
      Action: 'die',
      timeNano: 5_000_000_000,
      Actor: {
        ID: 'c',
        Attributes: { 'com.docker.compose.project': 'p', 'com.docker.compose.service': 's', exitCode: '3' },
      },
    });
    stream?.write(event.slice(0, 40));
    await new Promise((resolve) => setTimeout(resolve, 20));
    stream?.write(`${event.slice(40)}\n{oops\n`);
    await expect.poll(() => seen.length).toBe(3);
    expect(seen.slice(1)).toMatchObject([
      { kind: 'container', action: 'die', id: 'c', project: 'p', service: 's', exitCode: 3, atMs: 5_000 },
      { action: 'unreadable', project: '', id: '' },
    ]);
    controller.abort();
    await done;
  });

  test('names the project of networks and volumes that were seen before', async () => {
    engine.on('GET /networks', [{ Id: 'n', Name: 'p_default', Labels: { 'com.docker.compose.project': 'p' } }]);
    await runtime.observe({ inspect: 'known' });
    const controller = new AbortController();
    const { seen, done } = await collect(controller.signal);
    stream?.write(`${JSON.stringify({ Type: 'network', Action: 'destroy', Actor: { ID: 'n', Attributes: {} } })}\n`);
    await expect.poll(() => seen.length).toBe(2);
    expect(seen[1]).toMatchObject({ kind: 'network', action: 'destroy', project: 'p' });
    controller.abort();
    await done;
  });

  test('throws ENGINE_UNREACHABLE and clears the cache when it breaks', async () => {
    engine.on('GET /containers/json', [listed('a')]);
    engine.on('GET /containers/a/json', { Id: 'a' });
    const { done } = await collect(new AbortController().signal);
    await runtime.observe({ inspect: 'all' });
    expect((await runtime.observe({ inspect: 'known' })).containers[0]?.detail).not.toBeNull();
    stream?.destroy();
    await expect(done).rejects.toMatchObject({ code: 'ENGINE_UNREACHABLE' });
    expect((await runtime.observe({ inspect: 'known' })).containers[0]?.detail).toBeNull();
  });

  test('also throws when the engine closes it cleanly', async () => {
    const { done } = await collect(new AbortController().signal);
    stream?.end();
    await expect(done).rejects.toMatchObject({ code: 'ENGINE_UNREACHABLE' });
  });
});

describe('a pull', () => {
  const respondWith = (...lines: object[]) => {
    engine.on('POST /images/create', (_request: unknown, response: ServerResponse) =>
      response.end(lines.map((line) => `${JSON.stringify(line)}\n`).join('')),
    );
  };
  const pull = (image: string) => runtime.pull(image, AbortSignal.timeout(5_000));

  test('asks for one tag only', async () => {
    respondWith({ status: 'done' });
    for (const image of ['a', 'r:5000/a/b:2', 'a@sha256:1234', 'a:1@sha256:1234']) await pull(image);
    expect(
      engine.requests
        .filter((line) => line.startsWith('POST'))
        .map((line) => Object.fromEntries(new URL(line.split(' ')[1]!, 'http://x').searchParams)),
    ).toEqual([
      { fromImage: 'a', tag: 'latest' },
      { fromImage: 'r:5000/a/b', tag: '2' },
      { fromImage: 'a', tag: 'sha256:1234' },
      { fromImage: 'a', tag: 'sha256:1234' },
    ]);
  });

  test('fails on an error in the progress stream', async () => {
    for (const [errorDetail, code] of [
      [{ message: 'manifest unknown' }, 'IMAGE_MISSING'],
      [{ message: 'failed to resolve reference "r/x:1": r/x:1: not found' }, 'IMAGE_MISSING'],
      [{ message: 'unexpected EOF' }, 'IMAGE_PULL_FAILED'],
      [{ code: 500 }, 'IMAGE_PULL_FAILED'],
    ]) {
      respondWith({ status: 'Pulling' }, { errorDetail });
      await expect(runtime.pull('r/x:1', AbortSignal.timeout(10_000))).rejects.toMatchObject({ code });
    }
    respondWith({ status: 'Pulling' }, { error: 'connection reset by peer', errorDetail: {} });
    await expect(pull('a:1')).rejects.toMatchObject({ code: 'IMAGE_PULL_FAILED', data: { image: 'a:1' } });
    respondWith({ error: 'manifest unknown: manifest unknown' });
    await expect(pull('a:1')).rejects.toMatchObject({ code: 'IMAGE_MISSING', data: { image: 'a:1' } });
  });
});

describe('killing a marked command', () => {
  const refuse = (status: number, message: string) =>
    engine.on('POST /containers/a/exec', (_request: unknown, response: ServerResponse) =>
      response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify({ message })),
    );
  const end = () => runtime.endMarked('a', 'MARK=1', AbortSignal.timeout(5_000));

  test.each([
    [404, 'No such container: a'],
    [409, 'container a is not running'],
    [409, 'Container a is restarting, wait until the container is running'],
  ])('succeeds if the container is not running: %s %s', async (status, message) => {
    refuse(status, message);
    await expect(end()).resolves.toBeUndefined();
  });

  test('fails if the container is paused, because the process still exists', async () => {
    refuse(409, 'Container a is paused, unpause the container before exec');
    await expect(end()).rejects.toMatchObject({ code: 'ENGINE_REFUSED' });
  });
});

describe('changing a restart policy', () => {
  const failFirst = (count: number, status: number) =>
    engine.on('POST /containers/a/update', (_request: unknown, response: ServerResponse) => {
      if (count-- > 0) response.writeHead(status).end('{"message": "cannot update a stopped container"}');
      else response.end('{}');
    });
  const countUpdates = (): number => engine.requests.filter((request) => request.endsWith('/update')).length;
  const turnOff = () => runtime.setRestartPolicy('a', 'no', AbortSignal.timeout(10_000));

  test('is repeated if the container exits at that moment', async () => {
    failFirst(2, 500);
    await turnOff();
    expect(countUpdates()).toBe(3);
  });

  test('fails at once if the container is gone', async () => {
    failFirst(1, 404);
    await expect(turnOff()).rejects.toMatchObject({ code: 'ENGINE_REFUSED' });
    expect(countUpdates()).toBe(1);
  });
});

describe('one project', () => {
  const labels = { 'com.docker.compose.project': 'shop', 'com.docker.compose.config-hash': 'hash' };
  const listCalls = () => engine.requests.filter((request) => request.includes('/containers/'));

  test('is listed with one call if its details are not needed', async () => {
    engine.on('GET /containers/json', [listed('a', { Labels: labels }), listed('b', { Labels: labels })]);
    expect(await runtime.observeProject('shop', undefined, 'known')).toHaveLength(2);
    expect(listCalls()).toHaveLength(1);
  });

  test('is removed without Compose if none of its containers runs', async () => {
    const run = vi.fn();
    const host = { url: engine.host, certificates: null };
    const watched = openDockerEngine({ host, run, clock: new RealClock() });
    onTestFinished(() => watched.close());
    engine.on('GET /containers/json', [listed('a', { Labels: labels, State: 'exited' })]);
    engine.on('DELETE /containers/a', {});
    await watched.down('shop', new AbortController().signal);
    expect(listCalls()).toContainEqual(expect.stringMatching(/^DELETE .*\/containers\/a/));
    expect(run).not.toHaveBeenCalled();
  });
});
