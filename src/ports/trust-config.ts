// The controller's trust configuration and ledger. Both come from its host, never from the repository.
import type { TrustAnchor } from '../core/trust/trust-anchor.ts';
import type { Ledger } from './ledger.ts';

export interface TrustFiles {
  /** Each file is absent if it is not configured, and null if it is configured but unreadable. */
  readonly allowedSigners?: string | null;
  readonly keyring?: Uint8Array | null;
  readonly revoked?: Uint8Array | null;
}

export interface TrustConfig {
  /** Which commits must be signed before a deploy: none, the tip, or all new ones. */
  readonly deploy: 'none' | 'head' | 'all';
  /** Without an anchor, no request ever runs. */
  readonly anchor: Omit<TrustAnchor, 'revoked'> | null;
  /** Reads the files on every call, so that a revocation takes effect immediately. */
  files(): Promise<TrustFiles>;
  /** Null without an anchor. */
  readonly ledger: Ledger | null;
}
