// A manager without a quorum holds /info for 20 seconds. Its engine must stay usable for Compose stacks.
import { expect, it, onTestFinished, vi } from 'vitest';
import type { ApiClient, ApiRequest } from '../../../../src/adapters/docker/api/client.ts';
import { requestInfo } from '../../../../src/adapters/docker/api/request-info.ts';
import type { Fault } from '../../../../src/core/fault.ts';
import { openFakeEngine } from '../fake-engine.ts';
import { connectNode } from '../fake-node.ts';

const INFO = { ID: 'engine-1', Swarm: { ControlAvailable: true, Cluster: { ID: 'cluster-1' } } };

it.each([
  ['active/manager', 'answered'],
  ['inactive', 'ENGINE_TIMEOUT'],
])('extends the deadline for /info only for a manager: %s', async (swarm, expected) => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const send = ({ path, signal }: ApiRequest) =>
    new Promise((resolve, reject) => {
      setTimeout(resolve, path === '/info' ? 20_000 : 10, { headers: { swarm } });
      signal?.addEventListener('abort', () => reject(signal.reason));
    });
  const outcome = requestInfo({ send } as ApiClient, 10_000, new AbortController().signal).then(
    () => 'answered',
    ({ code }: Fault) => code,
  );
  await vi.advanceTimersByTimeAsync(20_000);
  expect(await outcome).toBe(expected);
});

it('keeps using a known manager while it is slow to identify itself again', async () => {
  const engine = await openFakeEngine();
  onTestFinished(() => engine.stop());
  engine.on('POST /call', {});
  engine.on('GET /info', INFO);
  const { call } = connectNode(
    { host: engine.host },
    { limits: { identityMs: 0, patienceMs: 20, remoteProbeMs: 60_000 } },
  );
  await call();
  engine.on('GET /info', () => {});
  expect((await call()).status).toBe(200);
});
