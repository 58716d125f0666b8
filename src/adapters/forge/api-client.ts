// Calls a forge's JSON API with a token, and follows its redirects and pages. The token never leaves the API's origin.
import { toSafeLine } from '../../core/escape-text.ts';
import { Fault } from '../../core/fault.ts';
import type { Clock } from '../../ports/clock.ts';
import { redactor } from '../process/redact.ts';
import { JsonValue } from './json-value.ts';
import { RateLimit } from './rate-limit.ts';
import { type HttpResponse, sendRequest, type TransportOptions } from './transport.ts';

export interface ApiOptions extends TransportOptions {
  readonly apiUrl: string;
  readonly clock: Pick<Clock, 'nowMs'>;
  /** Called for each request, so that a replaced token takes effect at once. */
  readToken(): Promise<string>;
}

/** What differs between the forges in every request. */
export interface ApiConventions {
  buildHeaders(token: string): Record<string, string>;
  /** Completes "the token needs …" in errors. */
  readonly requiredAccess: string;
}

export interface ApiRequest {
  /** Default: GET. */
  readonly method?: 'POST' | 'PATCH' | 'PUT' | 'DELETE';
  /** The path below the API's address, already encoded. */
  readonly path: string;
  readonly query?: Readonly<Record<string, string | number>>;
  readonly body?: unknown;
  /** The error statuses that the caller handles. */
  readonly accept?: readonly number[];
  readonly signal?: AbortSignal | undefined;
}

export interface ApiResponse {
  readonly status: number;
  readonly json: JsonValue;
  /** The query of the next page, or null on the last one. */
  readonly nextQuery: Readonly<Record<string, string>> | null;
}

/** The most that GitHub and GitLab allow. Gitea lowers it to its own maximum. */
export const PAGE_SIZE = 100;
const MAX_PAGES = 100;
const MAX_REDIRECTS = 3;
const MAX_DETAIL_LENGTH = 300;
const REDIRECT_STATUSES = new Set([301, 302, 307, 308]);

export class ApiClient {
  readonly #options: ApiOptions;
  readonly #conventions: ApiConventions;
  readonly #origin: string;
  readonly #rateLimit: RateLimit;
  readonly #cache = new ResponseCache();

  constructor(options: ApiOptions, conventions: ApiConventions) {
    this.#options = options;
    this.#conventions = conventions;
    this.#origin = new URL(options.apiUrl).origin;
    this.#rateLimit = new RateLimit(options.clock, this.#origin);
  }

