// Tracks a forge's rate limit. GitHub may ban a client that keeps sending requests while it is limited.
import { Fault } from '../../core/fault.ts';
import type { Clock } from '../../ports/clock.ts';
import type { HttpResponse } from './transport.ts';

const MIN_WAIT_MS = 1_000;
/** GitHub asks for at least a minute, and longer after each repeat, when a response names no time. */
const DEFAULT_WAIT_MS = 60_000;
/**
 * The longest wait. No forge has a longer rate limit window, and the cap keeps a wrong header from blocking all
 * requests for longer.
 */
const MAX_WAIT_MS = 60 * 60_000;

export class RateLimit {
  readonly #clock: Pick<Clock, 'nowMs'>;
  readonly #origin: string;
  #untilMs = 0;
  #repeats = 0;

  constructor(clock: Pick<Clock, 'nowMs'>, origin: string) {
    this.#clock = clock;
    this.#origin = origin;
  }

  /** Throws FORGE_RATE_LIMITED while the limit lasts. */
  assertAvailable(): void {
    const retryAfterMs = this.#untilMs - this.#clock.nowMs();
    if (retryAfterMs <= 0) return;
    throw new Fault(
      'FORGE_RATE_LIMITED',
      `the forge at ${this.#origin} accepts no more requests until ${new Date(this.#untilMs).toISOString()}`,
      { data: { retryAfterMs } },
    );
  }

  /** Throws FORGE_RATE_LIMITED if the response is a refusal because of the limit. */
  record({ status, headers, text }: HttpResponse): void {
    const readHeader = (name: string): string => String(headers[name] ?? headers[`x-${name}`] ?? '');
    const nowMs = this.#clock.nowMs();
    // Absolute times are compared with the server's clock, because the local one may be wrong.
    const serverNowMs = Date.parse(headers.date ?? '') || nowMs;
    const retryAfter = readHeader('retry-after');
    const isExhausted = readHeader('ratelimit-remaining') === '0';
    const isRefused =
      status === 429 ||
      (status === 503 && retryAfter !== '') ||
      (status === 403 && (isExhausted || retryAfter !== '' || /rate limit/i.test(text)));
    if (!isRefused) this.#repeats = 0;
    if (!isRefused && !isExhausted) return;
    const statedMs = [
      /^\d+$/.test(retryAfter) ? Number(retryAfter) * 1_000 : Date.parse(retryAfter) - serverNowMs,
      isExhausted ? Number.parseInt(readHeader('ratelimit-reset'), 10) * 1_000 - serverNowMs : Number.NaN,
    ].find(Number.isFinite);
    const waitMs = statedMs ?? DEFAULT_WAIT_MS * 2 ** this.#repeats++;
    this.#untilMs = nowMs + Math.min(Math.max(waitMs, MIN_WAIT_MS), MAX_WAIT_MS);
    if (isRefused) this.assertAvailable();
  }
}
