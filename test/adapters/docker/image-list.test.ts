// The list of images is reused only while the engine's event log proves that it is current.
import { expect, it } from 'vitest';
import { reuseImageList } from '../../../src/adapters/docker/image-list.ts';

const START = '{"Type":"container","Action":"start"}\n';
const toEvent = (Action, ID, name = 'windlass-kept:a') =>
  `${JSON.stringify({ Type: 'image', Action, Actor: { ID, Attributes: { name } } })}\n`;
const fail = () => {
  throw new Error('no answer');
};

function createEngine(overrides = {}) {
  const engine = {
    version: '28.5.2',
    driver: 'io.containerd.snapshotter.v1',
    id: 'one',
    images: 20,
    readTime: () => '2026-01-01T00:00:10.000900001Z',
    readLog: () => START,
    lists: 0,
    queries: [],
    ...overrides,
  };
  const client = {
    version: async () => ({ engine: engine.version }),
    json: async () => ({ ID: engine.id, SystemTime: engine.readTime(), DriverStatus: [['type', engine.driver]] }),
    async send({ query }) {
      engine.queries.push(query);
      return { body: Buffer.from(engine.readLog()) };
    },
  };
  const list = reuseImageList(client, async () => {
    engine.lists += 1;
    return Array.from({ length: engine.images }, (_, id) => ({ id, tags: id === 1 ? [] : ['app:1'] }));
  });
  return { engine, list };
}

it('lists once, and then reads the log from before that list up to now', async () => {
  const { engine, list } = createEngine();
  const first = await list();
  engine.readTime = () => '2026-01-01T02:00:12.5009+02:00';
  expect(await list()).toBe(first);
  expect(engine.queries).toEqual([{ since: '1767225610.000', until: '1767225612.501' }]);
});

it('follows keep tags without listing, also if it reads an event twice', async () => {
  const { engine, list } = createEngine({ readLog: () => toEvent('tag', 0) });
  await list();
  await list();
  expect((await list())[0].keepTags).toEqual(['windlass-kept:a']);
  engine.readLog = () => toEvent('tag', 0) + toEvent('untag', 0);
  expect((await list())[0].keepTags).toEqual([]);
  expect(engine.lists).toBe(1);
});

it.each([
  ['a keep tag has moved', { readLog: () => toEvent('tag', 0) + toEvent('tag', 2) }],
  ['a tag has moved', { readLog: () => toEvent('tag', 0, 'app:2') }],
  ['an image has lost its last tag', { readLog: () => toEvent('untag', 1) }],
  ['an image has changed', { readLog: () => `${START}{"Type":"image","Action":"tag"}\n` }],
  ['the log may have dropped an event', { readLog: () => START.repeat(250) }],
  ['an event is unreadable', { readLog: () => '{"Type":"im' }],
  ['the log cannot be read', { readLog: fail }],
  ['the time cannot be read', { readTime: fail }],
  ['the time is invalid', { readTime: () => '' }],
  ['the list is old', { readTime: () => '2026-01-01T00:00:41Z' }],
  ['the clock went back', { readTime: () => '2026-01-01T00:00:09Z' }],
  ['another engine answers', { id: 'two' }],
])('lists again if %s', async (_, change) => {
  const { engine, list } = createEngine();
  await list();
  Object.assign(engine, change);
  await list();
  expect(engine.lists).toBe(2);
});

it.each([{ version: '26.1.5' }, { driver: 'extfs' }, { images: 2 }])('always lists with %o', async (kind) => {
  const { engine, list } = createEngine(kind);
  await list();
  await list();
  expect(engine.lists).toBe(2);
});
