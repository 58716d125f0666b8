// Identifies a caller by their token.

import { createHmac, hash, timingSafeEqual } from 'node:crypto';
import { hasRole } from '../core/sign-in/permission.ts';
import type { Caller } from './context.ts';
import { HttpError } from './errors.ts';
import { createSecretReader, type SecretPorts, type SecretReader } from './secret-reader.ts';
import type { TokenSettings } from './settings.ts';

export const NO_TOKEN_HELP =
  "set api.tokenFile in the controller's windlass.yaml, or WINDLASS_API_TOKEN in its environment, and restart it";

export const readBearerToken = (authorization: string | undefined): string | undefined =>
  /^Bearer +(\S+)$/i.exec(authorization ?? '')?.[1];

export const createProof = (cookie: string, token: string): string =>
  createHmac('sha256', cookie).update(token).digest('hex');

/** If several configured tokens have the same value, selects permissions that exceed those of none of them. */
function selectNarrowest(callers: readonly Caller[]): Caller | null {
  const isWithin = ({ role, stacks }: Caller, other: Caller): boolean =>
    hasRole(other, role) && (!other.stacks || (stacks?.every((pattern) => other.stacks?.includes(pattern)) ?? false));
  const [first] = callers;
  if (!first) return null;
  return (
    callers.find((caller) => callers.every((other) => isWithin(caller, other))) ?? {
      name: first.name,
      role: 'read-only',
    }
  );
}

export class Tokens {
  readonly #tokens: readonly { readonly caller: Caller; readonly secret: SecretReader }[];

  constructor(tokens: readonly TokenSettings[], ports: SecretPorts) {
    this.#tokens = tokens.map(({ source, ...caller }) => ({
      caller,
      secret: createSecretReader(source, 'token', ports),
    }));
  }

  /** Reads the tokens' files again. The other methods use what it has read. */
  async refresh(): Promise<void> {
    await Promise.all(this.#tokens.map(({ secret }) => secret.refresh()));
  }

  /** Takes the value of the Authorization header. */
  find(authorization: string | undefined): Caller | null {
    const presented = readBearerToken(authorization);
    return presented === undefined ? null : this.findByValue(presented);
  }

  findByValue(presented: string): Caller | null {
    return this.#match(presented, (value) => value);
  }

  /** Finds the token with which a session was started, as long as that value is still valid. */
  findByProof(cookie: string, proof: string): Caller | null {
    return this.#match(proof, (value) => createProof(cookie, value));
  }

  #match(presented: string, transform: (value: string) => string): Caller | null {
    // Comparing digests of all tokens hides their length and which of them matched.
    const digest = hash('sha256', presented, 'buffer');
    const matches = this.#tokens.flatMap(({ caller, secret }) =>
      secret
        .list()
        .flatMap((value) => (timingSafeEqual(digest, hash('sha256', transform(value), 'buffer')) ? caller : [])),
    );
    return selectNarrowest(matches);
  }

  /** Returns the 401 for a request that has no caller. */
  explainRefusal(authorization: string | undefined): HttpError {
    const refuse = (message: string, help: string): HttpError =>
      new HttpError('UNAUTHORIZED', message, help, { 'WWW-Authenticate': 'Bearer realm="windlass"' });
    if (this.#tokens.length === 0) return refuse('the controller has no API token', NO_TOKEN_HELP);
    if (this.#tokens.every(({ secret }) => secret.list().length === 0))
      return refuse('the controller has no usable API token', "the controller's log names the problem");
    return refuse(
      authorization === undefined ? 'a bearer token is required' : 'the token is not valid',
      "send one of the controller's tokens in the header `Authorization: Bearer TOKEN`",
    );
  }
}
