// Calls /api/v1. URLs are relative, so that the dashboard also works below a path of a reverse proxy.
import { createParser, type EventSourceMessage } from 'eventsource-parser';
import { credentials, signOut } from './token.ts';

export type Params = Readonly<Record<string, string | number | boolean | undefined>>;

export class ApiError extends Error {
  /** The HTTP status, or 0 if no response arrived. */
  readonly status: number;
  readonly code: string;
  readonly help: string | undefined;

  constructor(status: number, code: string, message: string, help?: string) {
    super(message);
    this.status = status;
    this.code = code;
    this.help = help;
  }
}

interface RequestOptions {
  readonly params?: Params | undefined;
  readonly signal?: AbortSignal | undefined;
  /** A token to try instead of the current one. */
  readonly token?: string;
}

/** Returns the API path of a stack, or of something below it: `stackPath('web@edge', 'history')`. */
export const stackPath = (id: string, below?: string): string =>
  `stacks/${encodeURIComponent(id)}${below === undefined ? '' : `/${below}`}`;

export async function getJson<T>(path: string, options: RequestOptions = {}): Promise<T> {
  return await (await send(path, options, { headers: { accept: 'application/json' } })).json();
}

/** The connection broke after the controller had accepted an action, so the action may well have succeeded. */
export class OutcomeUnknown extends Error {}

/** Asks for the answer as events, whose heartbeats keep a proxy from ending a long action. */
export async function postJson<T>(path: string, body: object = {}): Promise<T> {
  const headers = { accept: 'application/json, text/event-stream', 'content-type': 'application/json' };
  const response = await send(path, {}, { method: 'POST', headers, body: JSON.stringify(body) });
  if (!response.headers.get('content-type')?.startsWith('text/event-stream')) return await response.json();
  const messages = new Map<string | undefined, string>();
  // What counts is whether the last message has arrived, however the stream ends.
  await readEvents(response, { onMessage: ({ event, data }) => void messages.set(event, data) }).catch(() => {});
  const [result, error] = [messages.get('result'), messages.get('error')];
  if (result !== undefined) return JSON.parse(result);
  throw error === undefined ? new OutcomeUnknown('the connection was lost') : parseStreamError(error);
}

export function parseStreamError(data: string): ApiError {
  const { code, message, help } = JSON.parse(data).error;
  return new ApiError(200, code, message, help);
}

interface StreamOptions extends RequestOptions {
  readonly onMessage: (message: EventSourceMessage) => void;
  /** Called whenever bytes arrive, heartbeats included, before the messages that they contain. */
  readonly onActivity?: () => void;
}

/** Reads server-sent events until the server ends the stream. `EventSource` cannot send the token in a header. */
export async function readStream(path: string, options: StreamOptions): Promise<void> {
  await readEvents(await send(path, options, { headers: { accept: 'text/event-stream' } }), options);
}

async function readEvents(response: Response, { onMessage, onActivity }: StreamOptions): Promise<void> {
  const parser = createParser({ onEvent: onMessage });
  const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader();
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    onActivity?.();
    parser.feed(chunk.value);
  }
}

async function send(
  path: string,
  { params = {}, signal, token = credentials.get().token ?? '' }: RequestOptions,
  init: RequestInit & { readonly headers: Record<string, string> },
): Promise<Response> {
  const url = new URL(`api/v1/${path}`, document.baseURI);
  for (const [name, value] of Object.entries(params))
    if (value !== undefined) url.searchParams.set(name, String(value));
  // `fetch` throws on a header value outside this range, which would look like a network failure.
  const response = /^[\x20-\x7e]+$/.test(token)
    ? await fetch(url, {
        ...init,
        headers: { ...init.headers, authorization: `Bearer ${token}` },
        cache: 'no-store',
        signal: signal ?? null,
      }).catch((error: unknown) => {
        if (signal?.aborted) throw error;
        throw new ApiError(0, 'UNREACHABLE', 'cannot reach the controller', 'check that `windlass run` is running');
      })
    : new Response(null, { status: 401 });
  if (response.ok) return response;
  if (response.status === 401 && token === credentials.get().token) signOut({ wasRejected: true });
  throw await readError(response);
}

/** A reverse proxy answers with its own error pages, which are not JSON. */
async function readError(response: Response): Promise<ApiError> {
  const { status } = response;
  const body: { error?: { code?: string; message?: string; help?: string } } | null = await response
    .json()
    .catch(() => null);
  const { code = `HTTP_${status}`, message = `the server answered with status ${status}`, help } = body?.error ?? {};
  return new ApiError(status, code, message, help);
}
