// `/session`: tells the dashboard who is signed in, exchanges a token for a cookie, and signs out.
import { parseJsonMap } from '../../core/json.ts';
import { type Access, refuseCrossSite } from '../access.ts';
import type { Router } from '../context.ts';
import { HttpError } from '../errors.ts';
import { limitBody } from '../request-body.ts';
import { createProof } from '../tokens.ts';
import { WRONG_TOKEN } from './failures.ts';
import type { SignInState } from './state.ts';

export function mountSession(router: Router, access: Access): void {
  const { tokens, sessions, failures, settings, limits } = access;
  const { oidc } = settings;

  router.get('/session', (request) =>
    request.json({
      isSignedIn: sessions.find(request.env.incoming) !== null,
      acceptsTokens: settings.tokens.length > 0,
      provider: oidc ? { name: new URL(oidc.issuer).host, url: `${oidc.baseUrl}/oidc/start` } : null,
    } satisfies SignInState),
  );

  // The token is in the body, because a proxy with Basic authentication needs the Authorization header for itself.
  router.post('/session', limitBody(limits.bodyBytes), async (request) => {
    refuseCrossSite(request, settings.publicUrl);
    const token = parseJsonMap(await request.req.text())?.['token'];
    if (typeof token !== 'string')
      throw new HttpError('USAGE', 'the body has no token', 'send a JSON object with the field `token`');
    const caller = tokens.findByValue(token);
    if (!caller) {
      failures.report(request.env.incoming, WRONG_TOKEN);
      failures.count(request.env.incoming);
      // Answer 403, because after a 401 a browser would forget its password for a proxy with Basic authentication.
      throw new HttpError('FORBIDDEN', WRONG_TOKEN, "use one of the controller's tokens");
    }
    const secure = settings.tls !== undefined || (request.req.header('Origin')?.startsWith('https:') ?? false);
    sessions.start(request, caller.name, { secure }, (cookie) => ({
      kind: 'token',
      proof: createProof(cookie, token),
    }));
    return request.body(null, 204);
  });

  router.delete('/session', (request) => {
    refuseCrossSite(request, settings.publicUrl);
    sessions.end(request);
    return request.body(null, 204);
  });
}
