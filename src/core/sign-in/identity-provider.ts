// What the HTTP server needs from an OpenID Connect provider.
import type { Person } from './roles.ts';

export interface IdentityProviderOptions {
  readonly issuer: string;
  readonly clientId: string;
  /** A public client has none. */
  readonly clientSecretFile?: string;
  readonly caFile?: string;
  readonly scopes?: readonly string[];
  readonly groupsClaim: string;
}

/** The random values that tie the provider's answer to the browser that asked for it. */
export interface Challenge {
  readonly state: string;
  readonly nonce: string;
  readonly codeVerifier: string;
}

/** Both methods throw an Error whose message says what went wrong, for the controller's log. */
export interface IdentityProvider {
  /** Returns the address of the provider's sign-in page. */
  begin(redirectUrl: string, challenge: Challenge): Promise<string>;
  /** `answer` is the redirect URL with the query that the provider added. */
  finish(answer: URL, challenge: Challenge): Promise<Person>;
}
