// Connects to the API of a forge, such as GitHub or GitLab. The controller uses its settings, and a command in a clone
// uses the remote's URL and the user's token.
import { unescape as decodeUrlText } from 'node:querystring';
import { detectForge } from '../adapters/forge/detect.ts';
import { openForge } from '../adapters/forge/http-forge.ts';
import type { TransportOptions } from '../adapters/forge/transport.ts';
import { readTokenFile } from '../adapters/http/credential-files.ts';
import {
  buildCompareUrl,
  FORGE_KINDS,
  type ForgeAddress,
  type ForgeKind,
  findPublicForgeKind,
  parseRemote,
  resolveForgeAddress,
} from '../core/forge/address.ts';
import { UsageError } from '../core/usage-error.ts';
import type { Clock } from '../ports/clock.ts';
import type { Forge } from '../ports/forge.ts';
import type { ForgeSettings } from './options.ts';

export function openConfiguredForge(settings: ForgeSettings, caFile: string | undefined, clock: Clock): Promise<Forge> {
  return openForge({
    ...settings,
    caFile,
    clock,
    env: process.env,
    readToken: () => readTokenFile(settings.tokenFile),
  });
}

export interface ConnectOptions extends TransportOptions {
  /** Asks git's credential helper for the password of a URL, without prompting. */
  readCredential(webUrl: string): Promise<string | null>;
}

export interface ForgeConnection {
  readonly kind: ForgeKind;
  /** The repository's web page. */
  readonly webUrl: string;
  /** Null if there is no token. */
  readonly forge: Forge | null;
  /** Returns the web page on which a person opens the pull request. */
  compareUrl(baseBranch: string, headBranch: string): string;
}

/** Returns null if the remote is not on a known forge. Throws UsageError for an invalid environment variable. */
export async function connectForge(remoteUrl: string, options: ConnectOptions): Promise<ForgeConnection | null> {
  const address = await locateForge(remoteUrl, options);
  if (!address) return null;
  const webUrl = `${address.url}/${address.repository}`;
  const token =
    listTokenVariables(address, options.env)
      .map((name) => options.env[name]?.trim())
      .find(Boolean) ||
    readUrlToken(remoteUrl, address) ||
    (await options.readCredential(webUrl));
  const clock = { nowMs: Date.now };
  return {
    kind: address.kind,
    webUrl,
    forge: token
      ? await openForge({ ...options, ...address, clock, allowsForks: false, readToken: async () => token })
      : null,
    compareUrl: (baseBranch, headBranch) => buildCompareUrl(address, baseBranch, headBranch),
  };
}

async function locateForge(remoteUrl: string, options: TransportOptions): Promise<ForgeAddress | null> {
  const url = options.env['WINDLASS_FORGE_URL'] || undefined;
  const givenKind = options.env['WINDLASS_FORGE'] || undefined;
  const kind =
    givenKind === undefined
      ? findPublicForgeKind(url ?? parseRemote(remoteUrl)?.origin ?? '')
      : FORGE_KINDS.find((known) => known === givenKind);
  if (kind === undefined) throw new UsageError(`WINDLASS_FORGE must be one of ${FORGE_KINDS.join(', ')}`);
  // The URL is validated alike for every kind, so an unknown kind does not matter here.
  const address = resolveForgeAddress(kind ?? 'gitea', remoteUrl, { url });
  if ('problem' in address && address.field === 'url' && url !== undefined)
    throw new UsageError(`WINDLASS_FORGE_URL ${address.problem}`);
  if (kind === null) return detectForge(remoteUrl, url, options);
  return 'problem' in address ? null : address;
}

/**
 * Lists the environment variables that may hold a token for this forge, including those of the forge's own CLI. Any
 * server can look like a forge, so a CLI's token goes only to the host that its variables name, such as GH_HOST, or
 * else to the service that the CLI defaults to.
 */
function listTokenVariables({ kind, url }: ForgeAddress, env: TransportOptions['env']): readonly string[] {
  const { protocol, hostname } = new URL(url);
  const isThisHost = (host: string | undefined): boolean => {
    const named = host ? URL.parse(host.includes('://') ? host : `https://${host}`) : null;
    return named?.hostname === hostname && (protocol === 'https:' || named.protocol === protocol);
  };
  const names = ['WINDLASS_FORGE_TOKEN'];
  if (kind === 'github') {
    if (findPublicForgeKind(url) === 'github' && protocol === 'https:') names.push('GH_TOKEN', 'GITHUB_TOKEN');
    else if (isThisHost(env['GH_HOST'])) names.push('GH_ENTERPRISE_TOKEN', 'GITHUB_ENTERPRISE_TOKEN');
  } else if (kind === 'gitlab') {
    if (isThisHost(env['GITLAB_HOST'] || env['GL_HOST'] || 'gitlab.com')) names.push('GITLAB_TOKEN');
  } else if (isThisHost(env['GITEA_SERVER_URL'] || env['GITEA_INSTANCE_URL']))
    names.push('GITEA_TOKEN', 'FORGEJO_TOKEN');
  return names;
}

/** Returns the password in `https://user:token@host/…` if that host is the forge, or else ''. */
function readUrlToken(remoteUrl: string, address: ForgeAddress): string {
  const remote = URL.parse(remoteUrl);
  if (remote?.origin !== new URL(address.url).origin) return '';
  return decodeUrlText(remote.password === 'x-oauth-basic' ? remote.username : remote.password);
}
