// On a full disk, the engine goes on listing a container as running after it has exited.
import { expect, it, onTestFinished } from 'vitest';
import { ContainerCache } from '../../../src/adapters/docker/container-cache.ts';
import { openDockerEngine } from '../../../src/adapters/docker/docker-engine.ts';
import { createStateReader } from '../../../src/adapters/docker/state-reader.ts';
import { openFakeEngine } from './fake-engine.ts';

const signal = new AbortController().signal;
const list = (Id: string, State = 'running') => ({
  Id,
  Names: [`/${Id}`],
  Created: 0,
  State,
  Status: 'Up 1 hour (healthy)',
  Labels: { 'com.docker.compose.project': Id },
});

function setUp(containers: readonly object[]) {
  const states = new Map<string, string>();
  const inspected: string[] = [];
  const client = {
    host: { url: 'tcp://127.0.0.1:1' },
    version: async () => ({ api: '1.45', engine: '26.1.5' }),
    async json({ path }: { path: string }) {
      const id = /^\/containers\/(.+)\/json$/.exec(path)?.[1];
      if (id === undefined) return { '/containers/json': containers, '/networks': [], '/images/json': [] }[path] ?? {};
      inspected.push(id);
      return { Id: id, State: { Status: states.get(id) ?? 'running', ExitCode: 143 } };
    },
  };
  const cache = new ContainerCache(() => 0);
  cache.streamOpened();
  const reader = createStateReader(client, cache, { nowMs: () => 0 }, 4, async () => false);
  return { reader, cache, states, inspected };
}

it.each([
  ['running', 'exited'],
  ['running', 'restarting'],
  ['restarting', 'exited'],
  ['paused', 'exited'],
])('takes a container that is listed as %s for %s if its details say so', async (listed, state) => {
  const { reader, states } = setUp([list('shop', listed)]);
  states.set('shop', state);
  const expected = [{ state, exitCode: 143, health: 'none' }];
  expect((await reader.observe({ inspect: 'all' })).containers).toMatchObject(expected);
  expect((await reader.observe({ inspect: 'known' })).containers).toMatchObject(expected);
  expect(await reader.observeProject('shop')).toMatchObject(expected);
});

it('does not let cached details overrule the list after a start', async () => {
  const { reader, states } = setUp([list('shop')]);
  states.set('shop', 'exited');
  await reader.observe({ inspect: 'all' });
  expect(reader.listMislisted('shop')).toEqual(['shop']);
  states.set('shop', 'running');
  expect((await reader.observe({ inspect: 'known' })).containers).toMatchObject([{ state: 'running' }]);
  expect(reader.listMislisted('shop')).toEqual([]);
});

it('inspects nothing in an idle fleet, and only the container that has exited afterwards', async () => {
  const { reader, cache, states, inspected } = setUp(Array.from({ length: 100 }, (_, index) => list(`s${index}`)));
  await reader.observe({ inspect: 'all' });
  inspected.length = 0;
  await reader.observe({ inspect: 'all' });
  expect(inspected).toEqual([]);
  states.set('s7', 'exited');
  cache.recordEvent({ kind: 'container', action: 'die', containerId: 's7', signal: '', atMs: 0 }, 's7');
  await reader.observe({ inspect: 'all' });
  expect(inspected).toEqual(['s7']);
});

it('ends a stop that the list misses, and has the engine correct the list', async () => {
  const fake = await openFakeEngine();
  fake.on('GET /containers/json', [list('shop')]);
  fake.on('GET /containers/shop/json', { Id: 'shop', State: { Status: 'exited' } });
  fake.on('POST /containers/shop/stop', {});
  let nowMs = 0;
  const sleep = async (ms: number) => {
    nowMs += ms;
  };
  const clock = { nowMs: () => nowMs, sleep };
  const engine = openDockerEngine({ host: { url: fake.host, certificates: null }, clock, environment: {} } as never);
  onTestFinished(() => engine.close().then(fake.stop));
  await engine.stop('shop', signal);
  expect(fake.requests.at(-1)).toMatch(/^POST .*\/containers\/shop\/update$/);
});
