// Signs in and out. The session is a cookie that no script can read, so the controller says whether there is one.
import type { SignInProblem, SignInState } from '../../../src/server/sign-in/state.ts';
import { decodeSegment } from '../frame/location.ts';
import { createStore } from '../store.ts';
import { ApiError, onUnauthorized, request } from './client.ts';

const PROBLEMS: Readonly<Record<SignInProblem, string>> = {
  'no-role': 'Your account has no role in this controller. Ask its administrator for access.',
  expired: 'The sign-in took too long, or began in another browser. Try again.',
  cancelled: 'The sign-in was cancelled or denied at the identity provider.',
  'provider-failed': "The sign-in through the identity provider failed. The controller's log says why.",
};

const RETRY_MS = 2_000;

export interface Access extends SignInState {
  /** Why the sign-in page is shown again. */
  readonly problem?: string | undefined;
}

/** Null until the controller has answered. */
export const access = createStore<Access | null>(null);

const showSignIn = (problem?: string): void =>
  access.set({ acceptsTokens: true, provider: null, ...access.get(), isSignedIn: false, problem });

const loadState = async (): Promise<SignInState> => (await request('session')).json();

/** Throws an error whose message is meant for the form. */
export async function signIn(token: string): Promise<void> {
  const init = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify({ token }) };
  await request('session', init).catch((error: unknown) => {
    const isWrong = error instanceof ApiError && error.code === 'FORBIDDEN';
    throw isWrong ? new Error('The controller does not accept this token.') : error;
  });
  const state = await loadState();
  if (!state.isSignedIn) throw new Error('The browser did not keep the session. Allow cookies for this site.');
  access.set(state);
}

export async function signOut(): Promise<void> {
  await request('session', { method: 'DELETE' });
  showSignIn();
}

/** Finds out whether the browser is signed in, and signs in from `#token=…` whenever such a link is opened in this tab. */
export function watchSession(): void {
  onUnauthorized(() => {
    if (access.get()?.isSignedIn) showSignIn('Your session has ended. Sign in again.');
  });
  addEventListener('hashchange', () => {
    if (location.hash.startsWith('#token=')) void openSession();
  });
  // Someone who opens several links signs in once, in one of the tabs.
  document.addEventListener('visibilitychange', async () => {
    if (document.hidden || access.get()?.isSignedIn !== false) return;
    const state = await loadState().catch(() => null);
    if (state?.isSignedIn) access.set(state);
  });
  void openSession();
}

async function openSession(): Promise<void> {
  const token = /^#token=(.+)$/.exec(location.hash)?.[1];
  const code = new URLSearchParams(location.search).get('signIn') ?? '';
  if (token !== undefined || code !== '')
    history.replaceState(null, '', toPageUrl(token === undefined ? location.hash : '#/'));
  access.set(null);
  let problem = Object.hasOwn(PROBLEMS, code) ? PROBLEMS[code as SignInProblem] : undefined;
  try {
    if (token !== undefined) return await signIn(decodeSegment(token));
  } catch (error) {
    problem = (error as Error).message;
  }
  try {
    const state = await loadState();
    // A link with a wrong token must not look as if it had worked.
    access.set(state.isSignedIn && token === undefined ? state : { ...state, isSignedIn: false, problem });
  } catch (error) {
    showSignIn((error as Error).message);
    setTimeout(recoverSession, RETRY_MS);
  }
}

/** The controller could not say whether the browser is signed in, so the sign-in form may be needless. */
async function recoverSession(): Promise<void> {
  const state = await loadState().catch(() => null);
  if (access.get()?.isSignedIn) return;
  if (state === null) setTimeout(recoverSession, RETRY_MS);
  else access.set(state);
}

function toPageUrl(hash: string): URL {
  const url = new URL(document.URL);
  url.search = '';
  url.hash = hash;
  return url;
}
