// Chooses the manager through which a node's Swarm is reached, and fails over to the others.
import { isEngineUnavailable } from '../../../core/engine-availability.ts';
import { Fault } from '../../../core/fault.ts';
import { LOCAL_NODE } from '../../../core/state/placement.ts';
import type { ClusterCheck } from '../../../ports/swarm.ts';
import { type ApiClient, toAbortFault } from '../api/client.ts';
import { getEngineAddress } from '../api/endpoint.ts';
import { toSwarmFault } from './swarm-errors.ts';

export interface ManagerLimits {
  /** The deadline for a read. A manager without a quorum holds each call for 20 seconds. */
  readonly readMs: number;
  /** How long the preferred manager may take before the others are asked too. */
  readonly patienceMs: number;
  /** After a failover, how long the other manager stays preferred before the node's own engine is tried again. */
  readonly substituteMs: number;
}

export interface Manager {
  readonly client: ApiClient;
  /** Whether it is the node's own engine. */
  readonly isOwn: boolean;
}

const DEFAULT_LIMITS: ManagerLimits = { readMs: 10_000, patienceMs: 1_000, substituteMs: 30_000 };

const isOutage = (error: unknown): error is Fault => error instanceof Fault && isEngineUnavailable(error.code);

export class Managers {
  readonly #own: ApiClient;
  readonly #all: readonly ApiClient[];
  readonly #node: string;
  readonly #cluster: ClusterCheck;
  readonly #limits: ManagerLimits;
  #substitute: { readonly client: ApiClient; readonly untilMs: number } | null = null;

  constructor(
    own: ApiClient,
    others: readonly ApiClient[],
    cluster: ClusterCheck,
    limits: Partial<ManagerLimits> = {},
  ) {
    this.#own = own;
    this.#all = [own, ...others];
    this.#node = own.host.node ?? LOCAL_NODE;
    this.#cluster = cluster;
    this.#limits = { ...DEFAULT_LIMITS, ...limits };
  }

  /** `work` must change nothing, because it is repeated if its manager is lost. Its signal carries the deadline. */
  async read<T>(
    signal: AbortSignal | undefined,
    work: (manager: Manager, signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    for (let attempts = Math.min(2, this.#all.length); ; attempts--) {
      const manager = await this.select(signal);
      try {
        return await this.#withDeadline(signal, (signal) => work(manager, signal));
      } catch (error) {
        if (attempts === 1 || !isOutage(error)) throw this.#limitToSwarm(error);
      }
    }
  }

  /** Sends a change exactly once. If the manager is lost meanwhile, only a new observation can tell the result. */
  async mutate<T>(signal: AbortSignal, work: (client: ApiClient) => Promise<T>): Promise<T> {
    const { client } = await this.select(signal);
    try {
      return await work(client);
    } catch (error) {
      throw signal.aborted ? error : this.#limitToSwarm(toSwarmFault(error, this.#node));
    }
  }

  /**
   * Returns a manager that has just confirmed that it belongs to the node's cluster. It can do so only while the
   * cluster has a quorum.
   */
  async select(signal: AbortSignal | undefined): Promise<Manager> {
    const substitute =
      this.#substitute && performance.now() < this.#substitute.untilMs ? this.#substitute.client : null;
    const preferred = substitute ?? this.#own;
    if (this.#all.length === 1) return this.#check(preferred, signal);
    const chosen = new AbortController();
    const checking = signal ? AbortSignal.any([signal, chosen.signal]) : chosen.signal;
    const first = this.#check(preferred, checking);
    const othersTurn = Promise.withResolvers<unknown>();
    first.catch(othersTurn.resolve);
    // The other managers are asked early only if the node's cluster is already recorded. Until then, a mistaken address
    // must not win by being faster than the node's own engine.
    const timer = this.#cluster.isKnown() ? setTimeout(othersTurn.resolve, this.#limits.patienceMs) : undefined;
    try {
      const manager = await Promise.any(
        this.#all.map((client) =>
          client === preferred ? first : othersTurn.promise.then(() => this.#check(client, checking)),
        ),
      );
      if (manager.client !== preferred)
        this.#substitute = { client: manager.client, untilMs: performance.now() + this.#limits.substituteMs };
      return manager;
    } catch (error) {
      throw signal?.aborted ? toAbortFault(signal) : this.#summarize((error as AggregateError).errors);
    } finally {
      clearTimeout(timer);
      chosen.abort();
    }
  }

  async #check(client: ApiClient, signal: AbortSignal | undefined): Promise<Manager> {
    const { ID: clusterId } = await this.#withDeadline(signal, (signal) =>
      client.json<{ readonly ID: string }>({ method: 'GET', path: '/swarm', signal }),
    );
    const isOwn = client === this.#own;
    this.#cluster.verify({ clusterId, address: getEngineAddress(client.host), isOwn });
    return { client, isOwn };
  }

  /**
   * Runs `work` with a shorter deadline than the API client's. A timeout of the client would mark the engine's
   * connection as doubtful, although only the cluster hangs.
   */
  async #withDeadline<T>(signal: AbortSignal | undefined, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const deadline = new AbortController();
    const timer = setTimeout(() => deadline.abort(new Fault('ENGINE_TIMEOUT', 'timed out')), this.#limits.readMs);
    try {
      return await work(signal ? AbortSignal.any([signal, deadline.signal]) : deadline.signal);
    } catch (error) {
      // This ends the calls that `work` still has in flight.
      deadline.abort();
      throw signal?.aborted ? error : toSwarmFault(error, this.#node);
    } finally {
      clearTimeout(timer);
    }
  }

  /**
   * Reports an unreachable manager as SWARM_UNAVAILABLE instead of ENGINE_UNREACHABLE if the node has several managers,
   * because the loss of one says nothing about the node's own engine.
   */
  #limitToSwarm(error: unknown): unknown {
    if (this.#all.length === 1 || !isOutage(error) || error.code !== 'ENGINE_UNREACHABLE') return error;
    return new Fault('SWARM_UNAVAILABLE', `lost a Swarm manager during a call: ${error.message}`, {
      data: { node: this.#node, problem: 'manager-lost' },
      cause: error,
    });
  }

  #summarize(errors: readonly unknown[]): unknown {
    const faults = errors.filter((error) => error instanceof Fault);
    if (faults.length < errors.length) return errors.find((error) => !(error instanceof Fault));
    const codes = faults.map(({ code }) => code);
    const code = codes.every((code) => code === 'SWARM_NOT_MANAGER')
      ? 'SWARM_NOT_MANAGER'
      : codes.includes('SWARM_CHANGED') && !codes.includes('SWARM_UNAVAILABLE')
        ? 'SWARM_CHANGED'
        : 'SWARM_UNAVAILABLE';
    const reasons = this.#all.map(({ host }, index) => {
      const [address, message = ''] = [getEngineAddress(host), faults[index]?.message];
      return message.includes(address) ? message : `at ${address}, ${message}`;
    });
    return new Fault(code, `no Swarm manager of node ${this.#node} can be used: ${reasons.join('; ')}`, {
      data: { node: this.#node, problem: 'no-manager', codes },
    });
  }
}
