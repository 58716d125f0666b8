// Tests the warning and the timeout for stalled payload transfers.
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import {
  STALL_TIMEOUT_MS,
  streamWithStallTimeout,
  withStallTimeout,
} from '../../../src/adapters/payload/stall-timeout.ts';

beforeEach(() => void vi.useFakeTimers({ now: Date.UTC(2026, 11, 1) }));
afterEach(() => void vi.useRealTimers());

it('warns once after a minute, and fails after 15 minutes', async () => {
  const warnings: string[] = [];
  const errors: unknown[] = [];
  const work = withStallTimeout(new Promise(() => {}), STALL_TIMEOUT_MS, 'reading the volume v', (message) => {
    warnings.push(message);
  }).catch((error: unknown) => void errors.push(error));
  await vi.advanceTimersByTimeAsync(59_999);
  expect(warnings).toEqual([]);
  await vi.advanceTimersByTimeAsync(1);
  expect(warnings).toEqual([expect.stringMatching(/^reading the volume v .* 60 s.*2026-12-01T00:15:00\.000Z/)]);
  await vi.advanceTimersByTimeAsync(839_999);
  expect([warnings.length, errors]).toEqual([1, []]);
  await vi.advanceTimersByTimeAsync(1);
  await work;
  expect(errors).toMatchObject([{ code: 'PAYLOAD_STALLED', message: expect.stringMatching(/volume v .* 900 s/) }]);
});

it('does not warn while the transfer makes progress', async () => {
  const warnings: string[] = [];
  async function* slow(): AsyncGenerator<number> {
    for (const count of [1, 2, 3]) {
      await new Promise((resolve) => setTimeout(resolve, 59_000));
      yield count;
    }
  }
  const all = (async () => {
    for await (const _ of streamWithStallTimeout(
      slow(),
      STALL_TIMEOUT_MS,
      'reading the volume v',
      (message) => void warnings.push(message),
    ));
  })();
  await vi.advanceTimersByTimeAsync(180_000);
  await all;
  await vi.advanceTimersByTimeAsync(STALL_TIMEOUT_MS);
  expect(warnings).toEqual([]);
});
