// What a route of the API declares, and what its handler receives.
import type { App } from '../../app/app.ts';
import type { Call } from '../../app/call.ts';
import type { AddressOptions } from '../../app/stacks/address.ts';
import type { AccessRole, Caller, EventStream } from '../context.ts';
import type { EventHub } from './event-hub.ts';
import type { MessageName, StreamReply } from './messages.ts';
import type { Parameters, ValuesOf } from './parameters.ts';
import type { ApiResults } from './results.ts';

export const API_PREFIX = '/api/v1';

export type Cost = 'plan' | 'inspect';

/** A result that is already serialised and redacted. */
export class JsonText {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

export interface RouteRequest<Query, Body> {
  /** The application's operations. They never fetch from git, but use the controller's last fetch. */
  readonly app: App;
  readonly caller: Caller;
  /** The ID of the stack that `{id}` in the path addresses, or '' if the path has none. */
  readonly stack: string;
  /** Like `stack`, but if the route has `selectsCopies`, a stack that runs on several nodes has an ID here for each. */
  readonly stacks: readonly string[];
  readonly params: Readonly<Record<string, string>>;
  readonly query: Query;
  readonly body: Body;
  readonly headers: Headers;
  /** Its signals abort at shutdown, but not when the client disconnects: the work may be shared, or must finish. */
  readonly call: Call;
  readonly events: EventHub;
  /** Set if the answer is a stream of progress. */
  readonly send?: EventStream['send'];
  /** Turns a stack's address into IDs. Throws NOT_FOUND if it is malformed, and USAGE if it is ambiguous. */
  readonly resolveAddress: (address: string, options?: AddressOptions) => Promise<readonly string[]>;
  /** Limits and shares `work` as a route's `cost` does, for a handler that is expensive only with some parameters. */
  readonly share: <Result>(cost: Cost, work: () => Promise<Result>) => Promise<Result>;
}

interface RouteDefinition<Id extends keyof ApiResults, Query extends Parameters, Body extends Parameters> {
  /** The OpenAPI operation ID, and the key of the result's type in `ApiResults`. */
  readonly id: Id;
  /** GET needs any token. POST needs `role` on the stacks of `{id}`, or on the whole fleet if the path has none. */
  readonly method: 'GET' | 'POST';
  /** The least role for a POST. By default, `operator`. */
  readonly role?: 'reconciler';
  /** Set for a POST that fetches anyway, and so also takes a stack that was pushed since the last fetch. */
  readonly takesNewStack?: true;
  /** Below `/api/v1`, with parameters in braces. The first route that matches is used. */
  readonly path: string;
  readonly summary: string;
  readonly query?: Query;
  readonly body?: Body;
  /** How `{id}` is resolved. With `unresolved`, the handler does that. */
  readonly address?: AddressOptions | 'unresolved';
  /**
   * Bounds a GET that does more than read the state, and shares it between callers with the same URL, so its result must
   * not depend on the caller. `plan` evaluates stacks, and `inspect` asks an engine, git or an archive store.
   */
  readonly cost?: Cost;
  /** Names a POST in the event that records it. */
  readonly action?: string | ((body: ValuesOf<Body>, params: Readonly<Record<string, string>>) => string);
  /**
   * Always answers with the events `note` and `result`, whose heartbeats keep a proxy from ending a long request. Every
   * POST does so if the client accepts events.
   */
  readonly reportsProgress?: boolean;
  /** The server-sent events, if the handler can return a stream. */
  readonly messages?: readonly MessageName[];
  handle(request: RouteRequest<ValuesOf<Query>, ValuesOf<Body>>): Promise<ApiResults[Id] | JsonText | StreamReply>;
}

export type Route = RouteDefinition<keyof ApiResults, Parameters, Parameters>;

type None = Record<never, never>;

export const defineRoute = <
  Id extends keyof ApiResults,
  Query extends Parameters = None,
  Body extends Parameters = None,
>(
  route: RouteDefinition<Id, Query, Body>,
): Route => route as unknown as Route;

export const getRole = ({ method, role }: Route): AccessRole => (method === 'GET' ? 'read-only' : (role ?? 'operator'));
