// Assembles the routes and the checks in front of them.
import { Hono } from 'hono';
import { compress } from 'hono/compress';
import type { IdentityProvider } from '../core/sign-in/identity-provider.ts';
import { type Access, requireCaller } from './access.ts';
import { mountApi } from './api/mount-api.ts';
import type { Router, ServerContext } from './context.ts';
import { mountDashboard } from './dashboard-files.ts';
import { HttpError, toErrorResponse } from './errors.ts';
import { mountMetrics } from './metrics.ts';
import { limitBody } from './request-body.ts';
import { mountOidc } from './sign-in/oidc-routes.ts';
import { mountSession } from './sign-in/session-routes.ts';
import { mountWebhook } from './webhook.ts';

export interface RouterOptions {
  /** Required with `settings.oidc`. */
  readonly identityProvider?: IdentityProvider;
  readonly dashboardDirectory: string;
  /** Adds routes besides the built-in ones, behind the same checks. */
  readonly mount?: (router: Router, context: ServerContext) => void;
}

export function createRouter(context: ServerContext, access: Access, options: RouterOptions): Router {
  const { limits, settings, failures } = access;
  const router: Router = new Hono();
  router.onError((error, { req }) => toErrorResponse(error, context, req.url));
  router.notFound(() =>
    toErrorResponse(new HttpError('NOT_FOUND', 'no such route', '/api/v1/openapi.json lists the routes'), context),
  );

  router.get('/healthz', (request) => request.text('ok\n'));
  // An outage of git or a node does not count, so that a proxy keeps serving the dashboard when it is needed.
  router.get('/readyz', (request) =>
    !context.stop.aborted && context.app.system.isControllerReady()
      ? request.text('ok\n')
      : request.text('not ready\n', 503),
  );

  mountSession(router, access);
  if (settings.oidc && options.identityProvider)
    mountOidc(router, context, access, settings.oidc, options.identityProvider);
  router.use('/webhook', async (request, next) => {
    await next();
    if (request.res.status === 401) failures.count(request.env.incoming);
  });
  const checks = [requireCaller(access), limitBody(limits.bodyBytes), compress({ encoding: 'gzip' })] as const;
  router.use('/api/*', ...checks);
  router.use('/metrics', ...checks);
  for (const mount of [mountMetrics, mountWebhook, mountApi]) mount(router, context);
  options.mount?.(router, context);
  mountDashboard(router, options.dashboardDirectory);
  return router;
}
