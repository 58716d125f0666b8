// Signs in to a release's dashboard as a browser would, with a token and through OpenID Connect.
import type { startTestProvider } from '../../test/server/test-provider.ts';
import { API_TOKEN } from './installation.ts';

type Provider = Awaited<ReturnType<typeof startTestProvider>>;

const listCookies = ({ headers }: Response): string[] => headers.getSetCookie().map((line) => line.split(';')[0]!);

/** Returns the value of each session's cookie, and what the API says about its caller. */
export async function signIn(address: string, provider: Provider): Promise<object[]> {
  const send = (path: string, options: RequestInit = {}) => fetch(address + path, { redirect: 'manual', ...options });
  const withToken = await send('/session', { method: 'POST', body: JSON.stringify({ token: API_TOKEN }) });
  const started = await send('/oidc/start');
  const claims = { email: 'reader@example.invalid', email_verified: true, groups: ['readers'] };
  const query = provider.authorize(started.headers.get('location')!, { claims });
  const withProvider = await send(`/oidc/callback${query}`, { headers: { cookie: listCookies(started).join('; ') } });

  const sessions = [];
  for (const [kind, response] of Object.entries({ token: withToken, oidc: withProvider })) {
    const cookie = listCookies(response).find((pair) => pair.startsWith('windlass_session'));
    if (!cookie) throw new Error(`the ${kind} sign-in gave no cookie: ${response.status} ${await response.text()}`);
    const body = await (await send('/api/v1/session', { headers: { cookie } })).json();
    sessions.push({ kind, cookie: cookie.split('=')[1], body });
  }
  return sessions;
}
