// Lists the routes. Below /api/ and for /metrics, the router first checks the token, role, origin and limits.
import { mountApi } from './api/mount-api.ts';
import type { Router, ServerContext } from './context.ts';
import { mountMetrics } from './metrics.ts';
import { mountWebhook } from './webhook.ts';

export const MOUNTS: readonly ((router: Router, context: ServerContext) => void)[] = [
  mountMetrics,
  mountWebhook,
  mountApi,
];
