// The routes for events and container logs, which can both be followed.
import type { App } from '../../app/app.ts';
import type { Call } from '../../app/call.ts';
import type { ContainerLogLine, LogsInput } from '../../app/stacks/logs.ts';
import { Fault } from '../../core/fault.ts';
import { parseMoment } from '../../core/spec/moment.ts';
import { isPseudoStack } from '../../core/state/stack-id.ts';
import { EVENT_LEVELS } from '../../core/status/event-filter.ts';
import { refuseBusy } from '../errors.ts';
import { createMessage, StreamReply } from './messages.ts';
import { flag, integer, oneOf, text } from './parameters.ts';
import { defineRoute, type Route, type RouteRequest } from './route.ts';

const MAX_LOG_BYTES = 8 * 1024 * 1024;
const LOG_TIMEOUT_MS = 30_000;

const EVENT_FILTERS = {
  stack: text('Only the events of this stack.'),
  level: oneOf('Only the events of this level or a more severe one.', EVENT_LEVELS),
  search: text('Only the events that have all of these words in their stack, reason, message or commit.'),
};

const parseTime = (app: App, name: string, time: string | undefined): number | undefined =>
  time === undefined ? undefined : parseMoment(name, time, app.system.nowMs(), 'ago');

type FilteredRequest = RouteRequest<{ readonly stack: string | undefined }, unknown>;

async function resolveFilter({ query: { stack }, resolveAddress }: FilteredRequest): Promise<string | undefined> {
  return stack === undefined || isPseudoStack(stack) ? stack : (await resolveAddress(stack))[0];
}

function parseLastEventId(header: string | null): number | undefined {
  if (header === null || header === '') return undefined;
  if (!/^\d{1,15}$/.test(header)) throw new Fault('USAGE', 'the header Last-Event-ID must be the ID of an event');
  return Number(header);
}

async function collectLogs(app: App, input: LogsInput, call: Call): Promise<readonly ContainerLogLine[]> {
  const { stack } = input;
  const lines: ContainerLogLine[] = [];
  let bytes = 0;
  const tooLarge = new AbortController();
  const timeout = AbortSignal.timeout(LOG_TIMEOUT_MS);
  const onItem = (item: ContainerLogLine): void => {
    bytes += Buffer.byteLength(item.line) + item.container.length;
    if (bytes > MAX_LOG_BYTES) tooLarge.abort();
    else lines.push(item);
  };
  const stop = AbortSignal.any([call.stop, tooLarge.signal, timeout]);
  await app.stacks.logs(input, { ...call, stop, onItem });
  // An aborted read ends without an error, and a part of the log must not look like all of it.
  if (tooLarge.signal.aborted)
    throw new Fault('USAGE', `the log of ${stack} is larger than 8 MiB; lower \`tail\` or choose a \`service\``);
  if (timeout.aborted) throw refuseBusy(`reading a log may take at most ${LOG_TIMEOUT_MS / 1000} s`);
  if (call.stop.aborted) throw refuseBusy('the controller is shutting down');
  return lines;
}

export const STREAM_ROUTES: readonly Route[] = [
  defineRoute({
    id: 'listEvents',
    method: 'GET',
    path: '/events',
    summary: 'List the most recent events, oldest first, like `windlass events`',
    query: {
      ...EVENT_FILTERS,
      since: text('Only the events since an ISO time, or since a duration ago such as `10m`.'),
      until: text('Only the events until an ISO time, or until a duration ago.'),
      before: integer('Only the events before this `seq`. Pass that of the first event to get the previous page.', {
        min: 0,
        max: Number.MAX_SAFE_INTEGER,
        byDefault: undefined,
      }),
      limit: integer('The number of events.', { min: 1, max: 1_000, byDefault: 50 }),
    },
    async handle(request) {
      const { app } = request;
      const { level, search, since, until, before, limit } = request.query;
      const sinceMs = parseTime(app, 'since', since);
      const untilMs = parseTime(app, 'until', until);
      const stack = await resolveFilter(request);
      return app.stacks.events({ stack, level, search, sinceMs, untilMs, beforeSeq: before, limit });
    },
  }),
  defineRoute({
    id: 'streamEvents',
    method: 'GET',
    path: '/events/stream',
    summary: 'Follow events and the status of all stacks',
    query: {
      ...EVENT_FILTERS,
      after: integer('Resume after this event. The header `Last-Event-ID` takes precedence.', {
        min: 0,
        max: Number.MAX_SAFE_INTEGER,
        byDefault: undefined,
      }),
      stacks: flag('Also send the summaries of the stacks that change.', true),
      removed: flag('Send a removed stack whose data is kept as a summary, and not as removed.'),
    },
    messages: ['ready', 'event', 'stacks', 'gap', 'error'],
    async handle(request) {
      const { app, query, headers, events } = request;
      const afterSeq = parseLastEventId(headers.get('last-event-id')) ?? query.after;
      const stack = await resolveFilter(request);
      // Read one event first, which throws for an unknown stack before the stream opens.
      if (stack !== undefined) await app.stacks.events({ stack, limit: 1 });
      const matches = app.serving.matchEvents({ stack, level: query.level, search: query.search });
      return new StreamReply((stream) =>
        events.serve(stream, { afterSeq, matches, wantsSummaries: query.stacks, wantsRemoved: query.removed }),
      );
    },
  }),
  defineRoute({
    id: 'getLogs',
    method: 'GET',
    path: '/stacks/{id}/logs',
    summary: 'Read or follow the container logs of a stack in time order, like `windlass logs`',
    query: {
      service: text('Only the containers of this service.'),
      tail: integer('The number of past lines per container.', { min: 0, max: 10_000, byDefault: 50 }),
      since: text('Only the lines since an ISO time, or since a duration ago such as `10m`. `tail` still applies.'),
      follow: flag('Answer with server-sent events, and keep sending new lines.'),
    },
    messages: ['log', 'note', 'end', 'error'],
    async handle({ app, stack, query: { since, ...query }, call, share }) {
      const sinceMs = parseTime(app, 'since', since);
      const input = { stack, ...query, sinceMs, requiresRedaction: true };
      if (!query.follow) return share('inspect', () => collectLogs(app, input, call));
      await app.serving.requireStack(stack);
      return new StreamReply(async ({ signal, send }) => {
        const note = (message: string): void => send(createMessage('note', { message }));
        const onItem = (line: ContainerLogLine): void => send(createMessage('log', line));
        await app.stacks.logs(input, { ...call, stop: signal, note, onItem });
        send(createMessage('end', {}));
      });
    },
  }),
];