  async send(request: ApiRequest): Promise<ApiResponse> {
    const url = new URL(this.#options.apiUrl + request.path);
    for (const [name, value] of Object.entries(request.query ?? {})) url.searchParams.set(name, String(value));
    const cached = request.method ? undefined : this.#cache.get(url.href);
    const received = await this.#followRedirects(request, url, cached?.headers.etag);
    const response = received.status === 304 && cached ? cached : received;
    const { status } = response;
    const json = JsonValue.parse(response.text);
    const isSuccess = status >= 200 && status < 300;
    if (!isSuccess && !request.accept?.includes(status)) throw this.createFault(request, { status, json });
    const nextQuery = readNextQuery(String(response.headers['link'] ?? ''), url);
    // A full last page of a list is not cached. It keeps its ETag when another page appears after it, so the cached
    // response would hide the new page.
    const isFullLastPage = nextQuery === null && Array.isArray(json.raw) && json.raw.length >= PAGE_SIZE;
    if (!request.method && isSuccess && !isFullLastPage) this.#cache.set(url.href, response);
    else this.#cache.delete(url.href);
    return { status, json, nextQuery };
  }

  /** Yields the items of a list, and requests each page only when it is needed. */
  async *list(request: ApiRequest): AsyncGenerator<JsonValue> {
    let query = request.query ?? {};
    for (let page = 0; page < MAX_PAGES; page += 1) {
      const { json, nextQuery } = await this.send({ ...request, query });
      yield* json.list();
      if (nextQuery === null) return;
      query = { ...request.query, ...nextQuery };
    }
    throw new Fault(
      'FORGE_REFUSED',
      `the forge at ${this.#origin} has more than ${MAX_PAGES} pages at ${request.path}`,
    );
  }

  createFault(request: ApiRequest, { status, json }: Pick<ApiResponse, 'status' | 'json'>): Fault {
    const failure = `the forge at ${this.#origin} responded to ${request.method ?? 'GET'} ${request.path} with ${status}${formatDetail(json)}`;
    const needs = `needs ${this.#conventions.requiredAccess}`;
    const options = { data: { status } };
    if (status === 401) return new Fault('FORGE_DENIED', `${failure}; the token is wrong, expired or revoked`, options);
    if (status === 403) return new Fault('FORGE_DENIED', `${failure}; the token ${needs}`, options);
    // Forges hide a private repository from a token that may not read it.
    if (status === 404)
      return new Fault(
        'FORGE_DENIED',
        `${failure}; check the forge's kind, its address and the repository's name, and the token, which ${needs}`,
        options,
      );
    const isTransient = status >= 500 || status === 408 || status === 409;
    return new Fault(isTransient ? 'FORGE_UNREACHABLE' : 'FORGE_REFUSED', failure, options);
  }

  async #followRedirects(request: ApiRequest, firstUrl: URL, etag: string | undefined): Promise<HttpResponse> {
    const { method = 'GET', body, signal } = request;
    const headers = {
      ...this.#conventions.buildHeaders(await this.#readToken()),
      ...(etag === undefined ? {} : { 'If-None-Match': etag }),
    };
    let url = firstUrl;
    for (let redirects = 0; redirects <= MAX_REDIRECTS; redirects += 1) {
      this.#rateLimit.assertAvailable();
      const response = await sendRequest({ method, url, headers, body, signal }, this.#options);
      this.#rateLimit.record(response);
      const { location } = response.headers;
      if (!REDIRECT_STATUSES.has(response.status) || location === undefined) return response;
      const target = URL.parse(location, url.href);
      if (target?.origin !== this.#origin)
        throw new Fault(
          'FORGE_REFUSED',
          `the forge at ${this.#origin} redirects to ${target?.origin ?? 'an invalid URL'}, to which the token is not sent; if the forge has moved, correct its address`,
        );
      url = target;
    }
    throw new Fault('FORGE_REFUSED', `the forge at ${this.#origin} redirects more than ${MAX_REDIRECTS} times`);
  }

  async #readToken(): Promise<string> {
    const token = await this.#options.readToken();
    redactor.add(token);
    if (!/^[\x21-\x7e]+$/.test(token))
      throw new Fault('FORGE_DENIED', "the forge's token must be one line of ASCII characters without spaces");
    return token;
  }
}

/**
 * Returns the query of the next page from a `Link` header. The link's host is ignored, because behind a reverse proxy
 * it is often one that this machine must not use.
 */
function readNextQuery(link: string, base: URL): Record<string, string> | null {
  const target = /<([^<>]*)>\s*;\s*rel="?next"?/.exec(link)?.[1];
  const url = target === undefined ? null : URL.parse(target, base.href);
  return url && Object.fromEntries(url.searchParams);
}

function formatDetail(json: JsonValue): string {
  const detail = ['message', 'error', 'error_description', 'errors']
    .map((key) => json.at(key).raw)
    .filter(Boolean)
    .map((value) => (typeof value === 'string' ? value : JSON.stringify(value)))
    .join(': ');
  // Redact first, because a truncated secret would no longer be recognised.
  return detail === '' ? '' : ` (${toSafeLine(redactor.redact(detail).slice(0, MAX_DETAIL_LENGTH))})`;
}

const MAX_CHARACTERS = 16 * 1024 * 1024;
const MAX_ENTRIES = 2_000;

/** Keeps responses for conditional requests. GitHub does not count an unchanged response against the rate limit. */
class ResponseCache {
  /** The least recently stored response comes first. */
  readonly #responses = new Map<string, HttpResponse>();
  #characters = 0;

  get(url: string): HttpResponse | undefined {
    return this.#responses.get(url);
  }

  set(url: string, response: HttpResponse): void {
    this.delete(url);
    if (response.headers.etag === undefined) return;
    this.#responses.set(url, response);
    this.#characters += response.text.length;
    for (const oldest of this.#responses.keys()) {
      if (this.#characters <= MAX_CHARACTERS && this.#responses.size <= MAX_ENTRIES) break;
      this.delete(oldest);
    }
  }

  delete(url: string): void {
    this.#characters -= this.#responses.get(url)?.text.length ?? 0;
    this.#responses.delete(url);
  }
}
