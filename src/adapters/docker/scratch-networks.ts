// Gives the networks of a temporary stack a subnet when the engine's address pools, which by default hold only about
// thirty, are used up. The engine checks such a subnet against its own networks, but not against the host's routes.

import { type ComposeNetwork, parseEscapedProject } from '../../core/compose/project.ts';
import { DOCKER_WORDINGS } from '../../core/docker-wordings.ts';
import { Fault, ignoreFault } from '../../core/fault.ts';
import { toNetworkSpec } from '../../core/render/network-spec.ts';
import { isScratchNetwork, listSpareSubnets, parseRoutes } from '../../core/spare-subnets.ts';
import { lacksSubnets } from '../../core/status/circumstance.ts';
import type { NamedSpec } from '../../core/swarm/objects.ts';
import { hasWording } from '../../core/wording.ts';
import type { UpInput } from '../../ports/container-engine.ts';
import type { ApiClient } from './api/client.ts';
import { type ApiNetwork, composeLabel } from './api/objects.ts';
import type { HelperContainers } from './helper/helper-containers.ts';

/** Another process may take a subnet between the listing of the networks and the request. */
const MAX_TRIES = 8;
const CURE = 'remove unused networks, or enlarge `default-address-pools` in daemon.json and restart Docker';

export class ScratchNetworks {
  readonly #client: ApiClient;
  readonly #getHelpers: (() => HelperContainers) | undefined;

  constructor(client: ApiClient, getHelpers?: () => HelperContainers) {
    this.#client = client;
    this.#getHelpers = getHelpers;
  }

  /** Creates any network, and falls back on a spare subnet if it is a temporary one. */
  async create(spec: NamedSpec, signal: AbortSignal): Promise<void> {
    try {
      await this.#send(spec, signal);
    } catch (error) {
      if (!(error instanceof Fault && lacksSubnets(error) && isScratchNetwork(spec))) throw error;
      await this.#createWithSpareSubnet(spec, error, signal);
    }
  }

  /** Compose creates the networks before any container, and adopts a network that has its labels. */
  async guardUp({ project, model, signal }: UpInput, up: () => Promise<void>): Promise<void> {
    try {
      await up();
    } catch (error) {
      if (!(error instanceof Fault && lacksSubnets(error))) throw error;
      const { networks = {}, services } = parseEscapedProject(model.text);
      const existing = new Set((await this.#list(signal)).map(({ Name }) => Name));
      const missing = Object.entries(networks)
        .filter(([key]) => Object.values(services).some((service) => key in (service.networks ?? {})))
        .flatMap(([key, definition]) => (definition?.external ? [] : toComposeSpec(project, key, definition ?? {})))
        .filter(({ Name }) => !existing.has(Name));
      if (!missing.some(isScratchNetwork)) throw error;
      for (const spec of missing) await this.create(spec, signal);
      await up();
    }
  }

  async #createWithSpareSubnet(spec: NamedSpec, refusal: Fault, signal: AbortSignal): Promise<void> {
    const routes = await this.#readRoutes(signal).catch(ignoreFault);
    const used = (await this.#list(signal)).flatMap(({ IPAM }) => IPAM?.Config ?? []);
    const spare = routes ? listSpareSubnets(spec, [...routes, ...used.flatMap(({ Subnet }) => Subnet ?? [])]) : [];
    for (const subnet of spare.slice(0, MAX_TRIES))
      try {
        return await this.#send({ ...spec, IPAM: { Config: [{ Subnet: subnet }] } }, signal);
      } catch (error) {
        if (!(error instanceof Fault && hasWording(DOCKER_WORDINGS.subnetOverlaps, error.message))) throw error;
      }
    throw new Fault('ENGINE_REFUSED', `no subnet is free for a copy; ${CURE} (${refusal.message})`, {
      data: { reason: 'address-pool' },
      cause: refusal,
    });
  }

  /** A helper container reads the routes, because this process may run on another host or in a container. */
  async #readRoutes(signal: AbortSignal): Promise<readonly string[] | null> {
    const session = await this.#getHelpers?.().open([], { network: 'host', addresses: [] });
    if (!session) return null;
    const command = ['cat', '/proc/net/fib_trie'] as const;
    const { exitCode, stdout } = await session.run({ command, signal }).finally(() => session.close());
    return exitCode === 0 ? parseRoutes(stdout.toString()) : null;
  }

  #list(signal: AbortSignal): Promise<readonly ApiNetwork[]> {
    return this.#client.json<readonly ApiNetwork[]>({ method: 'GET', path: '/networks', signal });
  }

  async #send(spec: NamedSpec, signal: AbortSignal): Promise<void> {
    const body = { ...spec, CheckDuplicate: true };
    await this.#client.send({ method: 'POST', path: '/networks/create', body, signal });
  }
}

const toComposeSpec = (project: string, key: string, definition: ComposeNetwork): NamedSpec =>
  toNetworkSpec(definition.name ?? `${project}_${key}`, definition, {
    [composeLabel.project]: project,
    [composeLabel.network]: key,
  });
