// Gives ports of an opened backup an address on loopback, and follows their containers through restarts.

import type { Duplex } from 'node:stream';
import { asFault, Fault } from '../../../core/fault.ts';
import { OpenedSite } from '../../../core/opened-backup/opened-site.ts';
import type { ForwardedPort } from '../../../core/opened-backup/ports.ts';
import type { Desired } from '../../../core/state/desired.ts';
import type { ContainerRelay, LoopbackListener } from '../../../ports/port-relay.ts';
import type { OperationContext } from '../../context.ts';
import { listRunningContainers } from '../../runtime/running-containers.ts';

export interface OpenedPort {
  readonly service: string;
  /** The port in the container. */
  readonly port: number;
  /** Such as `127.0.0.1:8080`. */
  readonly address: string;
}

export class PortForwarder {
  readonly #ctx: OperationContext;
  readonly #note: (line: string) => void;
  readonly #closed = new AbortController();
  readonly #copy = Promise.withResolvers<Desired>();
  readonly #listeners: LoopbackListener[] = [];
  /** The relay into each service's container, by service name. */
  readonly #relays = new Map<string, Promise<ContainerRelay>>();
  #publicNames: ReadonlyMap<string, string | null> = new Map();

  constructor(ctx: OperationContext, note: (line: string) => void) {
    this.#ctx = ctx;
    this.#note = note;
  }

  /** Listens on loopback. Incoming connections wait until `start` is called. Throws PORT_TAKEN. */
  async listen({ service, port, localPort }: ForwardedPort): Promise<OpenedPort> {
    let lastProblem: string | null = null;
    let site: OpenedSite | undefined;
    const listener = await this.#ctx.deps.relay.listen(localPort, async (connection) => {
      await this.#copy.promise;
      site ??= new OpenedSite(service, this.#publicNames.get(service) ?? null, (line) =>
        this.#note(`warning: ${line}`),
      );
      const problem = await this.#forward(service, port, this.#ctx.deps.relay.guardBrowser(connection, site));
      // A browser retries many times, and once is enough to say why it fails.
      if (problem !== null && problem !== lastProblem && !this.#closed.signal.aborted)
        this.#note(`cannot reach ${service}:${port}: ${problem}`);
      lastProblem = problem;
    });
    this.#listeners.push(listener);
    return { service, port, address: listener.address };
  }

  /** `publicNames` has the name under which each service of the live stack is reached, where that is known. */
  start(copy: Desired, publicNames: ReadonlyMap<string, string | null>): void {
    this.#publicNames = publicNames;
    this.#copy.resolve(copy);
  }

  /** Returns why the service cannot be reached, or null if it can. */
  findObstacle(service: string): Promise<string | null> {
    return this.#findRelay(service).then(
      () => null,
      (error: unknown) => asFault(error, 'ENGINE_REFUSED').message,
    );
  }

  /** Never throws. */
  async close(): Promise<void> {
    this.#closed.abort(new Fault('CANCELLED', 'the backup was closed'));
    for (const listener of this.#listeners.splice(0)) listener.close();
    await Promise.allSettled([...this.#relays.values()].map(async (relay) => (await relay).close()));
    this.#relays.clear();
  }

  /** Returns what went wrong, or null. */
  async #forward(service: string, port: number, connection: Duplex): Promise<string | null> {
    try {
      const isAccepted = await (await this.#findRelay(service)).connect(port, connection);
      // Unread input would keep the connection from closing.
      connection.end().resume();
      return isAccepted ? null : 'nothing listens on that port';
    } catch (error) {
      connection.destroy();
      return asFault(error, 'ENGINE_REFUSED').message;
    }
  }

  async #findRelay(service: string): Promise<ContainerRelay> {
    const copy = await this.#copy.promise;
    const known = this.#relays.get(service);
    const relay = await known?.catch(() => null);
    if (relay && (await relay.isUsable())) return relay;
    this.#closed.signal.throwIfAborted();
    // Another connection may have replaced the relay meanwhile.
    const current = this.#relays.get(service);
    if (current && current !== known) return current;
    const replacement = this.#replaceRelay(copy, service, relay);
    this.#relays.set(service, replacement);
    return replacement;
  }

  async #replaceRelay(copy: Desired, service: string, stale?: ContainerRelay | null): Promise<ContainerRelay> {
    const { signal } = this.#closed;
    await stale?.close();
    const [container] = await listRunningContainers(this.#ctx, copy, service, signal);
    if (!container) throw new Fault('NOT_FOUND', `service ${service} has no running container`);
    return (await container.findContext(`runs service ${service}`)).deps.relay.open(container.id, signal);
  }
}
