// Asks one service for its pages. Every request goes through a relay into one of the service's own containers, so no
// redirect can lead anywhere else.
import type { ServiceAnswer } from '../../core/ask/compare.ts';
import type { Answer } from '../../core/ask/evidence.ts';
import type { AskedService } from '../../core/ask/settings.ts';
import { ignoreCodes } from '../../core/fault.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { ContainerRelay } from '../../ports/port-relay.ts';
import type { OperationContext } from '../context.ts';
import { listRunningContainers } from '../runtime/running-containers.ts';
import { type AskMode, askPort, WEB_PORTS } from './ask-port.ts';
import type { Browser } from './visit.ts';

/** A media or FTP server may listen on hundreds of ports. The lowest ones are asked, and the usual web ports. */
const MAX_PORTS = 16;
const PAGE_TIMEOUT_MS = 30_000;

export interface AskedStack {
  readonly ctx: OperationContext;
  readonly desired: Pick<Desired, 'project' | 'swarm'>;
}

const selectAskedPorts = (ports: readonly number[]): readonly number[] =>
  ports.filter((port, index) => index < MAX_PORTS || WEB_PORTS.includes(port));

/** Like `listPorts` of a client, for a caller that sends no request, and so needs no relay. */
export async function listServicePorts(
  { ctx, desired }: AskedStack,
  { name, isOnHost }: AskedService,
  signal: AbortSignal,
): Promise<readonly number[] | null> {
  const [container] = await listRunningContainers(ctx, desired, name, signal);
  if (!container) return null;
  const { relay } = (await container.findContext(`runs service ${name}`)).deps;
  return relay.listPorts(container.id, isOnHost, signal).then(selectAskedPorts, ignoreCodes('NOT_FOUND'));
}

export class ServiceClient {
  /** Set once the service was seen without a running container, or its container has restarted. */
  hasStopped = false;
  readonly #stack: AskedStack;
  readonly #service: AskedService;
  readonly #signal: AbortSignal;
  #relay: ContainerRelay | null = null;

  constructor(stack: AskedStack, service: AskedService, signal: AbortSignal) {
    this.#stack = stack;
    this.#service = service;
    this.#signal = signal;
  }

  /** Sends no request. Returns null if the service has no running container. */
  async listPorts(includesLoopback = this.#service.isOnHost): Promise<readonly number[] | null> {
    const ports = await (await this.#connect())?.listPorts(includesLoopback);
    return ports ? selectAskedPorts(ports) : null;
  }

  /** Repeats the requests that got the `known` answers on a copy, and guesses nothing. A live stack is asked this way. */
  ask(known: readonly Answer[], timeoutMs = PAGE_TIMEOUT_MS): Promise<readonly ServiceAnswer[]> {
    return this.#askPorts('repeat', known, [], timeoutMs);
  }

  /** Asks a copy on the ports of the `known` answers, and on the `others`, which may speak any protocol. */
  askCopy(
    mode: Exclude<AskMode, 'repeat'>,
    known: readonly Answer[],
    others: readonly number[],
  ): Promise<readonly ServiceAnswer[]> {
    return this.#askPorts(mode, known, others, PAGE_TIMEOUT_MS);
  }

  async #askPorts(
    mode: AskMode,
    known: readonly Answer[],
    others: readonly number[],
    timeoutMs: number,
  ): Promise<readonly ServiceAnswer[]> {
    const ports = [...new Set([...known.map(({ port }) => port), ...others])];
    const relay = ports.length > 0 && (await this.#connect());
    if (!relay) return [];
    const browser: Browser = {
      service: this.#service,
      ports,
      send: (request) => relay.request({ ...request, timeoutMs }, this.#signal),
      redact: this.#stack.ctx.deps.redact,
    };
    return (await Promise.all(ports.map((port) => askPort(browser, port, known, mode)))).flat();
  }

  /** Never throws. */
  async close(): Promise<void> {
    const relay = this.#relay;
    this.#relay = null;
    await relay?.close();
  }

  async #connect(): Promise<ContainerRelay | null> {
    if (await this.#relay?.isUsable()) return this.#relay;
    this.hasStopped ||= this.#relay !== null;
    await this.close();
    const { ctx, desired } = this.#stack;
    const { name } = this.#service;
    const [container] = await listRunningContainers(ctx, desired, name, this.#signal);
    if (container) {
      const { relay } = (await container.findContext(`runs service ${name}`)).deps;
      this.#relay = await relay.open(container.id, this.#signal).catch(ignoreCodes('NOT_FOUND'));
    }
    this.hasStopped ||= this.#relay === null;
    return this.#relay;
  }
}

/** Runs `work` with a client, which is closed in every case. */
export async function withClient<Result>(
  stack: AskedStack,
  service: AskedService,
  signal: AbortSignal,
  work: (client: ServiceClient) => Promise<Result>,
): Promise<Result> {
  const client = new ServiceClient(stack, service, signal);
  try {
    return await work(client);
  } finally {
    await client.close();
  }
}
