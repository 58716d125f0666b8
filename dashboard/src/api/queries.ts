// The hooks through which pages read data and run actions.

import {
  QueryClient,
  type UseInfiniteQueryResult,
  type UseQueryResult,
  useInfiniteQuery,
  useMutation,
  useQuery,
} from '@tanstack/react-query';
import type { StackSummary } from '../../../src/app/stacks/status.ts';
import { type AccessRole, coversStack, hasRole } from '../../../src/core/sign-in/permission.ts';
import { FLEET } from '../../../src/core/state/stack-id.ts';
import type { StackEvent } from '../../../src/core/status/event.ts';
import type { Session } from '../../../src/server/api/results.ts';
import { ApiError, getJson, type Params, postJson, toAddress } from './client.ts';
import { setControllerTime } from './clock.ts';
import { access } from './session.ts';

/** Not every change has an event, so no data on a page gets older than this. */
const MAX_AGE_MS = 30_000;
const UNWATCHED_MS = 3_000;

const isTransient = (error: Error): boolean => error instanceof ApiError && [0, 429].includes(error.status);

export const queryClient = new QueryClient({
  defaultOptions: {
    // A controller on loopback or a LAN is reachable even when the browser reports that it is offline.
    queries: {
      networkMode: 'always',
      refetchOnWindowFocus: false,
      retry: (failures, error) => failures < 2 && isTransient(error),
    },
    mutations: { networkMode: 'always' },
  },
});

// The data of one session must not be shown in the next.
access.subscribe(() => queryClient.clear());

export interface QueryOptions {
  readonly params?: Params;
  readonly enabled?: boolean;
  /** The ID of the only stack whose changes and events reload the data. By default, those of every stack do. */
  readonly live?: string | true | undefined;
  /** Reloads at a shorter interval than other data, because the data often changes without an event. */
  readonly pollMs?: number | false;
}

/** Puts a query under the rule of `refresh.ts`. No page can opt out of it. */
const keepCurrent = ({ live = true, pollMs }: QueryOptions) => ({
  meta: { live },
  refetchInterval: Math.min(pollMs || MAX_AGE_MS, MAX_AGE_MS),
});

/** Reads a route below /api/v1. */
export function useApi<T>(path: string, options: QueryOptions = {}): UseQueryResult<T> {
  const { params = {}, enabled = true } = options;
  return useQuery({
    queryKey: [path, params],
    queryFn: ({ signal }) => getJson<T>(path, { params, signal }),
    enabled,
    // Nothing keeps the data of a page that was left current, so a later visit must not begin with it.
    gcTime: UNWATCHED_MS,
    ...keepCurrent(options),
  });
}

const EVENTS_PER_PAGE = 200;

/** Reads the events that `filter` selects, oldest first. `fetchNextPage` adds older ones. */
export function useEvents(filter: Params, stack: string | undefined): UseInfiniteQueryResult<readonly StackEvent[]> {
  const params = { ...filter, stack: stack && toAddress(stack), limit: EVENTS_PER_PAGE };
  return useInfiniteQuery({
    queryKey: ['event-pages', params],
    queryFn: ({ signal, pageParam: before }) =>
      getJson<readonly StackEvent[]>('events', { params: { ...params, before }, signal }),
    initialPageParam: undefined as number | undefined,
    getNextPageParam: (page) => (page.length === EVENTS_PER_PAGE ? page[0]?.seq : undefined),
    select: ({ pages }) => pages.toReversed().flat(),
    ...keepCurrent({ live: stack }),
  });
}

export const STACKS_KEY = ['live-stacks'];

/** All stacks, with the pseudo stack `@fleet`. The live connection loads the list and keeps it current. */
export function useStacks(): UseQueryResult<readonly StackSummary[]> {
  return useQuery<readonly StackSummary[]>({ queryKey: STACKS_KEY, queryFn: loadStacks, enabled: false });
}

/** It takes no signal, because leaving a page must not cancel the load on which the live connection builds. */
export const loadStacks = (): Promise<readonly StackSummary[]> => getJson('stacks', { params: { removed: true } });

let controllerVersion: string | undefined;

export function useSession(): UseQueryResult<Session> {
  return useQuery({
    queryKey: ['session'],
    async queryFn({ signal }) {
      const session = await getJson<Session>('session', { signal });
      setControllerTime(session.nowMs);
      controllerVersion ??= session.version;
      // The outage was an upgrade, and this page may misread the answers of the new version.
      if (session.version !== controllerVersion) location.reload();
      return session;
    },
    staleTime: MAX_AGE_MS,
    ...keepCurrent({ live: FLEET }),
  });
}

/** `stack` is null for an action on the whole fleet. */
export function useMayAct(stack: string | null, role: AccessRole = 'operator'): boolean {
  const session = useSession().data;
  return session !== undefined && hasRole(session, role) && coversStack(session, stack);
}

/** Posts to a route, and then reloads the live data on the page. `mutate` takes the JSON body. */
export function useAction<T = unknown>(path: string) {
  return useMutation({
    mutationFn: (body: object) => postJson<T>(path, body),
    onSettled: () => void queryClient.invalidateQueries({ predicate: ({ meta }) => meta?.live !== undefined }),
  });
}
