// Notices that the network link to a Docker engine has gone silent. Otherwise a call or an event stream would wait for
// many minutes. TCP keep-alive is not enough, because a proxy in between answers it.
import { setTimeout as sleep } from 'node:timers/promises';
import { Fault } from '../../../core/fault.ts';
import { openApiClient } from './client.ts';
import type { EngineHost } from './endpoint.ts';

/** How many pings in a row must go unanswered. A single miss may be caused by a delay in this process. */
const MAX_MISSES = 2;

/** Pings the engine until it stops answering, and resolves then. Rejects when `signal` aborts. */
export async function waitForSilence(host: EngineHost, intervalMs: number, signal: AbortSignal): Promise<void> {
  const client = openApiClient(host, { deadlineMs: intervalMs, maxBytes: 64 * 1024, maxSockets: 1 });
  try {
    for (let misses = 0; misses < MAX_MISSES;) {
      if (misses === 0) await sleep(intervalMs, undefined, { signal, ref: false });
      const isMissed = await client.send({ method: 'GET', path: '/_ping', unversioned: true, signal }).then(
        () => false,
        // An error status, as from a proxy that forbids this path, is an answer too.
        (error: unknown) => !(error instanceof Fault && error.data['status'] !== undefined),
      );
      signal.throwIfAborted();
      misses = isMissed ? misses + 1 : 0;
    }
  } finally {
    client.close();
  }
}
