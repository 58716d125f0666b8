// Counts refused authentications, and logs failed sign-ins in the form that deploy/fail2ban/windlass.conf matches.
import type { IncomingMessage } from 'node:http';
import type { Log } from '../../core/status/log-entry.ts';
import type { ClientAddresses } from '../client-address.ts';
import type { Rate } from '../limits.ts';
import { RateLimiter } from '../rate-limiter.ts';

const MAX_DETAIL_LENGTH = 500;

export const WRONG_TOKEN = 'the token is not valid';

/** A client or a provider may have chosen parts of the text, and must not be able to add a line to the log. */
export const toLogDetail = (text: string): string => text.slice(0, MAX_DETAIL_LENGTH).replace(/[^ -~]/g, '?');

export class Failures {
  readonly #refusals: RateLimiter;
  /**
   * Limits the log lines about failed sign-ins. It is separate from `#refusals`, or requests without credentials could
   * use up the rate and hide token guesses among them.
   */
  readonly #lines: RateLimiter;
  readonly #reported = new WeakSet<IncomingMessage>();
  readonly #addresses: ClientAddresses;
  readonly #log: Log;
  #hasWarnedOfProxy = false;

  constructor(rate: Rate, addresses: ClientAddresses, log: Log) {
    this.#refusals = new RateLimiter(rate);
    this.#lines = new RateLimiter(rate);
    this.#addresses = addresses;
    this.#log = log;
  }

  /**
   * Counts a refused request, and throws a 429 if its address has too many. Only refusals count, so that a flood cannot
   * lock out valid clients behind the same proxy.
   */
  count(incoming: IncomingMessage): void {
    this.#refusals.take(this.#addresses.find(incoming));
  }

  /** Logs that the client presented something wrong, at most once for each request. */
  report(incoming: IncomingMessage, reason: string): void {
    if (this.#reported.has(incoming)) return;
    this.#reported.add(incoming);
    const address = this.#addresses.find(incoming);
    if (this.#lines.tryTake(address) > 0) return;
    this.#log({ level: 'warning', reason: 'SignInFailed', message: `client ${address}: ${toLogDetail(reason)}` });
    if (this.#hasWarnedOfProxy || !this.#addresses.ignoresForwarding(incoming)) return;
    this.#hasWarnedOfProxy = true;
    this.#log({
      level: 'warning',
      message: `ignoring X-Forwarded-For from ${address}; if that is your reverse proxy, add it to api.trustedProxies`,
    });
  }
}
