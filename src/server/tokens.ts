// Identifies the caller of a request by its bearer token.
import { hash, timingSafeEqual } from 'node:crypto';
import type { Caller } from './context.ts';
import { HttpError } from './errors.ts';
import { createSecretReader, type SecretReporting } from './secret-reader.ts';
import type { TokenSettings } from './settings.ts';

export const NO_TOKEN_HELP =
  "set api.tokenFile in the controller's windlass.yaml, or WINDLASS_API_TOKEN in its environment, and restart it";

export class Tokens {
  readonly #tokens: readonly { readonly caller: Caller; readonly read: () => readonly string[] }[];

  constructor(tokens: readonly TokenSettings[], reporting: SecretReporting) {
    this.#tokens = tokens.map(({ name, role, source }) => ({
      caller: { name, role },
      read: createSecretReader(source, 'token', reporting),
    }));
  }

  /** Takes the value of the Authorization header. A value that several tokens share gets the lesser role. */
  find(authorization: string | undefined): Caller | null {
    const presented = /^Bearer +(\S+)$/i.exec(authorization ?? '')?.[1];
    if (presented === undefined) return null;
    // Comparing digests of all tokens hides their length and which of them matched.
    const digest = hash('sha256', presented, 'buffer');
    const matches = this.#tokens.flatMap(({ caller, read }) =>
      read().flatMap((value) => (timingSafeEqual(digest, hash('sha256', value, 'buffer')) ? caller : [])),
    );
    return matches.find(({ role }) => role === 'read-only') ?? matches[0] ?? null;
  }

  /** Like `find`, but throws a 401. */
  authenticate(authorization: string | undefined): Caller {
    const caller = this.find(authorization);
    if (caller) return caller;
    const refuse = (message: string, help: string): HttpError =>
      new HttpError('UNAUTHORIZED', message, help, { 'WWW-Authenticate': 'Bearer realm="windlass"' });
    if (this.#tokens.length === 0) throw refuse('the controller has no API token', NO_TOKEN_HELP);
    if (this.#tokens.every(({ read }) => read().length === 0))
      throw refuse('the controller has no usable API token', "the controller's log names the problem");
    throw refuse(
      authorization === undefined ? 'a bearer token is required' : 'the token is not valid',
      "send one of the controller's tokens in the header `Authorization: Bearer TOKEN`",
    );
  }
}
