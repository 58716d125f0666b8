// What was true when a request was signed, and what its signers therefore relied on.

export interface RequestPremise {
  /** The date of the requester's signature. A new signature starts a new premise. */
  readonly signedAtMs: number;
  /** When the request expires, and this record is deleted. */
  readonly expiresMs: number;
  /** The targets that were not deployed, each with the volumes that it had, or null until its node has answered. */
  readonly absent: readonly { readonly stack: string; readonly volumes: readonly string[] | null }[];
  /** The IDs of the requests that overtook this one, but changed other data. */
  readonly unrelated: readonly string[];
  /** Set once an obstacle has kept the request from following the earlier request that created its target. */
  readonly hasMissedTurn?: true;
}
