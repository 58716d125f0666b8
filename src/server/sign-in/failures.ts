// Counts refused authentications, and logs failed sign-ins in the form that deploy/fail2ban/windlass.conf matches.
import type { Log } from '../../core/status/log-entry.ts';
import type { ClientAddresses } from '../client-address.ts';
import type { RequestContext } from '../context.ts';
import type { Rate } from '../limits.ts';
import { RateLimiter } from '../rate-limiter.ts';

const MAX_DETAIL_LENGTH = 500;

/** A client or a provider may have chosen parts of the text, and must not be able to add a line to the log. */
export const toLogDetail = (text: string): string => text.slice(0, MAX_DETAIL_LENGTH).replace(/[^ -~]/g, '?');

export class Failures {
  readonly #limiter: RateLimiter;
  readonly #addresses: ClientAddresses;
  readonly #log: Log;
  #hasWarnedOfProxy = false;

  constructor(rate: Rate, addresses: ClientAddresses, log: Log) {
    this.#limiter = new RateLimiter(rate);
    this.#addresses = addresses;
    this.#log = log;
  }

  /**
   * Throws a 429 beyond the rate, which also bounds the log. Only failures count, so that a flood cannot lock out valid
   * clients behind the same proxy. Give a `reason` if the client presented something wrong, and not merely nothing.
   */
  record({ env: { incoming } }: RequestContext, reason?: string): void {
    const address = this.#addresses.find(incoming);
    this.#limiter.take(address);
    if (reason === undefined) return;
    this.#log({ level: 'warning', reason: 'SignInFailed', message: `client ${address}: ${toLogDetail(reason)}` });
    const isPeer = address === (incoming.socket.remoteAddress ?? address).replace(/^::ffff:/, '');
    if (this.#hasWarnedOfProxy || !isPeer || !incoming.headers['x-forwarded-for'] || this.#addresses.isProxy(address))
      return;
    this.#hasWarnedOfProxy = true;
    this.#log({
      level: 'warning',
      message: `ignoring X-Forwarded-For from ${address}; if that is your reverse proxy, add it to api.trustedProxies`,
    });
  }
}
