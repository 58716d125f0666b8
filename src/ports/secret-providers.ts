// The read-only providers behind `ref+env`, `ref+file`, `ref+sops` and external stores. Generated secrets are kept in the vault.
import type { Listing } from '../core/state/listing.ts';

export interface SecretProvider {
  /**
   * Returns the value at `path`, the part of the reference after `://`, or null if there is none. Throws a Fault if
   * access is refused.
   */
  read(path: string, listing: Listing): Promise<string | null>;
}

/** A provider that can tell a change without opening the value. The values of other providers are read and hashed. */
export interface FingerprintingSecretProvider extends SecretProvider {
  /** Returns a non-secret fingerprint that changes whenever the value may have changed. */
  mark(path: string, listing: Listing): Promise<string | null>;
}

/** The external secret stores. `read` asks a store only for a value that is not cached. */
export interface SecretStores extends SecretProvider {
  /**
   * Asks the store again, and returns whether the value has changed. Throws SECRET_STORE_FAILED or SECRET_REFUSED.
   * Like `read`, a retry repeats a recent failure without asking.
   */
  refresh(path: string, options?: { readonly isRetry?: boolean }): Promise<boolean>;
}

export interface SopsFiles {
  /**
   * Returns what `sops -d` prints. Throws VAULT_KEY_WRONG when no key fits,
   * and SECRET_REFUSED when the file is damaged or unsupported. `onSecret` gets each value that is redacted from now on.
   */
  decrypt(path: string, bytes: Uint8Array, onSecret?: (value: string, pointer: string) => void): Promise<Uint8Array>;
}

export interface SecretProviders {
  readonly env?: SecretProvider;
  readonly file?: SecretProvider;
  readonly sops?: FingerprintingSecretProvider;
  readonly store?: SecretStores;
  readonly sopsFiles?: SopsFiles;
}
