// Parses the settings of the HTTP server.
import { isIP } from 'node:net';
import { resolve } from 'node:path';
import { parseDuration } from '../../core/spec/duration.ts';
import type { Controller } from '../../core/spec/kinds/controller.ts';
import { parseListenAddress } from '../../core/spec/listen-address.ts';
import { UsageError } from '../../core/usage-error.ts';
import {
  type OidcSettings,
  type SecretSource,
  type ServerSettings,
  type TokenSettings,
  UNIX_PEER,
} from '../../server/settings.ts';

type Api = NonNullable<Controller['api']>;

const MIN_SESSION_MS = 1_000;
const MAX_SESSION_MS = 365 * 24 * 3_600_000;

/** Returns null if the server is off. Only `windlass run` calls this, so that its errors stop no other command. */
export function parseApi(api: Controller['api'] = {}, listenFlag: string | undefined): ServerSettings | null {
  const text = listenFlag ?? api.listen;
  if (text === undefined) return null;
  const listen = parseListenAddress(text);
  if (listen === null)
    throw new UsageError(
      `${listenFlag === undefined ? 'windlass.yaml: api.listen' : '--listen'} takes PORT, HOST:PORT, [IPV6]:PORT or unix:/PATH with a port up to 65535, not "${text}"`,
    );
  if (api.tls && 'path' in listen)
    throw new UsageError('windlass.yaml: api.tls needs a TCP address: remove it, or listen on HOST:PORT');
  const operator = findSecret('api.tokenFile', api.tokenFile, ['WINDLASS_API_TOKEN', 'WINDLASS_API_TOKEN_FILE']);
  const readOnly = findSecret('api.readOnlyTokenFile', api.readOnlyTokenFile, [
    'WINDLASS_API_READ_ONLY_TOKEN',
    'WINDLASS_API_READ_ONLY_TOKEN_FILE',
  ]);
  const webhookSecret = findSecret('api.webhookSecretFile', api.webhookSecretFile, [
    'WINDLASS_WEBHOOK_SECRET',
    'WINDLASS_WEBHOOK_SECRET_FILE',
  ]);
  const tokens: TokenSettings[] = [];
  if (operator) tokens.push({ name: 'operator', role: 'operator', source: operator });
  if (readOnly) tokens.push({ name: 'read-only', role: 'read-only', source: readOnly });
  for (const [index, { name, role = 'read-only', stacks, file }] of (api.tokens ?? []).entries()) {
    if (tokens.some((token) => token.name === name))
      throw new UsageError(`windlass.yaml: api.tokens[${index}]: another token is named ${name}; choose another name`);
    if (stacks && role === 'read-only')
      throw new UsageError(
        `windlass.yaml: api.tokens[${index}].stacks limits only actions, and the token ${name} may only read; set \`role\` to reconciler or operator, or remove \`stacks\``,
      );
    tokens.push({
      name,
      role,
      ...(stacks && { stacks }),
      source: { setting: `api.tokens[${index}].file`, file: resolve(file) },
    });
  }
  return {
    listen,
    tokens,
    ...(webhookSecret && { webhookSecret }),
    ...(api.tls && { tls: { certFile: resolve(api.tls.certFile), keyFile: resolve(api.tls.keyFile) } }),
    ...(api.publicUrl !== undefined && { publicUrl: api.publicUrl }),
    ...(api.oidc && { oidc: parseOidc(api.oidc, api.publicUrl) }),
    ...(api.sessionLifetime !== undefined && { sessionLifetimeMs: parseSessionLifetime(api.sessionLifetime) }),
    ...(api.trustedProxies && { trustedProxies: api.trustedProxies.map(checkProxy) }),
  };
}

function parseOidc(oidc: NonNullable<Api['oidc']>, publicUrl: string | undefined): OidcSettings {
  const { issuer, clientId, clientSecretFile, caFile, scopes, groupsClaim = 'groups', operator, readOnly } = oidc;
  if (!URL.canParse(issuer)) throw new UsageError(`windlass.yaml: api.oidc.issuer: "${issuer}" is not a valid URL`);
  const base = URL.parse(publicUrl ?? '');
  if (base === null)
    throw new UsageError(
      "windlass.yaml: api.oidc needs api.publicUrl: set it to the dashboard's address, to which the provider sends people back",
    );
  const nobody = { groups: [], emails: [] };
  return {
    issuer,
    clientId,
    ...(clientSecretFile !== undefined && { clientSecretFile: resolve(clientSecretFile) }),
    ...(caFile !== undefined && { caFile: resolve(caFile) }),
    ...(scopes && { scopes }),
    groupsClaim,
    members: [
      ...[operator, ...(oidc.teams ?? [])].map((listed) => ({ ...nobody, ...listed, role: 'operator' as const })),
      { ...nobody, ...readOnly, role: 'read-only' },
    ],
    baseUrl: base.href.replace(/\/+$/, ''),
  };
}

function parseSessionLifetime(text: string): number {
  const ms = parseDuration(text) ?? 0;
  if (ms < MIN_SESSION_MS || ms > MAX_SESSION_MS)
    throw new UsageError(`windlass.yaml: api.sessionLifetime must be from 1s to 365d, not ${text}`);
  return ms;
}

function checkProxy(entry: string, index: number): string {
  const [address = '', bits = '0'] = entry.split('/');
  const version = isIP(address);
  if (entry !== UNIX_PEER && (version === 0 || Number(bits) > (version === 4 ? 32 : 128)))
    throw new UsageError(
      `windlass.yaml: api.trustedProxies[${index}] takes an IP address, a network such as 172.18.0.0/16, or unix, not "${entry}"`,
    );
  return entry;
}

function findSecret(
  setting: string,
  file: string | undefined,
  [variable, fileVariable]: readonly [string, string],
): SecretSource | null {
  if (file !== undefined) return { setting, file: resolve(file) };
  const variableFile = process.env[fileVariable];
  if (variableFile) return { setting: fileVariable, file: resolve(variableFile) };
  const value = process.env[variable];
  return value ? { setting: variable, value } : null;
}
