// Finds the settings with which the server runs, but is unsafe or of no use.
import type { ListenAddress } from '../core/spec/listen-address.ts';
import type { ServerSettings } from './settings.ts';
import { NO_TOKEN_HELP } from './tokens.ts';

const isLoopback = (host: string): boolean => /^((::ffff:)?127\.[\d.]+|\[?::1\]?|localhost)$/.test(host);

export function listWarnings({ tls, tokens, oidc }: ServerSettings, address: ListenAddress, url: string): string[] {
  const warnings: string[] = [];
  if (!tls && 'host' in address && !isLoopback(address.host))
    warnings.push(
      `${url} is plain HTTP beyond loopback, so tokens can be read on the network; set api.tls, or use a reverse proxy with TLS`,
    );
  if (!oidc && tokens.length === 0)
    warnings.push(`no API token is set, so all requests for data are refused; ${NO_TOKEN_HELP}`);
  if (!oidc) return warnings;
  const issuer = new URL(oidc.issuer);
  if (issuer.protocol === 'http:' && !isLoopback(issuer.hostname))
    warnings.push(
      'api.oidc.issuer is plain HTTP beyond loopback, so a sign-in can be forged on the network; use HTTPS',
    );
  if (oidc.members.every(({ groups, emails }) => groups.length + emails.length === 0))
    warnings.push('api.oidc lets nobody in; list groups or emails under `operator` or `readOnly`');
  return warnings;
}
