// Sorts requests into lanes with a share of time each, so that a flood of one kind does not hold up the others.
import type { IncomingMessage } from 'node:http';
import { type Access, isCaller } from './access.ts';
import type { Limits } from './limits.ts';
import { Pacer } from './pacer.ts';
import { WRONG_TOKEN } from './sign-in/failures.ts';
import { readBearerToken } from './tokens.ts';

export type Lane = 'callers' | 'refusals' | 'probes' | 'webhooks' | 'pages';

export function createLanes({ callerTime, anonymousTime }: Limits): Readonly<Record<Lane, Pacer>> {
  return {
    callers: new Pacer(callerTime),
    refusals: new Pacer(anonymousTime),
    probes: new Pacer(anonymousTime),
    webhooks: new Pacer(anonymousTime),
    pages: new Pacer(anonymousTime),
  };
}

/**
 * Chooses the queue in which a request waits. That grants nothing: the router checks each request again when its turn
 * has come. But a quick answer reveals that a token is right, so a wrong one is logged here, before its client can
 * leave.
 */
export function selectLane(access: Access, incoming: IncomingMessage): Lane {
  const [path = ''] = (incoming.url ?? '').split('?', 1);
  if (path === '/healthz' || path === '/readyz') return 'probes';
  if (path === '/webhook') return 'webhooks';
  const isData = path.startsWith('/api/') || path === '/metrics';
  if (isCaller(access, incoming, { ignoresToken: !isData })) return 'callers';
  if (!isData) return 'pages';
  if (readBearerToken(incoming.headers.authorization) !== undefined) access.failures.report(incoming, WRONG_TOKEN);
  return 'refusals';
}
