// The connection that all clients of one Docker engine share. It connects on first use, through an ssh tunnel if
// needed, finds out which engine answers, and fails fast while the node is down.

import type { Socket } from 'node:net';
import { sharePending } from '../../../core/async/concurrency.ts';
import { Fault, getErrorMessage } from '../../../core/fault.ts';
import { LOCAL_NODE } from '../../../core/state/placement.ts';
import type { EngineIdentity } from '../../../ports/node-connection.ts';
import { SshError } from '../ssh/ssh-errors.ts';
import { type ApiClient, openApiClient } from './client.ts';
import { createUnreachableFault, type EngineGate, type EngineHost } from './endpoint.ts';
import { waitForSilence } from './heartbeat.ts';
import { composeLabel } from './objects.ts';
import { requestInfo } from './request-info.ts';
import type { Route } from './route.ts';

export interface ConnectionLimits {
  /** The deadline for the first answer of a remote engine. */
  readonly remoteProbeMs: number;
  /**
   * How long the engine's identity is trusted before it is asked for again. An address can come to lead to another
   * engine while the old one still runs.
   */
  readonly identityMs: number;
  readonly heartbeatMs: number;
  readonly minRetryMs: number;
  readonly maxRetryMs: number;
  /** How long a call waits for a reconnection to a node that did not answer last time. */
  readonly patienceMs: number;
}

const DEFAULT_LIMITS: ConnectionLimits = {
  remoteProbeMs: 10_000,
  identityMs: 30_000,
  heartbeatMs: 5_000,
  minRetryMs: 250,
  maxRetryMs: 5_000,
  patienceMs: 1_000,
};
const CLIENT_LIMITS = { deadlineMs: 30_000, maxBytes: 256 * 1024 * 1024, maxSockets: 3 };
/** An attempt that takes this long to fail has run into a timeout. */
const SLOW_FAILURE_MS = 2_500;
/**
 * Lengthens the longest pause between attempts after a refused ssh login, because many refused logins in a row get the
 * controller banned from the host.
 */
const REFUSED_LOGIN_FACTOR = 12;

const STILL_CONNECTING = Symbol('still connecting');

interface Session {
  readonly client: ApiClient;
  readonly identity: EngineIdentity;
  /** The idle socket on which the engine identified itself. While it is open, that engine has not been replaced. */
  readonly socket: Socket | undefined;
  expiresAtMs: number;
  verification: Promise<void> | null;
}

interface Outage {
  readonly fault: unknown;
  readonly attempts: number;
  readonly retryAtMs: number;
  readonly isSlow: boolean;
}

type Labelled = { readonly Labels?: Readonly<Record<string, string>> | null };

export class EngineConnection implements EngineGate {
  /** The endpoint to give to API clients. Each of their calls then first awaits `pass` of this connection. */
  readonly host: EngineHost;
  readonly #route: Route;
  readonly #verify: (identity: EngineIdentity) => Promise<void>;
  readonly #limits: ConnectionLimits;
  readonly #lossListeners = new Set<() => void>();
  readonly #closed = new AbortController();
  #session: Session | null = null;
  readonly #joinAttempt = sharePending(() => this.#connect());
  #outage: Outage | null = null;
  #lastDownAtMs = Number.NEGATIVE_INFINITY;
  #heartbeat: Promise<void> | null = null;

  /** `verify` throws to refuse an engine. It is asked again on each call until it passes. */
  constructor(
    route: Route,
    verify: (identity: EngineIdentity) => Promise<void>,
    limits: Partial<ConnectionLimits> = {},
  ) {
    this.host = { ...route.host, gate: this };
    this.#route = route;
    this.#verify = verify;
    this.#limits = { ...DEFAULT_LIMITS, ...limits };
  }

