// The connection from the CLI to the HTTP API of a controller.

export interface ApiRequest {
  readonly method: 'GET' | 'POST';
  /** The segments below /api/v1, unescaped. */
  readonly path: readonly string[];
  /** A list repeats its parameter, and undefined leaves it out. */
  readonly query?: Readonly<Record<string, string | number | boolean | readonly string[] | undefined>>;
  readonly body?: unknown;
}

export interface ApiMessage {
  readonly event: string;
  readonly data: unknown;
}

/** Throws API_UNREACHABLE, API_BAD_RESPONSE, or the reason of the signal. Redirects are never followed. */
export interface ApiConnection {
  /**
   * Yields the server-sent events of the response. A JSON response is one message: `result`, or `error` if its
   * status is not a success.
   */
  send(request: ApiRequest, signal: AbortSignal): AsyncIterable<ApiMessage>;
}
