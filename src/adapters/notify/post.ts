// Posts a message to an HTTP receiver and classifies the response.
import type { IncomingMessage } from 'node:http';
import { readAtMost } from '../../core/async/read-at-most.ts';
import { asMap, parseJson } from '../../core/json.ts';
import { parseRetryAfter } from '../../core/notify/retry-after.ts';
import type { SendResult } from '../../ports/receiver.ts';
import { openRequest } from '../http/outbound.ts';
import { type Attempt, SettingsError, TIMEOUT_MS } from './attempt.ts';

const MAX_RESPONSE_BYTES = 16 * 1024;
/**
 * The statuses below 500 after which a message is sent again. A rejected login is among them, because the operator can
 * correct the token while the message waits.
 */
const RETRIED_STATUSES = new Set([401, 403, 407, 408, 425, 429]);
/**
 * A 404 with this body is retried. Traefik sends it while the container behind it restarts, for example during a deploy
 * of ntfy.
 */
const PROXY_NOT_FOUND = '404 page not found';

export const JSON_CONTENT = { 'Content-Type': 'application/json' };

/**
 * Follows no redirect, because the new address would get the credentials. Throws if there is no response. `results` has
 * the statuses to which this kind of receiver gives a meaning of its own. Without a body, it sends a GET.
 */
export async function post(
  url: URL,
  headers: Readonly<Record<string, string>>,
  body: string | undefined,
  attempt: Attempt,
  results: Readonly<Record<number, SendResult | ((body: string) => SendResult)>> = {},
): Promise<SendResult> {
  const { env, signal } = attempt;
  const createError = (problem: string): Error => new SettingsError(`the server cannot be reached: ${problem}`);
  const trust = url.protocol === 'https:' ? await attempt.loadTrust() : {};
  const response = await openRequest(
    {
      method: body === undefined ? 'GET' : 'POST',
      url,
      headers: { 'User-Agent': 'windlass', ...headers },
      body,
      signal,
    },
    { env, trust, timeoutMs: TIMEOUT_MS, createError },
  );
  try {
    const result = results[response.statusCode ?? 0];
    if (typeof result === 'function') return result(await readBody(response));
    return result ?? (await classifyResponse(response, attempt));
  } finally {
    response.destroy();
  }
}

/** A body that is too long or breaks off counts as empty, which leaves the outcome to the status. */
const readBody = async (response: IncomingMessage): Promise<string> =>
  (await readAtMost(response, MAX_RESPONSE_BYTES).catch(() => null))?.toString().trim() ?? '';

async function classifyResponse(response: IncomingMessage, attempt: Attempt): Promise<SendResult> {
  const status = response.statusCode ?? 0;
  if (status >= 200 && status < 300) return { outcome: 'delivered' };
  if (status >= 300 && status < 400)
    return { outcome: 'refused', detail: `HTTP ${status}: redirects are not followed; configure the final URL` };
  const text = await readBody(response);
  const fields = asMap(parseJson(text));
  // Slack responds with one word. The other services explain the error in a JSON field.
  const reason = [fields['error'], fields['message'], /^[a-z_]{1,50}$/.exec(text)?.[0]].find(
    (value) => typeof value === 'string',
  );
  const detail = `HTTP ${status}${reason ? `: ${attempt.quote(reason)}` : ''}`;
  if (status < 500 && !RETRIED_STATUSES.has(status) && text !== PROXY_NOT_FOUND) return { outcome: 'refused', detail };
  const afterMs =
    parseRetryAfter(response.headers['retry-after'] ?? '', attempt.nowMs) ??
    parseRetryAfter(typeof fields['retry_after'] === 'number' ? String(fields['retry_after']) : '', attempt.nowMs);
  // A web application firewall also responds with 403, to a message whose text it blocks.
  return {
    outcome: 'retry',
    detail,
    ...(afterMs !== null && { afterMs }),
    ...(status === 403 && { mayBeRefusal: true }),
  };
}
