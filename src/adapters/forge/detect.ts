// Finds out which forge a self-hosted server runs. These requests carry no token.
import { ignoreFault } from '../../core/fault.ts';
import { type ForgeAddress, type ForgeKind, parseRemote, resolveForgeAddress } from '../../core/forge/address.ts';
import { JsonValue } from './json-value.ts';
import { type HttpResponse, sendRequest, type TransportOptions } from './transport.ts';

const TIMEOUT_MS = 5_000;

interface Probe {
  readonly kind: ForgeKind;
  readonly path: string;
  matches(response: HttpResponse, json: JsonValue): boolean;
}

const PROBES: readonly Probe[] = [
  {
    // Forgejo has the same API. A server that requires a login refuses the request with a fixed message.
    kind: 'gitea',
    path: '/version',
    matches: (_response, json) =>
      typeof json.at('version').raw === 'string' || /^Only signed in user/.test(String(json.at('message').raw)),
  },
  {
    kind: 'gitlab',
    path: '/version',
    matches: ({ status }, json) => status === 401 && json.at('message').raw === '401 Unauthorized',
  },
  { kind: 'github', path: '/meta', matches: ({ headers }) => 'x-github-enterprise-version' in headers },
];

/**
 * Returns the kind and address of the forge behind a git remote, or null if no forge responds. `url`, if given,
 * replaces the address that `remoteUrl` implies.
 */
export async function detectForge(
  remoteUrl: string,
  url: string | undefined,
  options: TransportOptions,
): Promise<ForgeAddress | null> {
  const remote = parseRemote(remoteUrl);
  // The first segment of a GitLab URL is either a group or the path below which GitLab is installed.
  const mayHaveSubPath = url === undefined && remote?.isHttp && remote.segments.length > 2;
  const candidates = PROBES.flatMap((probe) => [
    { probe, url },
    ...(probe.kind === 'gitlab' && mayHaveSubPath ? [{ probe, url: `${remote.origin}/${remote.segments[0]}` }] : []),
  ]);
  const results = await Promise.all(
    candidates.map(async ({ probe, url }) => {
      const address = resolveForgeAddress(probe.kind, remoteUrl, { url });
      if ('problem' in address) return null;
      const request = { method: 'GET', url: new URL(address.apiUrl + probe.path), headers: {} };
      const response = await sendRequest(request, { timeoutMs: TIMEOUT_MS, ...options }).catch(ignoreFault);
      return response && probe.matches(response, JsonValue.parse(response.text)) ? address : null;
    }),
  );
  return results.find((address) => address !== null) ?? null;
}
