// Starts and stops the controller's HTTP server.
import { createServer, type IncomingMessage, type Server, type ServerOptions } from 'node:http';
import { getRequestListener } from '@hono/node-server';
import type { App } from '../app/app.ts';
import { formatListenAddress } from '../core/spec/listen-address.ts';
import type { Log } from '../core/status/log-entry.ts';
import { type Access, isCaller } from './access.ts';
import { ClientAddresses } from './client-address.ts';
import { Connections } from './connections.ts';
import type { ServerContext } from './context.ts';
import { createLanes, selectLane } from './lanes.ts';
import { LIMITS, type Limits } from './limits.ts';
import { listen } from './listen.ts';
import { createRouter, type RouterOptions } from './router.ts';
import { createSecretReader, type SecretPorts } from './secret-reader.ts';
import { DEFAULT_HEADERS } from './security-headers.ts';
import type { ServerSettings } from './settings.ts';
import { Failures } from './sign-in/failures.ts';
import { Sessions } from './sign-in/sessions.ts';
import { Streams } from './streams.ts';
import { createTlsServer } from './tls.ts';
import { Tokens } from './tokens.ts';
import { listWarnings } from './warnings.ts';

/** The time for the last responses to reach their clients when the server closes. */
const CLOSE_GRACE_MS = 1_000;

export interface StartOptions
  extends Pick<ServerContext, 'version' | 'log' | 'redact' | 'stop' | 'forceStop'>,
    RouterOptions {
  readonly app: App;
  readonly settings: ServerSettings;
  /** Registers a secret value for `redact`. */
  readonly hide: (value: string) => void;
  readonly readFile: SecretPorts['readFile'];
  readonly limits?: Partial<Limits>;
}

export interface RunningServer {
  /** For example `http://127.0.0.1:8470` or `unix:/run/windlass/api.sock`. */
  readonly url: string;
  /** Ends the streams, waits for the running actions, and closes all connections. */
  close(): Promise<void>;
}

/** Throws LISTEN_FAILED. Once the server listens, its failures are only logged. */
export async function startServer(options: StartOptions): Promise<RunningServer> {
  const { app, version, redact, hide, settings, forceStop } = options;
  const log: Log = (entry) => options.log({ ...entry, message: redact(entry.message) });
  const limits = { ...LIMITS, ...options.limits };
  const closing = new AbortController();
  const stop = AbortSignal.any([options.stop, closing.signal]);
  const ports = { log, hide, readFile: options.readFile };
  const tokens = new Tokens(settings.tokens, ports);
  const connections = new Connections(limits.connections);
  const addresses = new ClientAddresses(settings.trustedProxies ?? []);
  const sessions = new Sessions(app, tokens, settings, log);
  const failures = new Failures(limits.failureRate, addresses, log);
  const access: Access = { settings, limits, tokens, sessions, addresses, failures, connections };
  const isStillCaller = (incoming: IncomingMessage): Promise<boolean> =>
    tokens.refresh().then(() => isCaller(access, incoming));
  const streams = new Streams({ limits, isCaller: isStillCaller, connections, stop, log, redact });
  const lanes = createLanes(limits);
  const waitForWebhookTurn = (incoming: IncomingMessage): Promise<boolean> => lanes.webhooks.waitForTurn(incoming);
  const webhookSecret = settings.webhookSecret && createSecretReader(settings.webhookSecret, 'secret', ports);
  const readWebhookSecrets = (): readonly string[] => webhookSecret?.list() ?? [];
  const refreshSecrets = (): Promise<unknown> => Promise.all([tokens.refresh(), webhookSecret?.refresh()]);
  // Read the tokens and secrets once at the start, to log their problems and register their values for redaction.
  await refreshSecrets();
  const router = createRouter(
    { app, version, log, redact, stop, forceStop, readWebhookSecrets, waitForWebhookTurn, openStream: streams.open },
    access,
    options,
  );

  const httpOptions: ServerOptions = {
    maxHeaderSize: limits.headerBytes,
    headersTimeout: limits.headersMs,
    requestTimeout: limits.requestMs,
    connectionsCheckingInterval: limits.headersMs / 10,
  };
  const server: Server = settings.tls
    ? await createTlsServer(settings.tls, { ...httpOptions, handshakeTimeout: limits.headersMs }, ports)
    : createServer(httpOptions);
  /** The handlers that may change something, with their requests. */
  const actions = new Map<Promise<Response>, { readonly complete: boolean }>();
  const respond = getRequestListener(
    (request, env) => {
      const handler = Promise.resolve(router.fetch(request, env)).finally(() => actions.delete(handler));
      if (request.method === 'POST') actions.set(handler, env.incoming);
      return handler;
    },
    // The rest of the controller uses the standard Request and Response. HTTP/1.0 health checks send no host.
    { overrideGlobalObjects: false, hostname: 'localhost' },
  );
  server.on('connection', (socket) => connections.add(socket));
  server.on('request', (incoming, outgoing) => {
    for (const [name, value] of DEFAULT_HEADERS) outgoing.setHeader(name, value);
    // A quiet connection is fine while a handler works, but not while data waits for the client.
    outgoing.setTimeout(limits.stalledMs, () => {
      if (outgoing.writableLength > 0) incoming.socket.destroy();
    });
    const lane = selectLane(access, incoming);
    // To keep the connection, Node.js would read and discard the rest of a refused body, however large it is.
    if (lane !== 'callers' && mayHaveLargeBody(incoming, limits)) outgoing.shouldKeepAlive = false;
    // A flood of new connections must not close that of a caller who waits for a turn.
    if (lane === 'callers') void connections.protect({ incoming, outgoing });
    lanes[lane]
      .waitForTurn(incoming, mayPresentSecret(incoming) ? refreshSecrets() : undefined)
      .then((isConnected) => (isConnected ? respond(incoming, outgoing) : undefined))
      .catch(() => incoming.socket.destroy());
  });
  const address = await listen(server, settings.listen);
  server.on('error', (error) => log({ level: 'error', message: `the HTTP server failed: ${error.message}` }));

  const url = `${'path' in address ? '' : settings.tls ? 'https://' : 'http://'}${formatListenAddress(address)}`;
  log({ level: 'info', message: `listening on ${url}` });
  for (const message of listWarnings(settings, address, url)) log({ level: 'warning', message });

  return {
    url,
    async close() {
      closing.abort();
      const closed = new Promise((resolve) => server.close(resolve));
      // A running action, such as a backup, still gets its response. A stalled upload or read must not delay the exit.
      await Promise.allSettled([...actions].flatMap(([handler, { complete }]) => (complete ? handler : [])));
      const timer = setTimeout(() => connections.destroyAll(), CLOSE_GRACE_MS);
      await closed;
      clearTimeout(timer);
      // Wait for all remaining handlers, because the caller closes the state database next.
      await Promise.allSettled(actions.keys());
    },
  };
}

/**
 * Whether the request may carry a token or secret. Others, such as health checks, need not wait for the token files to
 * be read again.
 */
const mayPresentSecret = ({ method, headers }: IncomingMessage): boolean =>
  method === 'POST' || headers.authorization !== undefined || headers.cookie !== undefined;

const mayHaveLargeBody = ({ headers }: IncomingMessage, { bodyBytes }: Limits): boolean =>
  headers['transfer-encoding'] !== undefined || Number(headers['content-length']) > bodyBytes;
