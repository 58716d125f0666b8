// Decides whether a request may proceed: by its token, its origin and its rate.
import type { MiddlewareHandler } from 'hono';
import type { Connections } from './connections.ts';
import type { RequestContext, ServerEnv } from './context.ts';
import { HttpError, refuseBusy } from './errors.ts';
import type { Limits } from './limits.ts';
import { RateLimiter } from './rate-limiter.ts';
import type { Tokens } from './tokens.ts';

/** Forwarding headers are ignored, because any client can send them. */
const getAddress = (request: RequestContext): string => request.env.incoming.socket.remoteAddress ?? '';

/** Sets `caller`. Every method besides GET and HEAD is an action, so that no route can forget to check the role. */
export function requireToken(options: {
  readonly tokens: Tokens;
  readonly limits: Limits;
  readonly connections: Connections;
  readonly publicUrl: string | undefined;
}): MiddlewareHandler<ServerEnv> {
  const { tokens, limits, connections, publicUrl } = options;
  const limiter = new RateLimiter(limits.tokenRate);
  let inProgress = 0;
  return async (request, next) => {
    const caller = tokens.authenticate(request.req.header('Authorization'));
    limiter.take(`${caller.name} ${getAddress(request)}`);
    if (!['GET', 'HEAD'].includes(request.req.method)) {
      if (isCrossSite(request, publicUrl))
        throw new HttpError(
          'CROSS_SITE',
          'actions are not accepted from other sites',
          "behind a reverse proxy, set api.publicUrl to the dashboard's address",
        );
      if (caller.role !== 'operator')
        throw new HttpError('FORBIDDEN', `the token ${caller.name} may only read`, 'use an operator token');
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

function isCrossSite({ req }: RequestContext, publicUrl: string | undefined): boolean {
  const site = req.header('Sec-Fetch-Site');
  // Browsers set this header themselves, and it stays correct if a reverse proxy rewrites the host.
  if (site !== undefined) return site !== 'same-origin' && site !== 'none';
  const origin = req.header('Origin');
  if (origin === undefined) return false;
  const host = URL.parse(origin)?.host;
  return !host || ![req.header('Host'), publicUrl && URL.parse(publicUrl)?.host].includes(host);
}

/** Counts only failed authentications, so that a flood cannot lock out valid clients behind the same proxy. */
export function limitFailures(limits: Limits): MiddlewareHandler<ServerEnv> {
  const limiter = new RateLimiter(limits.failureRate);
  return async (request, next) => {
    await next();
    if (request.res.status === 401) limiter.take(getAddress(request));
  };
}
