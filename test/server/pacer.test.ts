// Tests how requests share the controller's thread.
import type { IncomingMessage } from 'node:http';
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import type { Access } from '../../src/server/access.ts';
import { selectLane } from '../../src/server/lanes.ts';
import { Pacer } from '../../src/server/pacer.ts';

function createRequest(): IncomingMessage {
  const socket = { destroyed: false, destroy: () => Object.assign(socket, { destroyed: true }) };
  return { socket } as unknown as IncomingMessage;
}

const nextTurn = () => new Promise((resolve) => setImmediate(resolve));

beforeEach(() => void vi.useFakeTimers({ toFake: ['setTimeout', 'performance'] }));
afterEach(() => void vi.useRealTimers());

it('starts one request in each turn of the event loop, and none whose client has left', async () => {
  const pacer = new Pacer({ share: 1, burstMs: 1_000 });
  const requests = Array.from({ length: 4 }, createRequest);
  const started: number[] = [];
  for (const [index, request] of requests.entries())
    void pacer.waitForTurn(request).then((isConnected) => isConnected && started.push(index));
  requests[1]!.socket.destroy();
  for (const expected of [[0], [0, 2], [0, 2, 3]]) {
    await nextTurn();
    expect(started).toEqual(expected);
  }
});

it('keeps a flood within its share of the time', async () => {
  const pacer = new Pacer({ share: 0.1, burstMs: 10 });
  const startedAtMs = performance.now();
  let served = 0;
  for (let index = 0; index < 50; index++)
    void pacer.waitForTurn(createRequest()).then(() => {
      vi.advanceTimersByTime(2);
      served++;
    });
  while (served < 50) {
    await nextTurn();
    vi.runOnlyPendingTimers();
  }
  // The work is 112.5 ms with its overhead, of which the burst covers 10.
  expect(performance.now() - startedAtMs).toBeGreaterThan(950);
  expect(performance.now() - startedAtMs).toBeLessThan(1_100);
});

it('closes a connection that sends requests without waiting for the answers', async () => {
  const [pacer, request] = [new Pacer({ share: 1, burstMs: 1_000 }), createRequest()];
  const send = (count: number) => Promise.all(Array.from({ length: count }, () => pacer.waitForTurn(request)));
  expect(await send(8)).not.toContain(false);
  expect(await send(9)).not.toContain(true);
});

it('gives callers, probes, webhooks and pages other lanes than refusals, and logs a wrong token before its turn', () => {
  const report = vi.fn();
  const access = {
    tokens: { find: (header: string) => (header === 'Bearer right' ? {} : null) },
    sessions: { find: () => null },
    failures: { report },
  } as unknown as Access;
  const select = (url: string, token: string) =>
    selectLane(access, { url, headers: { authorization: `Bearer ${token}` } } as IncomingMessage);
  const others = ['/readyz?full', '/webhook', '/'];
  const lanes = others.map((url) => select(url, 'wrong'));
  expect(others.map((url) => select(url, 'right'))).toEqual(lanes);
  expect(new Set([...lanes, select('/metrics', 'right'), select('/metrics', 'wrong')]).size).toBe(5);
  expect(report).toHaveBeenCalledOnce();
});
