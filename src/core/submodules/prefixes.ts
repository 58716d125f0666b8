// Decides whether a submodule's URL lies below a configured prefix. The address to fetch is built from that prefix, so
// a commit chooses only the path segments that follow it: never the transport, host, port or user.
import { posix } from 'node:path';

export interface RepositoryLocation {
  readonly transport: string;
  /** Empty for a folder of this host. */
  readonly host: string;
  readonly port: string;
  readonly segments: readonly string[];
}

/** Matches a path segment that is safe to append to a prefix: no server decodes it to a separator or to `..`. */
const PLAIN_SEGMENT = /^(?![-~]|(?:\.|%20)+$)(?:[\w.+@~-]|%20)+$/;
const MAX_URL_LENGTH = 2_048;

const splitPath = (path: string): string[] => posix.normalize(`/${path}`).split('/').filter(Boolean);
const stripSuffix = (segment = ''): string => segment.replace(/\.git$/, '');

/** A relative URL starts at `base`, as if that were a folder. Returns null for anything but a repository's address. */
export function locateRepository(text: string, base = ''): RepositoryLocation | null {
  if (text.length > MAX_URL_LENGTH) return null;
  if (/^\.\.?\//.test(text)) {
    const start = locateRepository(base);
    return start && { ...start, segments: splitPath(`${start.segments.join('/')}/${text}`) };
  }
  if (text.startsWith('/')) return { transport: 'file', host: '', port: '', segments: splitPath(text) };
  const scp = /^(?:[^/@:]+@)?([\w.-]+):(?!:|\/\/)(.*)$/.exec(text);
  const url = URL.parse(scp ? `ssh://${scp[1]}/${scp[2]}` : text.replace(/^(?:git\+ssh|ssh\+git):/, 'ssh:'));
  if (url === null || !/^(?:https?|ssh|git|file):$/.test(url.protocol) || url.search || url.hash) return null;
  const transport = url.protocol.slice(0, -1);
  const port = transport === 'ssh' && url.port === '22' ? '' : url.port;
  return { transport, host: url.hostname.toLowerCase(), port, segments: splitPath(url.pathname) };
}

/** Leaves out the login that the URL may have had. */
export const formatLocation = ({ transport, host, port, segments }: RepositoryLocation): string =>
  `${transport}://${host}${port && `:${port}`}/${segments.join('/')}`;

/** Returns the longest prefix that covers the repository, and the repository's address below it. */
export function findPrefix<Entry extends { readonly prefix: string }>(
  entries: readonly Entry[],
  location: RepositoryLocation | null,
): { readonly entry: Entry; readonly url: string } | null {
  const matches = entries.flatMap((entry) => {
    const prefix = locateRepository(entry.prefix);
    if (!location || prefix?.host !== location.host) return [];
    // Ports are compared only for the same transport, since ssh and https reach one repository on different ports.
    if (prefix.transport === location.transport && prefix.port !== location.port) return [];
    const isBelow = prefix.segments.every((segment, index) =>
      index === location.segments.length - 1
        ? stripSuffix(segment) === stripSuffix(location.segments[index])
        : segment === location.segments[index],
    );
    const rest = location.segments.slice(prefix.segments.length);
    if (!isBelow || !rest.every((segment) => PLAIN_SEGMENT.test(segment))) return [];
    const separator = rest.length === 0 || /[/:]$/.test(entry.prefix) ? '' : '/';
    return [{ entry, url: entry.prefix + separator + rest.join('/'), depth: prefix.segments.length }];
  });
  return matches.sort((a, b) => b.depth - a.depth)[0] ?? null;
}
