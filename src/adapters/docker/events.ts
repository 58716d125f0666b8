// Reads the Docker event stream, attributes each event to a Compose project and keeps the container cache current.
import { Fault } from '../../core/fault.ts';
import { isKeepTag } from '../../core/images/keep-tags.ts';
import { parseJsonMap } from '../../core/json.ts';
import type { EngineEvent } from '../../core/state/observed.ts';
import type { ApiClient } from './api/client.ts';
import { describeEngine, getEngineAddress } from './api/endpoint.ts';
import { BoundedLineSplitter } from './api/log-stream.ts';
import { composeLabel } from './api/objects.ts';
import type { CacheEvent, ContainerCache } from './container-cache.ts';
import { FILES_HELPER, helperLabel } from './helper/temporary-container.ts';

export interface ApiEvent {
  readonly Type?: string;
  readonly Action?: string;
  readonly Actor?: { readonly ID?: string; readonly Attributes?: Readonly<Record<string, string>> | null };
  readonly timeNano?: number;
}

// Actions are listed explicitly because every healthcheck would add three `exec_*` events. There is no label filter,
// because network, volume and image events have no project label.
const EVENT_FILTERS = JSON.stringify({
  type: ['container', 'network', 'volume', 'image'],
  event: [
    'create',
    'start',
    'restart',
    'die',
    'kill',
    'stop',
    'oom',
    'pause',
    'unpause',
    'rename',
    'update',
    'destroy',
    'health_status',
    'connect',
    'disconnect',
    'remove',
    'tag',
    'untag',
    'delete',
    'pull',
    'load',
    'import',
  ],
});

const EVENT_KINDS = new Set<string>(['container', 'network', 'volume', 'image']);
const MAX_EVENT_BYTES = 1024 * 1024;
// When the consumer falls this far behind, the queue is replaced by one event that triggers a full resync.
const MAX_QUEUED_EVENTS = 10_000;

/**
 * Starts with an event that triggers a full resync. The cache is updated as events arrive, however slowly they are
 * consumed. Throws ENGINE_UNREACHABLE when the stream breaks.
 */
export async function* readEvents(
  client: ApiClient,
  cache: ContainerCache,
  findProject: (kind: 'network' | 'volume', id: string) => string,
  nowMs: () => number,
  signal: AbortSignal,
): AsyncGenerator<EngineEvent> {
  const body = await client.stream({ method: 'GET', path: '/events', query: { filters: EVENT_FILTERS }, signal });
  cache.streamOpened();
  const createResyncEvent = (action: string): EngineEvent => ({
    kind: 'container',
    action,
    id: '',
    project: '',
    service: '',
    names: [],
    atMs: nowMs(),
    exitCode: null,
  });
  let queue: EngineEvent[] = [createResyncEvent('connected')];
  let notifyConsumer = () => {};
  let streamError: unknown = null;
  let ended = false;
  const splitter = new BoundedLineSplitter(MAX_EVENT_BYTES);
  const end = (error: unknown) => {
    if (ended) return;
    streamError = error;
    ended = true;
    // The cache misses changes from now on, so clear it without waiting for the consumer to drain the queue.
    cache.streamClosed();
    notifyConsumer();
  };
  body.on('data', (chunk: Buffer) => {
    for (const line of splitter.push(chunk)) {
      if (line.text === '') continue;
      const apiEvent = line.truncated ? null : (parseJsonMap(line.text) as ApiEvent | null);
      if (apiEvent === null) {
        queue.push(createResyncEvent('unreadable'));
        continue;
      }
      const event = processEvent(apiEvent, cache, findProject, nowMs);
      if (event !== null) queue.push(event);
    }
    if (queue.length > MAX_QUEUED_EVENTS) queue = [createResyncEvent('overflow')];
    notifyConsumer();
  });
  body.on('error', end);
  body.on('end', () => end(null));
  body.on('close', () => end(null));

  try {
    for (;;) {
      const event = queue.shift();
      if (event !== undefined) {
        yield event;
        continue;
      }
      if (ended) break;
      await new Promise<void>((resolve) => {
        notifyConsumer = resolve;
      });
    }
  } finally {
    end(null);
    body.destroy();
  }
  if (signal.aborted) return;
  throw new Fault('ENGINE_UNREACHABLE', `lost the connection to ${describeEngine(client.host)}`, {
    data: { host: getEngineAddress(client.host) },
    cause: streamError ?? undefined,
  });
}

function processEvent(
  apiEvent: ApiEvent,
  cache: ContainerCache,
  findProject: (kind: 'network' | 'volume', id: string) => string,
  nowMs: () => number,
): EngineEvent | null {
  if (!EVENT_KINDS.has(apiEvent.Type ?? '')) return null;
  const kind = apiEvent.Type as EngineEvent['kind'];
  const action = apiEvent.Action ?? '';
  const id = apiEvent.Actor?.ID ?? '';
  const attributes = apiEvent.Actor?.Attributes ?? {};
  // Reconciling itself starts the helper containers that reach a node's files, and adds the keep tags. Those events must
  // not trigger another reconcile.
  if (attributes[helperLabel] === FILES_HELPER) return null;
  if (kind === 'image' && action === 'tag' && isKeepTag(attributes['name'] ?? '')) return null;
  const atMs = apiEvent.timeNano === undefined ? nowMs() : Math.floor(apiEvent.timeNano / 1e6);
  const containerId = kind === 'container' ? id : kind === 'network' ? (attributes['container'] ?? '') : '';
  let project = attributes[composeLabel.project] ?? '';
  if (project === '' && containerId !== '') project = cache.getProject(containerId);
  if (project === '' && (kind === 'network' || kind === 'volume')) project = findProject(kind, id);
  const cacheEvent: CacheEvent = { kind, action, containerId, signal: attributes['signal'] ?? '', atMs };
  cache.recordEvent(cacheEvent, project);
  const exitCode = attributes['exitCode'];
  const names = kind === 'container' ? [attributes['name'], attributes['oldName']?.replace(/^\//, '')] : [];
  return {
    kind,
    action,
    id,
    project,
    service: attributes[composeLabel.service] ?? '',
    names: names.filter((name) => name !== undefined),
    atMs,
    exitCode: exitCode === undefined ? null : Number(exitCode),
  };
}
