// Defines the trust anchor: the fleet's identity, which is read from the controller's host and never from git.

export interface TrustAnchor {
  readonly fleetId: string;
  /** The full ref name, such as `refs/heads/main`. */
  readonly ref: string;
  /** The commit ID from which every accepted commit must descend. */
  readonly genesis: string;
  readonly environment: string;
  /** The hex SHA-256 of policy version 1. */
  readonly policySha256: string;
  /** No older policy version is ever in effect. */
  readonly minPolicyVersion?: number;
  readonly clockSkewMs: number;
  /** The maximum lifetime of a request and of its statements. */
  readonly maxLifetimeMs: number;
  /** The freshly read local revocation list. Null means unreadable, and invalidates every signature. */
  readonly revoked: Uint8Array | null;
}
