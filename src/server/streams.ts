// Sends server-sent events, within the limits on open streams and on unsent data.
import type { IncomingMessage } from 'node:http';
import { RESPONSE_ALREADY_SENT } from '@hono/node-server/utils/response';
import type { Connections } from './connections.ts';
import type { EventStream, ServerContext, StreamMessage } from './context.ts';
import { describeError, type ErrorReporting, refuseBusy } from './errors.ts';
import type { Limits } from './limits.ts';

const HEADERS = {
  'Content-Type': 'text/event-stream; charset=utf-8',
  'Cache-Control': 'no-store, no-transform',
  // nginx would otherwise hold events back until its buffer is full.
  'X-Accel-Buffering': 'no',
};

export interface StreamOptions extends ErrorReporting {
  readonly limits: Limits;
  /** Never rejects. */
  readonly isCaller: (incoming: IncomingMessage) => Promise<boolean>;
  readonly connections: Connections;
  readonly stop: AbortSignal;
}

export class Streams {
  readonly #options: StreamOptions;
  readonly #open = new Set<AbortController>();

  constructor(options: StreamOptions) {
    this.#options = options;
    options.stop.addEventListener('abort', () => {
      for (const stream of this.#open) stream.abort();
    });
  }

  readonly open: ServerContext['openStream'] = (request, produce) => {
    const { limits, isCaller, connections, stop } = this.#options;
    if (stop.aborted) throw refuseBusy('the controller is shutting down');
    if (this.#open.size >= limits.streams) throw refuseBusy(`the limit of ${limits.streams} open streams is reached`);
    const { incoming, outgoing } = request.env;
    if (incoming.method === 'HEAD') return new Response(null, { headers: HEADERS });

    const ended = new AbortController();
    const { signal } = ended;
    const write = (text: string): void => {
      if (signal.aborted) return;
      if (outgoing.writableLength <= limits.streamBufferBytes) return void outgoing.write(text);
      incoming.socket.destroy();
      ended.abort();
    };
    const heartbeat = setInterval(async () => {
      if (await isCaller(incoming)) write(': heartbeat\n\n');
      else ended.abort();
    }, limits.heartbeatMs);
    signal.addEventListener('abort', () => {
      clearInterval(heartbeat);
      outgoing.end();
    });
    this.#open.add(ended);
    void connections.protect(request.env).then(() => {
      this.#open.delete(ended);
      ended.abort();
    });
    outgoing.writeHead(200, HEADERS);
    // Some proxies pass on the headers only with the first bytes of the body.
    write(': connected\n\n');

    const stream: EventStream = {
      signal,
      send: (message) => write(formatMessage(message)),
    };
    void (async () => {
      try {
        await produce(stream);
      } catch (error) {
        if (!signal.aborted)
          stream.send({
            event: 'error',
            data: JSON.stringify(describeError(error, this.#options, request.req.url).body),
          });
      }
      ended.abort();
    })();
    return RESPONSE_ALREADY_SENT;
  };
}

function formatMessage({ event, id, data }: StreamMessage): string {
  const field = (name: string, value: string | undefined): string =>
    value === undefined ? '' : `${name}: ${value.replace(/[\r\n]/g, ' ')}\n`;
  return `${field('event', event)}${field('id', id)}data: ${data.replace(/\r\n?|\n/g, '\ndata: ')}\n\n`;
}
