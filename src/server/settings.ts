// The settings from which the server is started.
import type { ListenAddress } from '../core/spec/listen-address.ts';
import type { Caller } from './context.ts';

/** `setting` names the key or variable in messages. */
export type SecretSource = { readonly setting: string } & ({ readonly file: string } | { readonly value: string });

export interface TokenSettings extends Caller {
  readonly source: SecretSource;
}

export interface TlsSettings {
  readonly certFile: string;
  readonly keyFile: string;
}

export interface ServerSettings {
  readonly listen: ListenAddress;
  readonly tokens: readonly TokenSettings[];
  readonly webhookSecret?: SecretSource;
  readonly tls?: TlsSettings;
  /** The address at which browsers reach the server. */
  readonly publicUrl?: string;
}
