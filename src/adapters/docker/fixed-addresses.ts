// Keeps the fixed address of a stopped container (`ipv4_address`, `ipv6_address`) from its neighbours. The engine
// reserves nothing for a stopped container, and gives the lowest free address to the next one that starts. So while a
// neighbour starts, a helper container holds each fixed address that the neighbour could get.

import { isIP } from 'node:net';
import { Semaphore } from '../../core/async/concurrency.ts';
import { getResourceName, parseProject } from '../../core/compose/project.ts';
import { Fault, ignoreFault } from '../../core/fault.ts';
import { parseAddress } from '../../core/subnets.ts';
import type { UpInput } from '../../ports/container-engine.ts';
import type { ApiClient } from './api/client.ts';
import { type ApiContainer, type ApiInspect, composeLabel } from './api/objects.ts';
import type { HelperContainers, HelperSession } from './helper/helper-containers.ts';
import { FILES_HELPER, helperLabel, removeHelper } from './helper/temporary-container.ts';

/** A container's place on a network. The engine chooses the address of each family that `fixed` lacks. */
interface Attachment {
  readonly network: string;
  readonly fixed: readonly string[];
}

interface FixedAddress {
  readonly network: string;
  readonly address: string;
}

/** The containers that one call starts. */
interface Start {
  readonly own: readonly Attachment[];
  /** Their own fixed addresses, and those of their neighbours. */
  readonly fixed: readonly FixedAddress[];
  /** How many containers may start at about this time. */
  readonly count: number;
  readonly signal: AbortSignal;
}

interface NetworkDetail {
  readonly IPAM?: {
    readonly Config?: readonly { Subnet?: string; IPRange?: string; AuxiliaryAddresses?: object | null }[] | null;
  } | null;
  readonly Containers?: Readonly<Record<string, { Name: string; IPv4Address?: string; IPv6Address?: string }>> | null;
}

/** The networks on which no container can have a fixed address. */
const BUILT_IN_NETWORKS = new Set(['bridge', 'host', 'none']);

const listAttachments = ({ NetworkSettings }: Pick<ApiInspect, 'NetworkSettings'>): readonly Attachment[] =>
  Object.entries(NetworkSettings?.Networks ?? {})
    .filter(([network]) => !BUILT_IN_NETWORKS.has(network))
    .map(([network, endpoint]) => ({
      network,
      fixed: [endpoint?.IPAMConfig?.IPv4Address, endpoint?.IPAMConfig?.IPv6Address].flatMap((ip) => ip || []),
    }));

const listFixed = (attachments: readonly Attachment[]): readonly FixedAddress[] =>
  attachments.flatMap(({ network, fixed }) => fixed.map((address) => ({ network, address })));

function findHolder({ Containers }: NetworkDetail, address: string): { id: string; name: string } | undefined {
  const wanted = parseAddress(address);
  for (const [id, { Name, IPv4Address = '', IPv6Address = '' }] of Object.entries(Containers ?? {}))
    if (parseAddress(isIP(address) === 4 ? IPv4Address : IPv6Address) === wanted) return { id, name: Name };
  return undefined;
}

/**
 * Returns the addresses that the engine could hand out in the family of `address`, if `count` more containers start.
 * Most fixed addresses lie higher.
 */
function findReach({ IPAM, Containers }: NetworkDetail, address: string, count: number) {
  const config = IPAM?.Config?.find(({ Subnet = '' }) => Subnet.includes(':') === address.includes(':'));
  const first = parseAddress(config?.IPRange || config?.Subnet || '');
  // The gateway takes one more address.
  const taken = Object.keys(Containers ?? {}).length + Object.keys(config?.AuxiliaryAddresses ?? {}).length + 1;
  return first === null ? null : { first, last: first + BigInt(taken + count) };
}

export function isWithinReach(network: NetworkDetail, address: string, count: number): boolean {
  const [reach, wanted] = [findReach(network, address, count), parseAddress(address)];
  return reach !== null && wanted !== null && wanted >= reach.first && wanted <= reach.last;
}

