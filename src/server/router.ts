// Assembles the routes and the checks in front of them.
import { Hono } from 'hono';
import { compress } from 'hono/compress';
import { limitFailures, requireToken } from './access.ts';
import { mountApi } from './api/mount-api.ts';
import type { Connections } from './connections.ts';
import type { Router, ServerContext } from './context.ts';
import { mountDashboard } from './dashboard-files.ts';
import { HttpError, toErrorResponse } from './errors.ts';
import type { Limits } from './limits.ts';
import { mountMetrics } from './metrics.ts';
import { limitBody } from './request-body.ts';
import type { Tokens } from './tokens.ts';
import { mountWebhook } from './webhook.ts';

export interface RouterOptions {
  readonly tokens: Tokens;
  readonly limits: Limits;
  readonly connections: Connections;
  readonly publicUrl: string | undefined;
  readonly dashboardDirectory: string;
  /** Adds routes besides those of `MOUNTS`, behind the same checks. */
  readonly mount?: (router: Router, context: ServerContext) => void;
}

export function createRouter(context: ServerContext, options: RouterOptions): Router {
  const { limits } = options;
  const router: Router = new Hono();
  router.onError((error, { req }) => toErrorResponse(error, context, req.url));
  router.notFound(() =>
    toErrorResponse(new HttpError('NOT_FOUND', 'no such route', '/api/v1/openapi.json lists the routes'), context),
  );

  router.get('/healthz', (request) => request.text('ok\n'));
  router.get('/readyz', (request) =>
    !context.stop.aborted && context.app.system.isControllerReady()
      ? request.text('ok\n')
      : request.text('not ready\n', 503),
  );

  router.use(limitFailures(limits));
  const checks = [requireToken(options), limitBody(limits.bodyBytes), compress({ encoding: 'gzip' })] as const;
  router.use('/api/*', ...checks);
  router.use('/metrics', ...checks);
  for (const mount of MOUNTS) mount(router, context);
  options.mount?.(router, context);
  mountDashboard(router, options.dashboardDirectory);
  return router;
}

/** Lists the routes. Below /api/ and for /metrics, the router first checks the token, role, origin and limits. */
const MOUNTS: readonly ((router: Router, context: ServerContext) => void)[] = [mountMetrics, mountWebhook, mountApi];
