// Limits the rate of requests with a token bucket for each key.
import { HttpError } from './errors.ts';
import type { Rate } from './limits.ts';

const MAX_KEYS = 10_000;

export class RateLimiter {
  readonly #rate: Rate;
  /** The least recently used key comes first. */
  readonly #buckets = new Map<string, { readonly left: number; readonly atMs: number }>();

  constructor(rate: Rate) {
    this.#rate = rate;
  }

  /** Counts one request, or throws a 429. */
  take(key: string, nowMs?: number): void {
    const seconds = this.tryTake(key, nowMs);
    if (seconds > 0)
      throw new HttpError('RATE_LIMITED', 'too many requests', `try again in ${seconds} s`, {
        'Retry-After': String(seconds),
      });
  }

  /** Counts one request and returns 0, or returns the seconds until the rate allows one. */
  tryTake(key: string, nowMs: number = performance.now()): number {
    const { perSecond, burst } = this.#rate;
    const bucket = this.#buckets.get(key);
    const available = bucket ? Math.min(burst, bucket.left + ((nowMs - bucket.atMs) / 1_000) * perSecond) : burst;
    this.#buckets.delete(key);
    this.#buckets.set(key, { left: available < 1 ? available : available - 1, atMs: nowMs });
    if (this.#buckets.size > MAX_KEYS) this.#buckets.delete(this.#buckets.keys().next().value ?? key);
    return available >= 1 ? 0 : Math.ceil((1 - available) / perSecond);
  }
}
