// The error that ends a history, and the wait that raises it when a bound has passed.
import { setTimeout as sleep } from 'node:timers/promises';
import { SLOWDOWN } from '../system/slowdown.ts';

export type Guarantee = 'G1' | 'G2' | 'G3' | 'G4' | 'G5' | 'G6' | 'G7' | 'G8' | 'G9';

/** Many times what a step takes on a busy machine, and far below the ten minutes after which a deploy gives up. */
const BOUND_MS = 90_000;
const POLL_MS = 150;

export class Violation extends Error {
  readonly guarantee: Guarantee;

  constructor(guarantee: Guarantee, message: string) {
    super(`${guarantee}: ${message}`);
    this.guarantee = guarantee;
  }
}

/** Returns the first truthy result of `probe`. */
export async function waitFor<T>(
  guarantee: Guarantee,
  expectation: string,
  probe: () => Promise<T | false | null | undefined>,
  boundMs = BOUND_MS,
  pollMs = POLL_MS,
): Promise<T> {
  const deadline = performance.now() + boundMs * SLOWDOWN;
  while (performance.now() < deadline) {
    const result = await probe();
    if (result) return result;
    await sleep(pollMs);
  }
  throw new Violation(guarantee, `expected within ${(boundMs * SLOWDOWN) / 1000} s: ${expectation}`);
}
