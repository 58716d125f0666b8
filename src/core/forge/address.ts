// Derives the address of a forge's API and the repository's path from a git URL.

export const FORGE_KINDS = ['github', 'gitlab', 'gitea', 'forgejo'] as const;
export type ForgeKind = (typeof FORGE_KINDS)[number];

export interface ForgeAddress {
  readonly kind: ForgeKind;
  /** The forge's start page, without a trailing slash. */
  readonly url: string;
  readonly apiUrl: string;
  /** Such as `acme/fleet`. On GitLab it may contain subgroups. */
  readonly repository: string;
}

export interface RemoteLocation {
  /** The web origin. For SSH it is a guess: HTTPS on the same host. */
  readonly origin: string;
  readonly segments: readonly string[];
  /** Only an HTTP URL contains the path below which a forge is installed. */
  readonly isHttp: boolean;
}

const PUBLIC_FORGES = new Map<string, ForgeKind>([
  ['github.com', 'github'],
  ['gitlab.com', 'gitlab'],
  ['gitea.com', 'gitea'],
  ['codeberg.org', 'forgejo'],
]);
const WEB_HOSTS = new Map([
  ['ssh.github.com', 'github.com'],
  ['www.github.com', 'github.com'],
  ['api.github.com', 'github.com'],
  ['altssh.gitlab.com', 'gitlab.com'],
]);
const SCP_LIKE = /^(?:[^/@:[]+@)?(?:\[(?:[^@\]]+@)?([\w.-]+)(?::\d+)?\]|(\[[\da-f:.]+\]|[\w.-]+)):(?!:|\/\/)(.+)$/i;
const PATH_SEGMENT = /^(?!\.\.?$)[\w.+-]+$/;

/** Returns null for a local repository. */
export function parseRemote(remoteUrl: string): RemoteLocation | null {
  const scp = SCP_LIKE.exec(remoteUrl);
  const url = URL.parse(scp ? `ssh://${scp[1] ?? scp[2]}/${scp[3]}` : remoteUrl);
  if (!url || !/^(https?|ssh|git|git\+ssh|ssh\+git):$/.test(url.protocol)) return null;
  const isHttp = url.protocol.startsWith('http');
  const web = URL.parse(isHttp ? url.origin : `https://${url.hostname}`);
  if (!web) return null;
  return { origin: toWebOrigin(web), segments: splitPath(url.pathname.replace(/\.git\/*$/, '')), isHttp };
}

/** Returns null for a host that is not a well-known service. */
export function findPublicForgeKind(url: string): ForgeKind | null {
  const hostname = URL.parse(url)?.hostname ?? '';
  return hostname.endsWith('.ghe.com') ? 'github' : (PUBLIC_FORGES.get(hostname) ?? null);
}

/** `url` and `repository` replace what the git URL implies. A problem names the one that is wrong or missing. */
export function resolveForgeAddress(
  kind: ForgeKind,
  remoteUrl: string,
  given: { readonly url?: string | undefined; readonly repository?: string | undefined } = {},
): ForgeAddress | { readonly field: 'url' | 'repository'; readonly problem: string } {
  const remote = parseRemote(remoteUrl);
  const url = given.url === undefined ? remote && deriveUrl(kind, remote, given.repository) : normalizeUrl(given.url);
  if (url === null)
    return {
      field: 'url',
      problem:
        given.url === undefined
          ? "is needed for a local repository: give the forge's address, such as https://git.example.com"
          : 'must be an http or https URL without credentials, a query or a fragment',
    };
  const path = given.repository === undefined ? deriveRepository(kind, remote, url) : splitPath(given.repository);
  const hasValidDepth = kind === 'gitlab' ? path.length >= 2 : path.length === 2;
  if (!hasValidDepth || !path.every((segment) => PATH_SEGMENT.test(segment)))
    return {
      field: 'repository',
      problem: `must be given as ${kind === 'gitlab' ? 'GROUP/PROJECT, with any subgroups' : 'OWNER/NAME'}`,
    };
  return { kind, url, apiUrl: deriveApiUrl(kind, url), repository: path.join('/') };
}

/** Returns the web page on which a person opens a pull request. */
export function buildCompareUrl({ kind, url, repository }: ForgeAddress, base: string, head: string): string {
  if (kind === 'gitlab') {
    const query = new URLSearchParams({ 'merge_request[source_branch]': head, 'merge_request[target_branch]': base });
    return `${url}/${repository}/-/merge_requests/new?${query}`;
  }
  const encode = (branch: string): string => branch.split('/').map(encodeURIComponent).join('/');
  return `${url}/${repository}/compare/${encode(base)}...${encode(head)}${kind === 'github' ? '?expand=1' : ''}`;
}

/** Returns the URL to which a commit's ID is appended to get its web page. Null if the kind of forge is not known. */
export function findCommitUrlPrefix(remoteUrl: string, configured?: ForgeAddress): string | null {
  const kind = findPublicForgeKind(parseRemote(remoteUrl)?.origin ?? '');
  const address = configured ?? (kind && resolveForgeAddress(kind, remoteUrl));
  if (!address || 'problem' in address) return null;
  return `${address.url}/${address.repository}${address.kind === 'gitlab' ? '/-' : ''}/commit/`;
}

function deriveUrl(kind: ForgeKind, remote: RemoteLocation, repository: string | undefined): string {
  // On GitLab, a sub-path cannot be told from a group unless the repository's path is given.
  const depth = kind === 'gitlab' ? splitPath(repository ?? '').length : 2;
  const subPath = remote.isHttp && depth > 0 ? remote.segments.slice(0, -depth) : [];
  return [remote.origin, ...subPath].join('/');
}

function deriveRepository(kind: ForgeKind, remote: RemoteLocation | null, url: string): readonly string[] {
  if (!remote) return [];
  if (kind !== 'gitlab') return remote.segments.slice(-2);
  const subPath = splitPath(new URL(url).pathname);
  const hasSubPath = remote.isHttp && subPath.every((segment, index) => remote.segments[index] === segment);
  return remote.segments.slice(hasSubPath ? subPath.length : 0);
}

/** Also accepts the address of the API, which other tools ask for. */
function normalizeUrl(text: string): string | null {
  const url = URL.parse(text);
  if (!url || !/^https?:$/.test(url.protocol) || url.username || url.password || url.search || url.hash) return null;
  return toWebOrigin(url) + url.pathname.replace(/\/+$/, '').replace(/\/api\/v[134]$/, '');
}

function deriveApiUrl(kind: ForgeKind, url: string): string {
  if (kind === 'gitlab') return `${url}/api/v4`;
  if (kind !== 'github') return `${url}/api/v1`;
  return findPublicForgeKind(url) === 'github' ? `https://api.${new URL(url).hostname}` : `${url}/api/v3`;
}

function toWebOrigin(url: URL): string {
  const host = WEB_HOSTS.get(url.hostname) ?? /^api\.(.+\.ghe\.com)$/.exec(url.hostname)?.[1];
  return host === undefined ? url.origin : `https://${host}`;
}

const splitPath = (path: string): string[] => path.split('/').filter((segment) => segment !== '');
