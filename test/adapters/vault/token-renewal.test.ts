// Runs the renewal loop in virtual time against a server whose token expires by the same clock.
import { afterEach, beforeEach, expect, it } from 'vitest';
import { createTokenRenewal } from '../../../src/adapters/vault/token-renewal.ts';
import type { Clock } from '../../../src/ports/clock.ts';
import { type Kv2Double, startKv2 } from './kv2-double.ts';

const TTL_MS = 60_000;

let server: Kv2Double;
let nowMs: number;
let token: () => string;
/** Returns the status of a renewal and the granted TTL in seconds. */
let answer: () => readonly [number, number?];
let attempts: { token: string; atMs: number; status: number }[];
let warnings: string[];

beforeEach(async () => {
  server = await startKv2();
  nowMs = 0;
  token = () => 'first';
  answer = () => [200, TTL_MS / 1_000];
  attempts = [];
  warnings = [];
  server.misbehave = (request, response) => {
    const [status, ttl] = answer();
    attempts.push({ token: String(request.headers['x-vault-token']), atMs: nowMs, status });
    response.writeHead(status).end(JSON.stringify({ auth: { lease_duration: ttl } }));
  };
});
afterEach(() => server.close());

async function renewFor(durationMs: number): Promise<void> {
  const finished = Promise.withResolvers<void>();
  const clock: Clock = {
    nowMs: () => nowMs,
    random: () => 0,
    id: () => '',
    async sleep(ms) {
      if (nowMs + ms <= durationMs) nowMs += ms;
      else await new Promise(() => finished.resolve());
    },
  };
  const renewal = createTokenRenewal({ address: server.address, token: () => token(), redactor: { add() {} } }, clock);
  await renewal.start((message) => warnings.push(message));
  await finished.promise;
  await renewal.stop();
}

const listRenewalTimes = (): number[] => attempts.filter(({ status }) => status === 200).map(({ atMs }) => atMs);

it('renews at once and then after each third of the TTL', async () => {
  await renewFor(TTL_MS);
  expect(listRenewalTimes()).toEqual([0, 20_000, 40_000, 60_000]);
  expect(new Set(server.requests)).toEqual(new Set(['POST /v1/auth/token/renew-self']));
  expect(warnings).toEqual([]);
});

it('survives an outage that ends just before the token expires, and warns once', async () => {
  answer = () => (nowMs > 0 && nowMs < TTL_MS - 2_000 ? [503] : [200, 60]);
  await renewFor(TTL_MS);
  expect(listRenewalTimes()[1]).toBeLessThan(TTL_MS);
  expect(warnings).toHaveLength(1);
});

it.each([
  ['cannot be renewed', 400, 0],
  ['may not renew itself', 403, 1],
])('does not keep asking for a token that %s', async (_, status, warningCount) => {
  answer = () => [status];
  await renewFor(4 * TTL_MS);
  expect(attempts).toHaveLength(1);
  expect(warnings).toHaveLength(warningCount);
});

it('warns once when the token nears its maximum TTL', async () => {
  answer = () => [200, Math.min(60, 100 - nowMs / 1_000)];
  await renewFor(90_000);
  expect(warnings).toHaveLength(1);
});

it('renews a replaced token without waiting for the old schedule, even after the file was missing', async () => {
  answer = () => [200, 3_600];
  token = () => {
    if (nowMs === 5_000) throw new Error('the file is missing');
    return nowMs < 5_000 ? 'first' : 'second';
  };
  await renewFor(TTL_MS);
  expect(attempts).toMatchObject([
    { token: 'first', atMs: 0 },
    { token: 'second', atMs: 10_000 },
  ]);
});
