// The event stream: resuming, gaps, and the summaries of changed stacks.
import { expect, it, vi } from 'vitest';
import { ROUTES } from '../../../src/server/api/routes.ts';
import { getLatestEventSeq, publishEvent } from '../../../src/state/event-bus.ts';
import { expectDocumentedMessage, type Message, readStream } from './api-client.ts';
import { serveFleet } from './served-fleet.ts';

const named = (name: string) => (message: Message) => message.event === name;

async function setUp() {
  const fleet = await serveFleet();
  const { sim, server } = fleet;
  return {
    ...fleet,
    publish: (message: string, stack = 'shop') =>
      publishEvent(sim.deps, { stack, level: 'info', reason: 'Deployed', message, revision: '' }),
    async connect(query = '', headers: Record<string, string> = {}) {
      const stream = readStream(await server.fetch(`/api/v1/events/stream${query}`, { headers }));
      await stream.next(named('ready'));
      return stream;
    },
  };
}

it('resumes after the last event without a loss or a repeat', async () => {
  const { sim, publish, connect } = await setUp();
  const other = await connect('?stack=wiki');
  const { seq } = publish('seen');
  // The subscription has not read this one yet when the client joins.
  publish('missed');
  const resumed = await connect('?after=0', { 'Last-Event-ID': String(seq) });
  publish('live', 'wiki');
  await sim.run(resumed.next(({ data }) => data.message === 'live'));
  expect(resumed.messages.filter(named('event')).map(({ id, data }) => [id, data.message])).toEqual([
    [String(seq + 1), 'missed'],
    [String(seq + 2), 'live'],
  ]);
  expect((await other.next(named('event'))).data.message).toBe('live');
});

it('reports a gap if it cannot replay everything, or does not know the ID', async () => {
  const { sim, publish, connect } = await setUp();
  const before = getLatestEventSeq(sim.deps.store);
  for (let count = 1; count <= 1_003; count++) publish(String(count));
  const behind = await connect(`?after=${before}`);
  expect(await behind.next()).toMatchObject({ event: 'gap', data: { missed: 3 } });
  expect((await behind.next()).data.message).toBe('4');
  const ahead = await connect('?after=99999');
  expect(await ahead.next()).toMatchObject({ event: 'gap', data: { missed: 0 } });
  publish('new');
  expect((await sim.run(ahead.next(named('event')))).data.message).toBe('new');
});

it('has one subscription for all clients, and none without a client', async () => {
  const { sim, connect } = await setUp();
  const streams = await Promise.all(Array.from({ length: 10 }, () => connect()));
  expect(sim.clock.sleeping).toBe(1);
  await Promise.all(streams.map((stream) => stream.close()));
  await vi.waitFor(() => expect(sim.clock.sleeping).toBe(0), 10_000);
});

it('sends the stacks that changed or were removed, also without an event', async () => {
  const { sim, get, connect } = await setUp();
  const stream = await connect();
  const untilMs = sim.clock.nowMs() + 60_000;
  sim.deps.store.putHold('shop', { kind: 'suspended', reason: '', service: '', sinceMs: 0, untilMs });
  const suspended = await stream.next(named('stacks'));
  expectDocumentedMessage(ROUTES.find(({ id }) => id === 'streamEvents')!, suspended);
  expect(suspended.data).toMatchObject({ changed: [{ name: 'shop', holds: [{ kind: 'suspended' }] }], removed: [] });

  await sim.clock.advance(60_000);
  expect((await stream.next(named('stacks'))).data.changed).toMatchObject([{ name: 'shop', holds: [] }]);

  sim.deps.state.clearStack('wiki', 'uninstall');
  // The list notices the change first, and must not keep it from the stream.
  expect((await get('/stacks')).body).toMatchObject([{ name: 'shop' }]);
  expect((await stream.next(named('stacks'))).data).toEqual({ changed: [], removed: ['wiki'] });
});
