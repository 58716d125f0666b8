// Asks one service for its pages. Every request goes through a relay into one of the service's own containers, so no
// redirect can lead anywhere else.
import type { ServiceAnswer } from '../../core/ask/compare.ts';
import type { Answer } from '../../core/ask/evidence.ts';
import { findRedirect, isInstaller, toKeptPath } from '../../core/ask/pages.ts';
import type { AskedService } from '../../core/ask/settings.ts';
import { ignoreCodes } from '../../core/fault.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { ContainerRelay, PageResponse } from '../../ports/port-relay.ts';
import type { OperationContext } from '../context.ts';
import { listRunningContainers } from '../runtime/running-containers.ts';

const MAX_REDIRECTS = 5;
/** A media or FTP server may listen on hundreds of ports. The lowest ones are asked, and the usual web ports. */
const MAX_PORTS = 16;
const PAGE_TIMEOUT_MS = 30_000;
/** Silence on these ports is more likely an application that listens before it has loaded, than another protocol. */
const WEB_PORTS = [80, 443, 3000, 5000, 8000, 8080, 8443];

export type KnownPort = Pick<Answer, 'port' | 'isTls'>;

export interface AskedStack {
  readonly ctx: OperationContext;
  readonly desired: Pick<Desired, 'project' | 'swarm'>;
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
  async listPorts(): Promise<readonly number[] | null> {
    const ports = await (await this.#connect())?.listPorts();
    return ports?.filter((port, index) => index < MAX_PORTS || WEB_PORTS.includes(port)) ?? null;
  }

  /** Asks the ports that are known to speak HTTP, and tries the `unknown` ones, which only a copy may get. */
  async ask(
    known: readonly KnownPort[],
    unknown: readonly number[] = [],
    timeoutMs = PAGE_TIMEOUT_MS,
  ): Promise<readonly ServiceAnswer[]> {
    const relay = known.length + unknown.length > 0 && (await this.#connect());
    if (!relay) return [];
    const ports = [...new Set([...known.map(({ port }) => port), ...unknown])];
    const askPort = async (port: number): Promise<readonly ServiceAnswer[]> => {
      const answers: ServiceAnswer[] = [];
      let protocol = known.find((one) => one.port === port);
      for (const path of this.#service.paths) {
        const url = new URL(this.#service.host ? `https://${this.#service.host}` : 'http://localhost');
        url.pathname = path;
        const send = (url: URL, isTls: boolean, isHttp: boolean): Promise<PageResponse> =>
          relay.request({ port, url, isTls, isHttp, timeoutMs }, this.#signal);
        // A stack that sets a wait says that the service is slow.
        const isHttp = protocol !== undefined || this.#service.waitMs !== null || WEB_PORTS.includes(port);
        let isTls = protocol?.isTls ?? false;
        let response = await send(url, isTls, isHttp);
        // Many TLS servers answer a plain request with 400, and the others close the connection.
        if (unknown.includes(port) && (response === 'other' || (response !== 'silent' && response.status === 400))) {
          const second = await send(url, !isTls, false);
          if (typeof second !== 'string' && (response === 'other' || !isTls)) [response, isTls] = [second, !isTls];
        }
        if (typeof response === 'string' && !protocol) break;
        protocol = { port, ...(isTls && { isTls }) };
        const end = await this.#follow(url, response, (next) => send(next, isTls, true));
        if (end) answers.push({ service: this.#service.name, path, answer: { ...protocol, ...end } });
      }
      return answers;
    };
    return (await Promise.all(ports.map(askPort))).flat();
  }

  /** Never throws. */
  async close(): Promise<void> {
    const relay = this.#relay;
    this.#relay = null;
    await relay?.close();
  }

  async #follow(
    start: URL,
    first: PageResponse,
    send: (url: URL) => Promise<PageResponse>,
  ): Promise<Omit<Answer, keyof KnownPort> | null> {
    const visited = [start.href];
    let [url, response] = [start, first];
    while (typeof response !== 'string') {
      const { status, location, html } = response;
      const next = findRedirect(url, status, location, this.#service.host !== null);
      const isLoop = next !== null && visited.includes(next.href);
      if (!next || isLoop || visited.length > MAX_REDIRECTS) {
        const path = toKeptPath(url, this.#stack.ctx.deps.redact);
        return {
          status,
          path,
          ...(isLoop && { isLoop }),
          ...(status < 400 && isInstaller(path, html) && { isInstaller: true }),
        };
      }
      visited.push(next.href);
      [url, response] = [next, await send(next)];
    }
    return null;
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
