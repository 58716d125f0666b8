// Decides whether a request may proceed: by its token or session, its origin and its rate.

import type { IncomingMessage } from 'node:http';
import type { MiddlewareHandler } from 'hono';
import { type AccessRole, coversStack, hasRole } from '../core/sign-in/permission.ts';
import type { ClientAddresses } from './client-address.ts';
import type { Connections } from './connections.ts';
import type { Caller, RequestContext, ServerEnv } from './context.ts';
import { HttpError, refuseBusy } from './errors.ts';
import type { Limits } from './limits.ts';
import { RateLimiter } from './rate-limiter.ts';
import type { ServerSettings } from './settings.ts';
import { type Failures, WRONG_TOKEN } from './sign-in/failures.ts';
import type { Sessions } from './sign-in/sessions.ts';
import { readBearerToken, type Tokens } from './tokens.ts';

export interface Access {
  readonly settings: ServerSettings;
  readonly limits: Limits;
  readonly tokens: Tokens;
  readonly sessions: Sessions;
  readonly addresses: ClientAddresses;
  readonly failures: Failures;
  readonly connections: Connections;
}

/**
 * Identifies the caller by bearer token or session cookie. A reverse proxy may use the Authorization header for itself,
 * so a session counts even if that header holds no valid token.
 */
function findCaller({ tokens, sessions }: Access, incoming: IncomingMessage): Caller | null {
  return tokens.find(incoming.headers.authorization) ?? sessions.find(incoming);
}

/** Whether the request has a valid token or session. It is for use outside of the router, so it never throws. */
export function isCaller(
  access: Access,
  incoming: IncomingMessage,
  { ignoresToken = false }: { readonly ignoresToken?: boolean } = {},
): boolean {
  try {
    return (ignoresToken ? access.sessions.find(incoming) : findCaller(access, incoming)) !== null;
  } catch {
    // The router meets the same failure to read a session, and reports it.
    return false;
  }
}

/**
 * Authenticates the request and sets `caller`. Every method besides GET and HEAD counts as an action, and is refused to
 * a read-only caller whatever the route.
 */
export function requireCaller(access: Access): MiddlewareHandler<ServerEnv> {
  const { tokens, limits, connections, addresses, failures, settings } = access;
  const limiter = new RateLimiter(limits.tokenRate);
  let inProgress = 0;
  return async (request, next) => {
    const { incoming } = request.env;
    const { authorization } = incoming.headers;
    const caller = findCaller(access, incoming);
    if (!caller) {
      if (readBearerToken(authorization) !== undefined) failures.report(incoming, WRONG_TOKEN);
      failures.count(incoming);
      throw tokens.explainRefusal(authorization);
    }
    limiter.take(`${caller.name} ${addresses.find(incoming)}`);
    if (!['GET', 'HEAD'].includes(request.req.method)) {
      // A browser adds the cookie by itself, so only a bearer token shows that the caller meant the request.
      refuseCrossSite(request, settings.publicUrl, { needsOrigin: tokens.find(authorization) === null });
      if (caller.role === 'read-only')
        throw caller.isPerson
          ? new HttpError('FORBIDDEN', `${caller.name} may only read`, 'ask for a place in api.oidc.operator')
          : new HttpError('FORBIDDEN', `the token ${caller.name} may only read`, 'use an operator token');
    }
    if (inProgress >= limits.requests) throw refuseBusy('too many requests are in progress');
    request.set('caller', caller);
    inProgress++;
    const ended = connections.protect(request.env);
    try {
      await next();
    } finally {
      // A request counts until its handler has returned and its response is sent, even if the client leaves earlier.
      void ended.then(() => inProgress--);
    }
  };
}

/**
 * Throws FORBIDDEN unless the caller has `role` for `stacks`, the IDs that the action changes. An empty list means the
 * whole fleet.
 */
export function requirePermission(caller: Caller, role: AccessRole, stacks: readonly string[]): void {
  const who = caller.isPerson ? caller.name : `the token ${caller.name}`;
  if (!hasRole(caller, role))
    throw new HttpError('FORBIDDEN', `${who} may only read and reconcile`, 'use an operator token');
  for (const stack of stacks.length > 0 ? stacks : [null])
    if (!coversStack(caller, stack))
      throw new HttpError(
        'FORBIDDEN',
        `${who} may act only on ${caller.stacks?.join(', ')}, not on ${stack ?? 'the whole fleet'}`,
        `name one of those stacks, or ask for a change to \`stacks\` in ${caller.isPerson ? 'api.oidc' : 'api.tokens'}`,
      );
}

/** Refuses a request from another site. With `needsOrigin`, also refuses one that does not say where it comes from. */
export function refuseCrossSite(
  request: RequestContext,
  publicUrl: string | undefined,
  { needsOrigin = false }: { readonly needsOrigin?: boolean } = {},
): void {
  if (isCrossSite(request, publicUrl) ?? needsOrigin)
    throw new HttpError(
      'CROSS_SITE',
      'actions are not accepted from other sites',
      "behind a reverse proxy, set api.publicUrl to the dashboard's address",
    );
}

function isCrossSite({ req }: RequestContext, publicUrl: string | undefined): boolean | null {
  const site = req.header('Sec-Fetch-Site');
  // Browsers set this header themselves, and it stays correct if a reverse proxy rewrites the host.
  if (site !== undefined) return site !== 'same-origin' && site !== 'none';
  const origin = req.header('Origin');
  if (origin === undefined) return null;
  const host = URL.parse(origin)?.host;
  return !host || ![req.header('Host'), publicUrl && URL.parse(publicUrl)?.host].includes(host);
}
