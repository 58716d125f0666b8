// Calls /api/v1. URLs are relative, so that the dashboard also works below a path of a reverse proxy.
import { createParser, type EventSourceMessage } from 'eventsource-parser';
import { findCure } from '../../../src/core/fault.ts';
import { formatStackAddress } from '../../../src/core/state/stack-address.ts';
import { isPseudoStack } from '../../../src/core/state/stack-id.ts';
import type { ErrorBody } from '../../../src/server/errors.ts';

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
}

/** Adds the node to a stack's ID, because a bare name is ambiguous if another node has a stack of the same name. */
export const toAddress = (id: string): string => (isPseudoStack(id) ? id : formatStackAddress(id));

/** Returns the API path of a stack, or of something below it: `stackPath('web@edge', 'history')`. */
export const stackPath = (id: string, below?: string): string =>
  `stacks/${encodeURIComponent(toAddress(id)).replace('%40', '@')}${below === undefined ? '' : `/${below}`}`;

/** The controller ends its slowest reads after two minutes, so a longer wait means that the connection is dead. */
const READ_LIMIT_MS = 130_000;
/** Four missed heartbeats. A frozen controller, or a connection that a proxy has dropped, reports no error. */
const SILENCE_LIMIT_MS = 8_000;

/** The controller has accepted a connection, and then sent nothing. */
export class NoResponse extends ApiError {
  constructor() {
    super(0, 'UNREACHABLE', 'the controller does not respond');
  }
}

/** Aborts the signal of `work` once `limitMs` have passed without a call of `reset`. */
async function limitSilence<T>(
  limitMs: number,
  stop: AbortSignal | undefined,
  work: (signal: AbortSignal, reset: () => void) => Promise<T>,
): Promise<T> {
  const silent = new AbortController();
  let timer: ReturnType<typeof setTimeout> | undefined;
  const reset = (): void => {
    clearTimeout(timer);
    timer = setTimeout(() => silent.abort(), limitMs);
  };
  reset();
  try {
    return await work(AbortSignal.any(stop ? [stop, silent.signal] : [silent.signal]), reset);
  } catch (error) {
    throw silent.signal.aborted ? new NoResponse() : error;
  } finally {
    clearTimeout(timer);
  }
}

export function getJson<T>(path: string, { params, signal: stop }: RequestOptions = {}): Promise<T> {
  const init = { headers: { accept: 'application/json' } };
  return limitSilence(READ_LIMIT_MS, stop, async (signal) => (await send(path, { params, signal }, init)).json());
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
  const { error }: ErrorBody = JSON.parse(data);
  return new ApiError(200, error.code, error.message, findCure(error));
}

interface StreamOptions extends RequestOptions {
  readonly onMessage: (message: EventSourceMessage) => void;
  /** Called whenever bytes arrive, heartbeats included, before the messages that they contain. */
  readonly onActivity?: () => void;
}

/** Reads server-sent events until the server ends the stream. `EventSource` would hide heartbeats and errors. */
export function readStream(
  path: string,
  { params, signal: stop, onMessage, onActivity }: StreamOptions,
): Promise<void> {
  return limitSilence(SILENCE_LIMIT_MS, stop, async (signal, reset) => {
    await readEvents(await send(path, { params, signal }, { headers: { accept: 'text/event-stream' } }), {
      onMessage,
      onActivity() {
        reset();
        onActivity?.();
      },
    });
  });
}

async function readEvents(response: Response, { onMessage, onActivity }: StreamOptions): Promise<void> {
  const parser = createParser({ onEvent: onMessage });
  const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader();
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    onActivity?.();
    parser.feed(chunk.value);
  }
}

function send(path: string, { params = {}, signal }: RequestOptions, init: RequestInit): Promise<Response> {
  const query = new URLSearchParams();
  for (const [name, value] of Object.entries(params)) if (value !== undefined) query.set(name, String(value));
  return request(`api/v1/${path}${query.size > 0 ? `?${query}` : ''}`, { ...init, signal: signal ?? null });
}

const unauthorized = new EventTarget();
export const onUnauthorized = (listener: () => void): void => unauthorized.addEventListener('response', listener);

/** Takes a path below the page's own. Throws an ApiError unless the status is 2xx. */
export async function request(path: string, init: RequestInit = {}): Promise<Response> {
  // The document's own URL may contain the password for a proxy, which `fetch` refuses.
  const url = new URL(path, location.origin + location.pathname);
  const response = await fetch(url, { ...init, cache: 'no-store' }).catch((error: unknown) => {
    if (init.signal?.aborted) throw error;
    throw new ApiError(0, 'UNREACHABLE', 'cannot reach the controller', 'check that `windlass run` is running');
  });
  if (response.ok) return response;
  if (response.status === 401) unauthorized.dispatchEvent(new Event('response'));
  throw await readError(response);
}

/** A reverse proxy answers with its own error pages, which are not JSON. */
async function readError(response: Response): Promise<ApiError> {
  const { status } = response;
  const body: { error?: Partial<ErrorBody['error']> } | null = await response.json().catch(() => null);
  const {
    code = `HTTP_${status}`,
    message = `the server answered with status ${status}`,
    help,
    data,
  } = body?.error ?? {};
  return new ApiError(status, code, message, help && findCure({ help, data }));
}
