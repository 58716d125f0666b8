// Sorts requests into lanes with a share of time each, so that a flood of one kind does not hold up the others.
import type { IncomingMessage } from 'node:http';
import type { Limits } from './limits.ts';
import { Pacer } from './pacer.ts';

export type Lane = 'callers' | 'refusals' | 'probes' | 'webhooks' | 'pages';

export function createLanes({ callerTime, strangerTime }: Limits): Readonly<Record<Lane, Pacer>> {
  return {
    callers: new Pacer(callerTime),
    refusals: new Pacer(strangerTime),
    probes: new Pacer(strangerTime),
    webhooks: new Pacer(strangerTime),
    pages: new Pacer(strangerTime),
  };
}

/** The lane grants nothing: the router checks each request again when its turn has come. */
export function selectLane(incoming: IncomingMessage, isCaller: (incoming: IncomingMessage) => boolean): Lane {
  const [path = ''] = (incoming.url ?? '').split('?', 1);
  if (path === '/healthz' || path === '/readyz') return 'probes';
  if (path === '/webhook') return 'webhooks';
  if (isCaller(incoming)) return 'callers';
  return path.startsWith('/api/') || path === '/metrics' ? 'refusals' : 'pages';
}
