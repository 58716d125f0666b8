// The secret store. Values are only read into memory, and are redacted from all output.
import type { MintPolicy } from '../core/spec/ref.ts';

/** Where a secret belongs; looked up in the order stack, group, fleet. */
export type Scope = `stack/${string}` | `group/${string}` | 'fleet';

export interface Vault {
  /** Returns the first value found in `scopes`, or null. Throws if the vault is unavailable. */
  find(key: string, scopes: readonly Scope[]): Promise<string | null>;
  /** Returns the secret in `scope`, and generates it if it is missing. Concurrent callers get the same value. */
  mint(key: string, scope: Scope, policy: MintPolicy): Promise<string>;
  put(key: string, scope: Scope, value: string): Promise<void>;
  /**
   * Returns a fingerprint of the value that `find` would return, or null, without decrypting it. It changes whenever
   * the value may have.
   */
  mark(key: string, scopes: readonly Scope[]): Promise<string | null>;
  remove(key: string, scope: Scope): Promise<boolean>;
  /** Lists the secrets without their values. */
  list(): Promise<readonly { readonly key: string; readonly scope: Scope; readonly updatedAtMs: number }[]>;
  /**
   * Throws if the vault is unusable, for example because of a wrong key or an unreachable server. It creates nothing.
   */
  check(): Promise<void>;
  /**
   * Renews the vault's token until the process ends, even if no secret is read. Resolves after the first attempt, and
   * reports failures only to `onWarning`. A vault without a token does nothing.
   */
  keepAlive(onWarning: (message: string) => void): Promise<void>;
}

/** Encrypts and decrypts text with age, so that secrets can be exported and imported safely. */
export interface Envelope {
  /** Returns this controller's age recipient. Creates the key on first use. */
  recipient(): Promise<string>;
  /** Returns the ciphertext as armored text. */
  seal(recipients: readonly string[], text: string): Promise<string>;
  /** Decrypts with `identity`, or by default with the controller's key. Throws VAULT_KEY_WRONG or SECRET_REFUSED. */
  open(sealed: string, identity?: string): Promise<string>;
}
