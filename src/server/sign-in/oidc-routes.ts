// `/oidc/start` sends the browser to the identity provider, and `/oidc/callback` turns its answer into a session.
// An unfinished sign-in lives only in a signed cookie, so anonymous callers cannot fill the memory with them.
import { randomBytes } from 'node:crypto';
import { deleteCookie, getSignedCookie, setSignedCookie } from 'hono/cookie';
import { getErrorMessage } from '../../core/fault.ts';
import type { Challenge, IdentityProvider } from '../../core/sign-in/identity-provider.ts';
import { findPermission, formatPerson, isInGroup, type Person } from '../../core/sign-in/roles.ts';
import type { Access } from '../access.ts';
import type { RequestContext, Router, ServerContext } from '../context.ts';
import { RateLimiter } from '../rate-limiter.ts';
import type { OidcSettings } from '../settings.ts';
import { toLogDetail } from './failures.ts';
import { formatProviderId } from './sessions.ts';
import type { SignInProblem } from './state.ts';

const SIGN_IN_MS = 15 * 60_000;
/**
 * Matches the dashboard page to open after the sign-in. It must fit into a cookie, where each character may take three.
 */
const RETURN_ROUTE = /^\/[!#-[\]-~]{0,1000}$/;

interface PendingSignIn extends Challenge {
  readonly route: string;
  readonly untilMs: number;
}

const createRandom = (): string => randomBytes(32).toString('base64url');

/** Each sign-in has a cookie of its own, because several links from alerts may be opened at once. */
const getCookieName = (state: string): string => `windlass_sign_in_${state.replace(/\W/g, '').slice(0, 8)}`;

export function mountOidc(
  router: Router,
  { app, log }: ServerContext,
  { sessions, failures, addresses, limits }: Access,
  oidc: OidcSettings,
  provider: IdentityProvider,
): void {
  const redirectUrl = `${oidc.baseUrl}/oidc/callback`;
  const secure = oidc.baseUrl.startsWith('https:');
  const pendingScope = { secure, path: new URL(redirectUrl).pathname };
  const signingKey = createRandom();
  const providerCalls = new RateLimiter(limits.failureRate);

  const openDashboard = (request: RequestContext, route: string, problem?: SignInProblem): Response =>
    request.redirect(`${oidc.baseUrl}/${problem ? `?signIn=${problem}` : ''}#${route}`, 303);

  /**
   * Calls the identity provider, and returns null after logging a failure. That is not logged as a failed sign-in, so
   * fail2ban bans nobody for the provider's outage.
   */
  const askProvider = <Result>(request: RequestContext, ask: () => Promise<Result>): Promise<Result | null> => {
    providerCalls.take(addresses.find(request.env.incoming));
    return ask().catch((error: unknown) => {
      log({ level: 'error', message: `cannot sign in through ${oidc.issuer}: ${toLogDetail(getErrorMessage(error))}` });
      return null;
    });
  };

  router.get('/oidc/start', async (request) => {
    const wanted = request.req.query('return') ?? '';
    const pending: PendingSignIn = {
      state: createRandom(),
      nonce: createRandom(),
      codeVerifier: createRandom(),
      route: RETURN_ROUTE.test(wanted) ? wanted : '/',
      untilMs: app.system.nowMs() + SIGN_IN_MS,
    };
    const url = await askProvider(request, () => provider.begin(redirectUrl, pending));
    if (url === null) return openDashboard(request, pending.route, 'provider-failed');
    // The provider's redirect comes from another site, with which a `Strict` cookie would not be sent.
    await setSignedCookie(request, getCookieName(pending.state), JSON.stringify(pending), signingKey, {
      ...pendingScope,
      httpOnly: true,
      sameSite: 'Lax',
      maxAge: SIGN_IN_MS / 1_000,
    });
    return request.redirect(url, 303);
  });

  router.get('/oidc/callback', async (request) => {
    const cookieName = getCookieName(request.req.query('state') ?? '');
    const cookie = await getSignedCookie(request, signingKey, cookieName);
    if (!cookie) return openDashboard(request, '/', 'expired');
    deleteCookie(request, cookieName, pendingScope);
    const pending = JSON.parse(cookie) as PendingSignIn;
    if (app.system.nowMs() > pending.untilMs) return openDashboard(request, pending.route, 'expired');
    if (request.req.query('error') === 'access_denied') return openDashboard(request, pending.route, 'cancelled');

    const answer = new URL(redirectUrl + new URL(request.req.url).search);
    const person = await askProvider(request, () => provider.finish(answer, pending));
    if (person === null) return openDashboard(request, pending.route, 'provider-failed');
    const role = findPermission(person, oidc.members)?.role;
    if (role === undefined) {
      failures.report(request.env.incoming, describeMissingRole(person));
      return openDashboard(request, pending.route, 'no-role');
    }
    const name = formatPerson(person);
    const listedGroups = oidc.members.flatMap(({ groups }) => groups);
    sessions.start(request, name, { secure, path: new URL(oidc.baseUrl).pathname }, () => ({
      kind: 'person',
      provider: formatProviderId(oidc),
      email: person.email,
      groups: [...new Set(person.groups)].filter((group) => listedGroups.some((listed) => isInGroup([group], listed))),
    }));
    log({ level: 'info', message: `${name} signed in as ${role} from ${addresses.find(request.env.incoming)}` });
    return openDashboard(request, pending.route);
  });
}

function describeMissingRole(person: Person): string {
  const address = person.email === null ? 'no verified address' : 'a verified address';
  const groups = person.groups.length === 0 ? 'no groups' : `the groups ${person.groups.join(', ')}`;
  const help = person.email === null ? '; an unverified address never counts, so list a group in `groups`' : '';
  return `${formatPerson(person)} has no role in api.oidc; the provider sent ${address} and ${groups}${help}`;
}
