// Keeps responses for conditional requests. GitHub does not count an unchanged response against the rate limit.
import type { HttpResponse } from './transport.ts';

const MAX_CHARACTERS = 16 * 1024 * 1024;
const MAX_ENTRIES = 2_000;

export class ResponseCache {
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
