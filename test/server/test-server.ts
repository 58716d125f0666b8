// Runs the HTTP server in this process on the simulator, on a free loopback port.

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { readSmallFile } from '../../src/adapters/files/small-file.ts';
import { App } from '../../src/app/app.ts';
import { readVersion } from '../../src/bootstrap/package-files.ts';
import type { LogEntry } from '../../src/core/status/log-entry.ts';
import { type StartOptions, startServer } from '../../src/server/server.ts';
import type { ServerSettings } from '../../src/server/settings.ts';
import type { SimEnvironment } from '../sim/sim-environment.ts';

export const OPERATOR_TOKEN = 'operator-token-0123456789';
export const READ_ONLY_TOKEN = 'read-only-token-0123456789';
export const WEBHOOK_SECRET = 'webhook-secret-0123456789';

const WHOLE_THREAD = { share: 1, burstMs: 1_000 };

export interface TestServerOptions
  extends Partial<
    Pick<StartOptions, 'app' | 'version' | 'limits' | 'mount' | 'dashboardDirectory' | 'identityProvider'>
  > {
  readonly settings?: Partial<ServerSettings>;
}

export interface TestServer {
  readonly url: string;
  readonly app: App;
  /** The log of the server and the controller. */
  readonly log: readonly LogEntry[];
  /** Sends the operator token, unless `token` is another one or null. Wrap it in `sim.run` if the handler sleeps. */
  fetch(path: string, init?: RequestInit & { readonly token?: string | null }): Promise<Response>;
  /** Starts a controller that does not poll, and waits until it is ready. */
  startController(): Promise<void>;
  /** Stops the controller and the server. */
  close(): Promise<void>;
}

/** The secrets are in the files `operator`, `read-only` and `webhook` of `sim.dir`. */
export async function startTestServer(sim: SimEnvironment, options: TestServerOptions = {}): Promise<TestServer> {
  // A command with `--server` refuses a controller of another version, and the simulator's is 0.0.0.
  Object.assign(sim.deps.settings, { version: options.version ?? readVersion() });
  const app = options.app ?? new App(sim.deps);
  const writeSecret = (name: string, value: string) => {
    writeFileSync(join(sim.dir, name), `${value}\n`);
    return { setting: name, file: join(sim.dir, name) };
  };
  const log: LogEntry[] = [];
  const stop = new AbortController();
  const forceStop = new AbortController().signal;
  const server = await startServer({
    readFile: readSmallFile,
    dashboardDirectory: join(sim.dir, 'dashboard'),
    ...options,
    // A test sends its requests one after the other, so a smaller share would only make it wait.
    limits: { callerTime: WHOLE_THREAD, anonymousTime: WHOLE_THREAD, ...options.limits },
    app,
    settings: {
      listen: { host: '127.0.0.1', port: 0 },
      tokens: [
        { name: 'operator', role: 'operator', source: writeSecret('operator', OPERATOR_TOKEN) },
        { name: 'read-only', role: 'read-only', source: writeSecret('read-only', READ_ONLY_TOKEN) },
      ],
      webhookSecret: writeSecret('webhook', WEBHOOK_SECRET),
      ...options.settings,
    },
    version: sim.deps.settings.version,
    redact: sim.deps.redact,
    hide: sim.deps.hide,
    log: (entry) => log.push(entry),
    stop: stop.signal,
    forceStop,
  });
  let controller: Promise<void> | undefined;
  return {
    url: server.url,
    app,
    log,
    fetch: (path, { token = OPERATOR_TOKEN, ...init } = {}) => {
      const headers = new Headers(init.headers);
      if (token !== null) headers.set('Authorization', `Bearer ${token}`);
      return fetch(`${server.url}${path}`, { ...init, headers });
    },
    async startController() {
      const ready = Promise.withResolvers<void>();
      const onItem = (entry: LogEntry): void => {
        log.push(entry);
        if (entry.message === 'ready') ready.resolve();
      };
      controller = app.system.runController(
        { pollMs: null, intervalMs: 3_600_000 },
        { signal: forceStop, stop: stop.signal, trigger: 'test', note: () => {}, onItem },
      );
      await sim.run(Promise.race([ready.promise, controller]));
    },
    async close() {
      stop.abort();
      if (controller) await sim.run(controller);
      await sim.run(server.close());
    },
  };
}