/** Returns a free address of the same family as `like`, beyond the reach of the containers that start. */
function findSpareAddress(network: NetworkDetail, like: string, count: number, fixed: readonly FixedAddress[]): string {
  const [bits, length, radix, separator] =
    isIP(like) === 4 ? ([8n, 4, 10, '.'] as const) : ([16n, 8, 16, ':'] as const);
  for (let value = (findReach(network, like, count)?.last ?? 0n) + 1n; ; value++) {
    const parts = Array.from({ length }, (_, index) => (value >> (bits * BigInt(index))) % (1n << bits));
    const address = parts
      .map((part) => part.toString(radix))
      .reverse()
      .join(separator);
    if (!findHolder(network, address) && !fixed.some((other) => parseAddress(other.address) === value)) return address;
  }
}

export class FixedAddresses {
  readonly #client: ApiClient;
  readonly #getHelpers: (() => HelperContainers) | undefined;
  /** By network. A container must not start while a helper holds its address for the start of another one. */
  readonly #locks = new Map<string, Semaphore>();

  constructor(client: ApiClient, getHelpers: (() => HelperContainers) | undefined) {
    this.#client = client;
    this.#getHelpers = getHelpers;
  }

  /** Runs `start`, which starts or restarts one container. */
  async guardStart(id: string, signal: AbortSignal, start: () => Promise<void>): Promise<void> {
    const own = (await this.#list({ id: [id] }, signal)).flatMap(listAttachments);
    if (own.length === 0) return start();
    const network = own.map(({ network }) => network);
    const stopped = await this.#list({ network, status: ['created', 'exited', 'restarting'] }, signal);
    const fixed = listFixed([...own, ...stopped.flatMap(listAttachments)]);
    const starting = { own, fixed, count: stopped.length, signal };
    const atRisk = await this.#selectAtRisk(starting);
    const releases: (() => void)[] = [];
    try {
      for (const name of new Set(atRisk.map(({ network }) => network).sort())) {
        const lock = this.#locks.get(name) ?? new Semaphore(1);
        this.#locks.set(name, lock);
        releases.push(await lock.acquire(signal));
      }
      await this.#whileReserved(atRisk, starting, start);
    } catch (error) {
      throw await this.#nameHolder(error, (container) => container.Id === id, { id: [id] }, signal);
    } finally {
      for (const release of releases) release();
    }
  }

  /**
   * Runs Compose's `up`, and keeps the addresses of the services that it leaves out. The services of one call can still
   * take each other's addresses. It takes no lock, because Compose may wait long for hooks and health checks.
   */
  async guardUp(input: UpInput, up: () => Promise<void>): Promise<void> {
    const { model, services, signal } = input;
    // Any other call starts nothing, or may replace a network, which a helper would prevent.
    const mayReserve = input.noRecreate && !input.noStart && /"ipv[46]_address"/.test(model.text);
    try {
      if (!mayReserve) return await up();
      const project = parseProject(model.text);
      const listDeclared = (name: string): readonly Attachment[] =>
        Object.entries(project.services[name]?.networks ?? {}).map(([key, use]) => ({
          network: getResourceName(project, 'networks', key),
          fixed: [use?.ipv4_address, use?.ipv6_address].flatMap((ip) => ip || []),
        }));
      const countReplicas = (name: string): number =>
        Number(project.services[name]?.scale ?? project.services[name]?.deploy?.replicas ?? 1);
      const own = services.flatMap(listDeclared);
      const fixed = listFixed(Object.keys(project.services).flatMap(listDeclared));
      const count = services.reduce((sum, name) => sum + countReplicas(name), 0);
      const starting = { own, fixed, count, signal };
      await this.#whileReserved(await this.#selectAtRisk(starting), starting, up);
    } catch (error) {
      const isStarted = ({ Labels }: ApiContainer): boolean => services.includes(Labels?.[composeLabel.service] ?? '');
      throw await this.#nameHolder(error, isStarted, { label: [`${composeLabel.project}=${input.project}`] }, signal);
    }
  }

  #list(filters: object, signal: AbortSignal): Promise<readonly ApiContainer[]> {
    const query = { all: 1, filters: JSON.stringify(filters) };
    return this.#client.json({ method: 'GET', path: '/containers/json', query, signal });
  }

