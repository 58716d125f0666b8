// Parses the settings of the HTTP server.
import { resolve } from 'node:path';
import type { Controller } from '../../core/spec/kinds/controller.ts';
import { parseListenAddress } from '../../core/spec/listen-address.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { SecretSource, ServerSettings, TokenSettings } from '../../server/settings.ts';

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
  for (const [index, { name, role = 'read-only', file }] of (api.tokens ?? []).entries()) {
    if (tokens.some((token) => token.name === name))
      throw new UsageError(`windlass.yaml: api.tokens[${index}]: another token is named ${name}; choose another name`);
    tokens.push({ name, role, source: { setting: `api.tokens[${index}].file`, file: resolve(file) } });
  }
  return {
    listen,
    tokens,
    ...(webhookSecret && { webhookSecret }),
    ...(api.tls && { tls: { certFile: resolve(api.tls.certFile), keyFile: resolve(api.tls.keyFile) } }),
    ...(api.publicUrl !== undefined && { publicUrl: api.publicUrl }),
  };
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