  async pass(): Promise<EngineIdentity> {
    const session = await this.#getSession();
    session.verification ??= this.#verify(session.identity).catch((error: unknown) => {
      session.verification = null;
      throw error;
    });
    await session.verification;
    return session.identity;
  }

  invalidate(): void {
    if (this.#session) this.#session.expiresAtMs = 0;
  }

  onLoss(listener: () => void): () => void {
    this.#lossListeners.add(listener);
    return () => this.#lossListeners.delete(listener);
  }

  async identify(): Promise<EngineIdentity> {
    return (await this.#getSession()).identity;
  }

  wasDownWithin(ms: number): boolean {
    return this.#outage !== null || performance.now() - this.#lastDownAtMs < ms;
  }

  async listProjects(): Promise<ReadonlySet<string>> {
    const { client } = await this.#getSession();
    const list = <T>(path: string) => client.json<T>({ method: 'GET', path, query: { all: 1 }, unversioned: true });
    const [containers, networks, { Volumes }] = await Promise.all([
      list<readonly Labelled[]>('/containers/json'),
      list<readonly Labelled[]>('/networks'),
      list<{ readonly Volumes?: readonly Labelled[] | null }>('/volumes'),
    ]);
    return new Set(
      [...containers, ...networks, ...(Volumes ?? [])].flatMap(({ Labels }) => Labels?.[composeLabel.project] ?? []),
    );
  }

  close(): void {
    this.#closed.abort(new Fault('CANCELLED', 'cancelled'));
    this.#session?.client.close();
    this.#route.tunnel?.close();
  }

  async #getSession(): Promise<Session> {
    if (this.#route.problem) throw this.#route.problem;
    this.#closed.signal.throwIfAborted();
    const session = this.#session;
    if (session && session.socket?.destroyed === false && performance.now() < session.expiresAtMs) return session;
    const outage = this.#outage;
    if (outage && performance.now() < outage.retryAtMs) throw outage.fault;
    const attempt = this.#joinAttempt();
    // A Swarm manager without a quorum takes 20 seconds to identify itself. Its open socket shows that it is still the
    // same engine, so the old session is kept if the new answer is slow.
    if (
      !outage &&
      session?.identity.clusterId !== undefined &&
      session.socket?.destroyed === false &&
      session.expiresAtMs > 0
    )
      return await waitBriefly(attempt, this.#limits.patienceMs, STILL_CONNECTING).catch((error: unknown) => {
        if (error !== STILL_CONNECTING) throw error;
        session.expiresAtMs = performance.now() + this.#limits.identityMs;
        return session;
      });
    return outage?.isSlow ? await waitBriefly(attempt, this.#limits.patienceMs, outage.fault) : await attempt;
  }

  async #connect(): Promise<Session> {
    const startMs = performance.now();
    const client = openApiClient(this.#route.host, CLIENT_LIMITS);
    try {
      await this.#route.tunnel?.open();
      const session = await this.#probe(client);
      this.#session?.client.close();
      this.#session = session;
      if (this.#outage) this.#lastDownAtMs = performance.now();
      this.#outage = null;
      // A remote engine is pinged to notice a dead link. An ssh tunnel needs no pings, because ssh has keep-alives.
      if (this.#isRemote() && !this.#route.tunnel) this.#heartbeat ??= this.#watchLink();
      return session;
    } catch (error) {
      client.close();
      this.#closed.signal.throwIfAborted();
      const isSlow = performance.now() - startMs > SLOW_FAILURE_MS;
      const fault = await this.#explain(error);
      this.#recordOutage(fault, isSlow);
      throw fault;
    }
  }

  async #probe(client: ApiClient): Promise<Session> {
    const deadlineMs = this.#isRemote() ? this.#limits.remoteProbeMs : null;
    const { body, headers, socket } = await requestInfo(client, deadlineMs, this.#closed.signal);
    // Podman reports health and configuration differently, so containers would be recreated, or taken for healthy.
    if ('libpod-api-version' in headers)
      throw new Fault('ENGINE_UNSUPPORTED', `the engine at ${this.#route.address} is Podman, which is not supported`, {
        data: { node: this.host.node ?? LOCAL_NODE },
      });
    const info = parseInfo(body);
    const text = (key: string): string => (typeof info[key] === 'string' ? info[key].slice(0, 256) : '');
    const swarm = info['Swarm'] as { ControlAvailable?: boolean; Cluster?: { ID?: string } } | undefined;
    const identity = {
      id: text('ID'),
      hostname: text('Name'),
      version: text('ServerVersion'),
      architecture: text('Architecture'),
      ...(swarm?.ControlAvailable ? { clusterId: String(swarm.Cluster?.ID ?? '').slice(0, 256) } : {}),
    };
    return { client, identity, socket, expiresAtMs: performance.now() + this.#limits.identityMs, verification: null };
  }

  async #watchLink(): Promise<void> {
    try {
      await waitForSilence(this.#route.host, this.#limits.heartbeatMs, this.#closed.signal);
    } catch {
      // The connection was closed.
      return;
    }
    this.#heartbeat = null;
    this.invalidate();
    this.#recordOutage(createUnreachableFault(this.host, 'the host stopped answering'), true);
    for (const listener of this.#lossListeners) listener();
  }

  /**
   * Every node other than `local` counts as remote even with a unix socket, which is usually forwarded from elsewhere.
   */
  #isRemote(): boolean {
    return this.host.node !== LOCAL_NODE || !this.#route.address.startsWith('unix://');
  }

  async #explain(error: unknown): Promise<unknown> {
    const cause = (error instanceof Fault && (await this.#route.tunnel?.explainFailure())) || error;
    if (cause instanceof SshError) return createUnreachableFault(this.host, cause.message, { problem: cause.problem });
    if (!(cause instanceof Fault)) return createUnreachableFault(this.host, getErrorMessage(cause));
    if (cause.code !== 'ENGINE_TIMEOUT' || !this.#isRemote()) return cause;
    return createUnreachableFault(this.host, `no answer within ${this.#limits.remoteProbeMs / 1000} seconds`);
  }

  #recordOutage(fault: unknown, isSlow: boolean): void {
    const { minRetryMs, maxRetryMs } = this.#limits;
    const attempts = (this.#outage?.attempts ?? 0) + 1;
    const isLoginRefused = fault instanceof Fault && fault.data['problem'] === 'key-refused';
    const backoffMs = Math.min(
      minRetryMs * 2 ** (attempts - 1),
      maxRetryMs * (isLoginRefused ? REFUSED_LOGIN_FACTOR : 1),
    );
    // A socket that refuses at once costs nothing to try again, so a restarted engine is used without delay.
    const delayMs = isSlow || this.#route.tunnel ? backoffMs : 0;
    this.#outage = { fault, attempts, isSlow, retryAtMs: performance.now() + delayMs };
  }
}

function parseInfo(body: Buffer): Readonly<Record<string, unknown>> {
  try {
    return { ...JSON.parse(body.toString('utf8')) };
  } catch {
    throw new Error('the server is not a Docker engine');
  }
}

/** Throws `fault` if `work` takes longer than `ms`. The work goes on, so that a later call can use its result. */
function waitBriefly<T>(work: Promise<T>, ms: number, fault: unknown): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => reject(fault), ms);
    work.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}