  /** A missing network has no addresses and no containers. */
  #inspectNetwork(name: string, signal: AbortSignal): Promise<NetworkDetail> {
    return this.#client.json({ method: 'GET', path: `/networks/${encodeURIComponent(name)}`, accept: [404], signal });
  }

  /** Selects the addresses on the networks of `own` that the engine could hand out. */
  async #selectAtRisk({ own, fixed, count, signal }: Start): Promise<readonly FixedAddress[]> {
    const atRisk: FixedAddress[] = [];
    for (const [name, addresses] of Map.groupBy(fixed, ({ network }) => network)) {
      if (!own.some(({ network }) => network === name)) continue;
      const network = await this.#inspectNetwork(name, signal);
      atRisk.push(...addresses.filter(({ address }) => isWithinReach(network, address, count)));
    }
    return atRisk;
  }

  /** An address that cannot be reserved, as on a node without a helper image, does not prevent the start. */
  async #whileReserved(
    atRisk: readonly FixedAddress[],
    { own, fixed, count, signal }: Start,
    start: () => Promise<void>,
  ): Promise<void> {
    const helpers: (HelperSession | null | undefined)[] = [];
    try {
      for (const { network, address } of atRisk) {
        const starting = own.filter((attachment) => attachment.network === network);
        const isOwn = listFixed(starting).some((other) => parseAddress(other.address) === parseAddress(address));
        const mayTake = starting.some((attachment) => attachment.fixed.every((other) => isIP(other) !== isIP(address)));
        if (isOwn || !mayTake) continue;
        const detail = await this.#inspectNetwork(network, signal);
        if (findHolder(detail, address)) continue;
        // A helper gets an address of the other family too, which must not be a fixed one either.
        const other = atRisk.find((other) => other.network === network && isIP(other.address) !== isIP(address));
        const addresses = other ? [address, findSpareAddress(detail, other.address, count, fixed)] : [address];
        helpers.push(await this.#getHelpers?.().open([], { network, addresses }).catch(ignoreFault));
      }
      await start();
    } finally {
      await Promise.all(helpers.map((helper) => helper?.close()));
    }
  }

  /**
   * Adds what the engine leaves out of "Address already in use": the address, and who has it. A helper that has it is
   * removed, so that the next attempt succeeds.
   */
  async #nameHolder(
    error: unknown,
    isStarted: (container: ApiContainer) => boolean,
    filters: object,
    signal: AbortSignal,
  ): Promise<unknown> {
    if (!(error instanceof Fault) || error.data['reason'] !== 'address-taken') return error;
    const stopped = await this.#list({ ...filters, status: ['created', 'exited', 'restarting'] }, signal);
    for (const container of stopped.filter(isStarted))
      for (const { network, address } of listFixed(listAttachments(container))) {
        const holder = findHolder(await this.#inspectNetwork(network, signal), address);
        if (!holder || holder.id === container.Id) continue;
        const [helper] = await this.#list({ id: [holder.id], label: [`${helperLabel}=${FILES_HELPER}`] }, signal);
        if (helper) {
          await removeHelper(this.#client, helper.Id, signal);
          continue;
        }
        const name = container.Names?.at(-1)?.slice(1) ?? container.Id;
        const cure = `give container ${holder.name} another address, or set the network's \`ip_range\` to a range without the fixed addresses`;
        return new Fault(
          error.code,
          `cannot start ${name}: container ${holder.name} has its address ${address} on network ${network}`,
          { data: { ...error.data, container: container.Id, holder: holder.id, network, address, cure }, cause: error },
        );
      }
    return error;
  }
}
