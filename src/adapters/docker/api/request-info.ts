// Asks an engine to identify itself. A Swarm manager gets more time: without a quorum, it answers only after 20 seconds.
import { Fault } from '../../../core/fault.ts';
import type { ApiClient, ApiResponse } from './client.ts';

/**
 * Requests `/info` within `deadlineMs`. For a Swarm manager, or if `deadlineMs` is null, only the client's own deadline
 * applies.
 */
export async function requestInfo(
  client: ApiClient,
  deadlineMs: number | null,
  signal: AbortSignal,
): Promise<ApiResponse> {
  const get = (path: string, signal: AbortSignal) => client.send({ method: 'GET', path, unversioned: true, signal });
  if (deadlineMs === null) return get('/info', signal);
  const ended = new AbortController();
  const limited = AbortSignal.any([signal, ended.signal]);
  const timeout = new Fault('ENGINE_TIMEOUT', 'the Docker engine did not identify itself in time');
  const deadline = setTimeout(() => ended.abort(timeout), deadlineMs);
  const extendForManager = ({ headers }: ApiResponse): void => {
    if (headers['swarm'] === 'active/manager') clearTimeout(deadline);
  };
  const halfway = setTimeout(() => get('/_ping', limited).then(extendForManager, () => {}), deadlineMs / 2);
  try {
    return await get('/info', limited);
  } finally {
    clearTimeout(deadline);
    clearTimeout(halfway);
  }
}
