// The settings from which the server is started.
import type { IdentityProviderOptions } from '../core/sign-in/identity-provider.ts';
import type { Members } from '../core/sign-in/roles.ts';
import type { ListenAddress } from '../core/spec/listen-address.ts';
import type { Caller } from './context.ts';

export const DEFAULT_SESSION_MS = 7 * 24 * 3_600_000;

/** Stands for the address of a client of a Unix socket. */
export const UNIX_PEER = 'unix';

/** `setting` names the key or variable in messages. */
export type SecretSource = { readonly setting: string } & ({ readonly file: string } | { readonly value: string });

export interface TokenSettings extends Caller {
  readonly source: SecretSource;
}

export interface TlsSettings {
  readonly certFile: string;
  readonly keyFile: string;
}

export interface OidcSettings extends IdentityProviderOptions {
  readonly members: readonly Members[];
  /** `publicUrl` without a final slash. */
  readonly baseUrl: string;
}

export interface ServerSettings {
  readonly listen: ListenAddress;
  readonly tokens: readonly TokenSettings[];
  readonly webhookSecret?: SecretSource;
  readonly tls?: TlsSettings;
  /** The address at which browsers reach the server. */
  readonly publicUrl?: string;
  readonly oidc?: OidcSettings;
  readonly sessionLifetimeMs?: number;
  readonly trustedProxies?: readonly string[];
}
