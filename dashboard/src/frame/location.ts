// Keeps the route and its query in the fragment: `#/stacks/web/logs?service=db`. Wouter's own hash hook would put the
// query before the `#`, where it is sent to the server and stays on the next page.
import { useMemo, useSyncExternalStore } from 'react';

function subscribe(listener: () => void): () => void {
  addEventListener('hashchange', listener);
  return () => removeEventListener('hashchange', listener);
}

const readPath = (): string => `/${location.hash.replace(/^#?\/?/, '').replace(/\?.*/, '')}`;
const readQuery = (): string => /\?(.*)/.exec(location.hash)?.[1] ?? '';

export function navigate(to: string, { replace = false }: { replace?: boolean } = {}): void {
  history[replace ? 'replaceState' : 'pushState'](null, '', `#${to}`);
  dispatchEvent(new HashChangeEvent('hashchange'));
}

export const useHashPath = (): [string, typeof navigate] => [useSyncExternalStore(subscribe, readPath), navigate];
export const useHashQuery = (): string => useSyncExternalStore(subscribe, readQuery);

/** Returns the page's query, and a function that changes some of its values. An empty value is removed. */
export function useQueryParams(): [URLSearchParams, typeof updateQuery] {
  const query = useHashQuery();
  return [useMemo(() => new URLSearchParams(query), [query]), updateQuery];
}

function updateQuery(changes: Readonly<Record<string, string | null>>): void {
  const params = new URLSearchParams(readQuery());
  for (const [name, value] of Object.entries(changes))
    if (value) params.set(name, value);
    else params.delete(name);
  navigate(params.size === 0 ? readPath() : `${readPath()}?${params}`, { replace: true });
}

/** Returns the `href` of a stack's page, or of one of its tabs. */
export const stackHref = (id: string, tab?: string): string =>
  `#/stacks/${encodeURIComponent(id).replaceAll('%40', '@')}${tab === undefined ? '' : `/${tab}`}`;

/** A malformed escape is kept as it was typed. */
export function decodeSegment(encoded: string): string {
  try {
    return decodeURIComponent(encoded);
  } catch {
    return encoded;
  }
}
