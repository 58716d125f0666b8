// The progress of publishing the status document.

export interface StatusPublication {
  /** The last sequence number that was handed out, whether or not its document was pushed. */
  readonly sequence: number;
  /** The last successful push. `inputs` is the digest of the state that it described. */
  readonly pushed: { readonly sequence: number; readonly atMs: number; readonly inputs: string } | null;
  /** Set from the first failure until the next success, so that an outage is reported once. */
  readonly failure: { readonly sinceMs: number; readonly message: string } | null;
}
