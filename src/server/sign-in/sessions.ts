// Keeps a browser signed in. Its cookie is a random value, of which the state has only the hash.
import { hash, randomBytes } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { deleteCookie, setCookie } from 'hono/cookie';
import { parse as parseCookies } from 'hono/utils/cookie';
import type { App } from '../../app/app.ts';
import { getErrorMessage } from '../../core/fault.ts';
import { findPermission } from '../../core/sign-in/roles.ts';
import type { StoredSession } from '../../core/sign-in/session.ts';
import type { Log } from '../../core/status/log-entry.ts';
import type { Caller, RequestContext } from '../context.ts';
import { DEFAULT_SESSION_MS, type OidcSettings, type ServerSettings } from '../settings.ts';
import type { Tokens } from '../tokens.ts';

/**
 * Limits for the sessions that are kept in memory because they could not be stored. No command can revoke those, so
 * they are short and few.
 */
const UNSTORED_SESSION_MS = 60 * 60_000;
const MAX_UNSTORED_SESSIONS = 100;

export interface CookieScope {
  readonly secure: boolean;
  /**
   * The cookie's path. By default the browser takes the folder of the request's URL, which is right behind any proxy.
   */
  readonly path?: string;
}

export const formatProviderId = ({ issuer, clientId }: OidcSettings): string => `${issuer} ${clientId}`;

/**
 * Puts the port into the cookie's name. Browsers share cookies between the ports of a host, and two controllers may be
 * reached through tunnels on the same host.
 */
function getCookieName({ headers }: IncomingMessage): string {
  return `windlass_session${/:\d{1,5}$/.exec(headers.host ?? '')?.[0].replace(':', '_') ?? ''}`;
}

function readCookie(incoming: IncomingMessage): string | undefined {
  const name = getCookieName(incoming);
  return parseCookies(incoming.headers.cookie ?? '', name)[name];
}

const toSessionId = (cookie: string): string => hash('sha256', cookie);

export class Sessions {
  readonly #app: App;
  readonly #tokens: Tokens;
  readonly #oidc: OidcSettings | undefined;
  readonly #lifetimeMs: number;
  readonly #log: Log;
  readonly #unstored = new Map<string, StoredSession>();

  constructor(app: App, tokens: Tokens, settings: ServerSettings, log: Log) {
    this.#app = app;
    this.#tokens = tokens;
    this.#oidc = settings.oidc;
    this.#lifetimeMs = settings.sessionLifetimeMs ?? DEFAULT_SESSION_MS;
    this.#log = log;
  }

  /** Returns null unless the session exists, and the current settings and tokens still give it a role. */
  find(incoming: IncomingMessage): Caller | null {
    const cookie = readCookie(incoming);
    if (cookie === undefined) return null;
    const id = toSessionId(cookie);
    const session = this.#unstored.get(id) ?? this.#app.serving.sessions.get(id);
    if (!session) return null;
    const { name, grant, sinceMs, untilMs } = session;
    if (this.#app.system.nowMs() >= Math.min(untilMs, sinceMs + this.#lifetimeMs)) return null;
    if (grant.kind === 'token') return this.#tokens.findByProof(cookie, grant.proof);
    if (!this.#oidc || grant.provider !== formatProviderId(this.#oidc)) return null;
    const permission = findPermission(grant, this.#oidc.members);
    return permission && { name, ...permission, isPerson: true };
  }

  /** Replaces the browser's session. `createGrant` receives the new cookie. */
  start(
    request: RequestContext,
    name: string,
    scope: CookieScope,
    createGrant: (cookie: string) => StoredSession['grant'],
  ): void {
    const cookie = randomBytes(32).toString('base64url');
    const sinceMs = this.#app.system.nowMs();
    const session = { name, grant: createGrant(cookie), sinceMs, untilMs: sinceMs + this.#lifetimeMs };
    try {
      this.#delete(request);
      this.#app.serving.sessions.add(toSessionId(cookie), session);
    } catch (error) {
      // Keep the session in memory instead, because a full disk is just the kind of outage that people sign in to look
      // at.
      const message = `cannot store the session of ${name}, so it ends within an hour: ${getErrorMessage(error)}`;
      this.#log({ level: 'warning', message });
      this.#unstored.set(toSessionId(cookie), { ...session, untilMs: sinceMs + UNSTORED_SESSION_MS });
      const [oldest = ''] = this.#unstored.keys();
      if (this.#unstored.size > MAX_UNSTORED_SESSIONS) this.#unstored.delete(oldest);
    }
    // The page itself needs no session, so `Strict` does not affect a link from another site.
    setCookie(request, getCookieName(request.env.incoming), cookie, {
      path: '',
      ...scope,
      httpOnly: true,
      sameSite: 'Strict',
      maxAge: this.#lifetimeMs / 1_000,
    });
  }

  end(request: RequestContext): void {
    this.#delete(request);
    deleteCookie(request, getCookieName(request.env.incoming), { path: '' });
  }

  #delete({ env }: RequestContext): void {
    const cookie = readCookie(env.incoming);
    if (cookie === undefined) return;
    const id = toSessionId(cookie);
    if (!this.#unstored.delete(id) && this.#app.serving.sessions.get(id)) this.#app.serving.sessions.delete(id);
  }
}
