// Keeps the bearer token for the life of the browser tab. There is no cookie, so another site cannot use the token.
import { createStore } from '../store.ts';

// Several controllers can share an origin behind a reverse proxy.
const STORAGE_KEY = `windlass-token:${location.pathname}`;

export interface Credentials {
  readonly token: string | null;
  /** Whether the server refused the previous token. */
  readonly wasRejected: boolean;
}

export const credentials = createStore<Credentials>({ token: readStoredToken(), wasRejected: false });

export function signIn(token: string): void {
  storeToken(token);
  credentials.set({ token, wasRejected: false });
}

export function signOut({ wasRejected = false } = {}): void {
  storeToken(null);
  credentials.set({ token: null, wasRejected });
}

/** Signs in from `#token=…`, now and whenever such a link is opened in this tab, and removes it from the address. */
export function watchTokenInUrl(): void {
  const takeToken = (): void => {
    const encoded = /^#token=(.+)$/.exec(location.hash)?.[1];
    if (encoded === undefined) return;
    history.replaceState(null, '', '#/');
    signIn(decodeSegment(encoded));
  };
  takeToken();
  addEventListener('hashchange', takeToken);
}

/** A malformed escape is kept as it was typed. */
export function decodeSegment(encoded: string): string {
  try {
    return decodeURIComponent(encoded);
  } catch {
    return encoded;
  }
}

function readStoredToken(): string | null {
  try {
    return sessionStorage.getItem(STORAGE_KEY);
  } catch {
    return null;
  }
}

function storeToken(token: string | null): void {
  try {
    if (token === null) sessionStorage.removeItem(STORAGE_KEY);
    else sessionStorage.setItem(STORAGE_KEY, token);
  } catch {
    // The browser blocks storage, so the token lasts only until the next reload.
  }
}
