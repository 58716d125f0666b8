// What the dashboard learns about signing in.

/** The result of `GET /session`, which anyone may read. */
export interface SignInState {
  readonly isSignedIn: boolean;
  readonly acceptsTokens: boolean;
  /** `url` starts a sign-in. Its parameter `return` is the page to open afterwards. */
  readonly provider: { readonly name: string; readonly url: string } | null;
}

/** The values of the parameter `signIn`, with which a failed sign-in returns to the dashboard. */
export type SignInProblem = 'no-role' | 'expired' | 'cancelled' | 'provider-failed';
