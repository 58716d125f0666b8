// Keeps one event stream open, applies its changes to the cached data, and reconnects when it breaks.
import type { StackSummary } from '../../../src/app/stacks/status.ts';
import type { StackEvent } from '../../../src/core/status/event.ts';
import { createStore } from '../store.ts';
import { NoResponse, readStream } from './client.ts';
import { getNowMs } from './clock.ts';
import { loadStacks, queryClient, STACKS_KEY } from './queries.ts';
import { cancelLoads, markChanged, reloadPanels } from './refresh.ts';

const RETRY_DELAYS_MS = [500, 1_000, 2_000, 5_000, 10_000];

export type Connection =
  | { readonly state: 'connecting' | 'live' }
  | { readonly state: 'disconnected'; readonly lastSeenMs: number | null; readonly reason: string };

const connection = createStore<Connection>({ state: 'connecting' });
export const useConnection = connection.useValue;

interface StackChanges {
  readonly changed: readonly StackSummary[];
  readonly removed: readonly string[];
}

let endRetryDelay = (): void => {};
export const reconnectNow = (): void => endRetryDelay();

/**
 * Stays connected while the tab is visible, until `stop` is aborted. Over HTTP/1.1 a browser opens only six connections
 * to a server, so the streams of background tabs would block every request.
 */
export function keepConnected(stop: AbortSignal): void {
  let visible = new AbortController();
  const update = (): void => {
    visible.abort();
    visible = new AbortController();
    if (!document.hidden) void connectWithRetries(AbortSignal.any([stop, visible.signal]));
  };
  document.addEventListener('visibilitychange', update, { signal: stop });
  update();
}

async function connectWithRetries(stop: AbortSignal): Promise<void> {
  connection.set({ state: 'connecting' });
  let lastSeenMs: number | null = null;
  let failures = 0;
  while (!stop.aborted) {
    const reason = await followStream(stop, () => {
      lastSeenMs = getNowMs();
      failures = 0;
    });
    if (stop.aborted) return;
    connection.set({ state: 'disconnected', lastSeenMs, reason });
    // The list is still worth showing if only the stream is refused, as it is beyond the limit of open streams.
    if (queryClient.getQueryData(STACKS_KEY) === undefined)
      void fetchStacks().then(
        () => {
          lastSeenMs = getNowMs();
        },
        () => {},
      );
    const delayMs = RETRY_DELAYS_MS[Math.min(failures++, RETRY_DELAYS_MS.length - 1)]!;
    await new Promise<void>((resolve) => {
      endRetryDelay = resolve;
      setTimeout(resolve, delayMs * (0.75 + Math.random() / 2));
    });
  }
}

const fetchStacks = () => queryClient.fetchQuery({ queryKey: STACKS_KEY, queryFn: loadStacks, retry: false });

/** Follows one connection, and returns why it ended. */
async function followStream(stop: AbortSignal, onCurrent: () => void): Promise<string> {
  const broken = new AbortController();
  let isOpen = false;
  // The list is loaded after the stream has opened, and changes wait for it, so that none falls between the two.
  let waiting: StackChanges[] | null = [];
  const loadCurrentState = async (): Promise<void> => {
    // What was asked for before the stream opened may have missed changes.
    reloadPanels();
    await queryClient.cancelQueries({ queryKey: STACKS_KEY });
    await fetchStacks();
    if (broken.signal.aborted || stop.aborted) return;
    for (const changes of waiting ?? []) applyChanges(changes);
    waiting = null;
    onCurrent();
    connection.set({ state: 'live' });
  };
  try {
    await readStream('events/stream', {
      params: { removed: true },
      signal: AbortSignal.any([stop, broken.signal]),
      onActivity() {
        if (!isOpen) loadCurrentState().catch((error: unknown) => broken.abort(error));
        else if (waiting === null) onCurrent();
        isOpen = true;
      },
      onMessage({ event, data }) {
        if (event === 'stacks') {
          if (waiting) waiting.push(JSON.parse(data));
          else applyChanges(JSON.parse(data));
        } else if (event === 'event') markChanged((JSON.parse(data) as StackEvent).stack);
        else if (event === 'gap') reloadPanels();
      },
    });
    return 'the controller closed the connection';
  } catch (error) {
    if (error instanceof NoResponse) void cancelLoads();
    // The browser reports a stream that breaks off as a TypeError without detail.
    return error instanceof Error && !(error instanceof TypeError) ? error.message : 'the connection was lost';
  } finally {
    broken.abort();
  }
}

function applyChanges({ changed, removed }: StackChanges): void {
  queryClient.setQueryData<readonly StackSummary[]>(STACKS_KEY, (stacks = []) => {
    const byName = new Map(stacks.map((stack) => [stack.name, stack]));
    for (const stack of changed) byName.set(stack.name, stack);
    for (const name of removed) byName.delete(name);
    return [...byName.values()];
  });
  for (const name of [...changed.map((stack) => stack.name), ...removed]) markChanged(name);
}
