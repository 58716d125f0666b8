// Finding events by stack, level, text and time, and paging through them, with the API and with the CLI.
import { expect, it, vi } from 'vitest';
import { listEvents } from '../../../src/app/stacks/events.ts';
import type { StackEvent } from '../../../src/core/status/event.ts';
import { createEventMatcher } from '../../../src/core/status/event-filter.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { OPERATOR_TOKEN } from '../test-server.ts';
import { readStream } from './api-client.ts';
import { serveFleet } from './served-fleet.ts';

const COMMIT = '4be1c2d9f00d4be1c2d9f00d4be1c2d9f00d4be1';
const DAY_MS = 24 * 3_600_000;
const EVENT: StackEvent = { seq: 0, atMs: 0, stack: 'shop', level: 'info', reason: 'Held', message: '', revision: '' };
const listMessages = (events: readonly StackEvent[]) => events.map(({ message }) => message);

/** Three old events of `shop`, below more events of `shop2` than one page of the API or of the store holds. */
async function setUp() {
  const fleet = await serveFleet();
  const append = (event: Partial<StackEvent>) => fleet.sim.deps.store.appendEvent({ ...EVENT, ...event });
  append({ atMs: DAY_MS, level: 'error', reason: 'CrashLoop', message: 'web exited', revision: COMMIT });
  append({ atMs: 2 * DAY_MS, level: 'warning', message: 'the restore failed at 100%' });
  append({ atMs: 3 * DAY_MS, message: 'on hold' });
  for (let count = 1; count <= 1_100; count++)
    append({ atMs: 4 * DAY_MS, stack: 'shop2', message: `shop2-web-1 number ${count}` });
  const env = { WINDLASS_SERVER: fleet.server.url, WINDLASS_API_TOKEN: OPERATOR_TOKEN };
  const terminals = {
    local: (line: string, options = {}) => windlass(fleet.sim, line.split(' '), options),
    remote: (line: string, options = {}) => windlass(null, line.split(' '), { env, ...options }),
  };
  return { ...fleet, append, terminals };
}

it('filters all stored events, and not only the newest', async () => {
  const { get } = await setUp();
  const [crash, restore, hold] = ['web exited', 'the restore failed at 100%', 'on hold'];
  const expected = {
    'stack=shop': [crash, restore, hold],
    'stack=shop@local': [crash, restore, hold],
    'search=shop': [crash, restore, hold],
    'level=warning': [crash, restore],
    'level=error': [crash],
    'search=FAILED+restore': [restore],
    'search=%25': [restore],
    'search=Crashing': [crash],
    'search=4be1c2d': [crash],
    [`search=${COMMIT}`]: [crash],
    'stack=shop&since=1970-01-03': [restore, hold],
    'stack=shop&level=warning&since=1970-01-03&search=restore': [restore],
    'stack=wiki&search=restore': [],
  };
  for (const [query, messages] of Object.entries(expected))
    expect(listMessages((await get(`/events?until=1970-01-06&${query}`)).body), query).toEqual(messages);
  expect(listMessages((await get('/events?until=1970-01-03')).body)).toEqual([crash, restore]);
});

it('pages without a loss or a repeat while new events arrive', async () => {
  const { get, append } = await setUp();
  const newest: StackEvent[] = (await get('/events?search=number&limit=700')).body;
  append({ message: 'number 1101' });
  const older: StackEvent[] = (await get(`/events?search=number&limit=700&before=${newest[0]?.seq}`)).body;
  const numbers = listMessages([...older, ...newest]).map((message) => Number(message.split(' ').at(-1)));
  expect(numbers).toEqual(Array.from({ length: 1_100 }, (_, index) => index + 1));
});

it.each([
  ['notes', { stack: 'notes@edge' }, true],
  ['notes', { stack: 'notes-db', message: 'notes-db-web-1 exited' }, false],
  ['notes', { stack: '@fleet', message: 'the restore of notes failed' }, true],
  ['notes@edge', { stack: 'notes' }, false],
  ['note', { stack: 'notes' }, true],
  ['notes-web-1', { stack: 'notes', message: 'notes-web-1 exited' }, true],
  [COMMIT, { message: 'rolling back to 4be1c2d' }, true],
  ['4BE1C2D', { revision: 'f'.repeat(40), restored: { archive: 'a', commit: COMMIT } }, true],
  ['4be', { revision: COMMIT }, false],
])('a search for %s in %j gives %s', (search, event, isFound) => {
  expect(createEventMatcher({ search }, ['notes', 'notes@edge', 'notes-db'])({ ...EVENT, ...event })).toBe(isFound);
});

it('does not find a value that has become a secret since its event was stored', async () => {
  const { sim, append } = await setUp();
  append({ message: 'the password is swordfish' });
  const ctx = new OperationContext({ ...sim.deps, redact: (text) => text.replace('swordfish', '[redacted]') });
  expect(await listEvents(ctx, { search: 'swordf', limit: 10 })).toEqual([]);
  expect(await listEvents(ctx, { search: 'password', limit: 10 })).toHaveLength(1);
});

it('filters a stream, both what it replays and what is new', async () => {
  const { sim, server, append } = await setUp();
  const { seq } = append({ level: 'error', message: 'disk: replayed' });
  append({ message: 'disk: harmless' });
  const stream = readStream(await server.fetch(`/api/v1/events/stream?level=warning&search=disk&after=${seq - 1}`));
  await stream.next(({ event }) => event === 'event');
  append({ level: 'error', message: 'something else' });
  append({ level: 'warning', message: 'disk: new' });
  await sim.run(stream.next(({ event }) => event === 'event'));
  const events = stream.messages.filter(({ event }) => event === 'event');
  expect(events.map(({ data }) => data.message)).toEqual(['disk: replayed', 'disk: new']);
});

it.each(['local', 'remote'] as const)('filters, pages and follows with the %s CLI', async (place) => {
  const { sim, append, terminals } = await setUp();
  const run = terminals[place];
  const list = async (flags: string) => listMessages(JSON.parse((await run(`events ${flags} -o json`)).out));
  expect(await list('--search 4be1c2d')).toEqual(['web exited']);
  expect(await list('shop --level warning --since 1970-01-03 --until 1970-01-04')).toHaveLength(1);
  expect(await list('--search number --limit 2000')).toHaveLength(1_100);
  expect(await list('--limit 0')).toEqual([]);
  const [before] = /--before \d+/.exec((await run('events shop --limit 2')).err) ?? [];
  expect(await list(`shop --limit 1 ${before}`)).toEqual(['web exited']);
  for (const flags of ['--level fatal', '--since yesterday', '--before 10m', '--follow --until 1h'])
    expect((await run(`events ${flags}`)).code, flags).toBe(3);

  const stop = new AbortController();
  let printed = '';
  const redact = (text: string): string => {
    printed += text;
    return text;
  };
  const waitFor = (text: string) =>
    vi.waitFor(async () => {
      await sim.clock.advance(1_000);
      expect(printed).toContain(text);
    }, 30_000);
  const following = run('events --follow --level error', { stop: stop.signal, redact });
  await waitFor('web exited');
  append({ level: 'warning', message: 'harmless' });
  append({ level: 'error', message: 'serious' });
  await waitFor('serious');
  stop.abort();
  expect((await following).out).not.toContain('harmless');
});
