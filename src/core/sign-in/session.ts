// A browser's session, as it is stored. It holds no role, because each request gets that from the current settings.

export interface TokenGrant {
  readonly kind: 'token';
  /** The HMAC of the token's value, keyed with the cookie. Without the cookie it does not help to guess the token. */
  readonly proof: string;
}

export interface PersonGrant {
  readonly kind: 'person';
  /**
   * Identifies the sign-in provider, because another provider may use the same addresses and groups for other people.
   */
  readonly provider: string;
  readonly email: string | null;
  /** Only the groups that gave a role at the time of the sign-in. */
  readonly groups: readonly string[];
}

export interface StoredSession {
  readonly name: string;
  readonly grant: TokenGrant | PersonGrant;
  readonly sinceMs: number;
  readonly untilMs: number;
}
