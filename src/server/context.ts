// What the server's handlers receive.
import type { IncomingMessage } from 'node:http';
import type { HttpBindings } from '@hono/node-server';
import type { Context, Hono } from 'hono';
import type { App } from '../app/app.ts';
import type { AccessRole, Permission } from '../core/sign-in/permission.ts';
import type { Log } from '../core/status/log-entry.ts';

export type { AccessRole };

/** Who made a request. */
export interface Caller extends Permission {
  /** A token's name, or the address of a person who signed in. Record it with each action. */
  readonly name: string;
  /** Absent for a token, also if a browser has signed in with it. */
  readonly isPerson?: true;
}

export interface ServerEnv {
  Bindings: HttpBindings;
  /** `caller` is set below /api/ and for /metrics. */
  Variables: { caller: Caller };
}

export type Router = Hono<ServerEnv>;
export type RequestContext = Context<ServerEnv>;

export interface StreamMessage {
  readonly event?: string;
  readonly id?: string;
  /** Usually JSON. The sender must have redacted it. */
  readonly data: string;
}

export interface EventStream {
  /** Aborts when the client leaves, reads too slowly or loses its role, and when the server stops. */
  readonly signal: AbortSignal;
  /** Never waits or throws. A client that falls too far behind is disconnected. */
  send(message: StreamMessage): void;
}

export interface ServerContext {
  readonly app: App;
  readonly version: string;
  /** Writes to the controller's log, redacted. */
  readonly log: Log;
  readonly redact: (text: string) => string;
  /** Aborts when the controller begins to shut down. Pass it as the `stop` of a `Call`. */
  readonly stop: AbortSignal;
  /** Aborts on a forced shutdown. Pass it as the `signal` of a `Call` that makes changes. */
  readonly forceStop: AbortSignal;
  /** Returns the current webhook secrets: none if it is unset or unreadable, and several during a rotation. */
  readonly readWebhookSecrets: () => readonly string[];
  /** Paces the work on a webhook's body. Resolves to false if the client has left. */
  readonly waitForWebhookTurn: (incoming: IncomingMessage) => Promise<boolean>;
  /**
   * Responds with server-sent events until `produce` ends, and adds heartbeats. An error of `produce` is sent as the
   * event `error`. Throws a 503 if too many streams are open.
   */
  readonly openStream: (request: RequestContext, produce: (stream: EventStream) => Promise<void>) => Response;
}
