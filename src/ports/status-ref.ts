// The git ref that holds the status document: the controller replaces it, and clones fetch it.

export interface SignedStatus {
  readonly bytes: Uint8Array;
  readonly signature: string;
}

export interface StatusWriter {
  /** The fingerprint of the controller's signing key. */
  fingerprint(): string;
  /**
   * Signs the document and replaces the ref with a commit that has no parent, in the source's repository or else in the
   * local one at `folder`. Throws GIT_*.
   */
  publish(ref: string, bytes: Uint8Array, signal: AbortSignal, folder?: string): Promise<void>;
  /** Checks the write credential without changing the repository. Throws GIT_*. */
  probe(ref: string, signal: AbortSignal): Promise<void>;
}

export type FetchedStatus =
  | ({ readonly kind: 'fetched' } & SignedStatus)
  | {
      readonly kind: 'not-published' | 'no-remote' | 'unreachable' | 'oversized' | 'malformed';
      readonly detail: string;
    };

/** A clone's access to the status ref, and what it remembers about the documents that it has verified. */
export interface StatusReader {
  /** `remote` is a name or a URL. The default is `origin`, or else the first remote. */
  fetch(ref: string, remote?: string): Promise<FetchedStatus>;
  /** Returns the fingerprint of the key that signed the document, or null if the signature is invalid. */
  identifySigner(status: SignedStatus): string | null;
  /**
   * Lists the fingerprints of the controller keys that this clone trusts, as set by the operator or an earlier read.
   */
  listPinnedKeys(ref: string): Promise<readonly string[]>;
  /** The highest sequence number seen from this key, or 0. */
  readSequence(ref: string, key: string): Promise<number>;
  remember(ref: string, key: string, sequence: number, options: { readonly pin: boolean }): Promise<void>;
}
