// Decides which services of a stack are asked for a page, and how.

import type { ComposeProject, ComposeService } from '../compose/project.ts';
import { listDatabases } from '../databases/declared.ts';
import { parseDuration } from '../spec/duration.ts';
import type { LoadedStack } from '../spec/loaded.ts';
import type { Desired, DesiredService } from '../state/desired.ts';
import { readSetting } from '../state/service-fields.ts';
import { type Candidates, isHostName, NO_CANDIDATES } from './candidates.ts';

export interface AskedService {
  readonly name: string;
  readonly paths: readonly string[];
  /** The application's public name, or null if it is unknown. */
  readonly host: string | null;
  /** Whether the stack sets `host`, so that no other name is tried. */
  readonly isHostSet: boolean;
  /** Whether the stack sets `paths`, so that no other path is tried. */
  readonly arePathsSet: boolean;
  /** Only a copy's services have candidates. */
  readonly candidates: Candidates;
  /** The candidates of the version before an update. */
  readonly formerCandidates?: Candidates | undefined;
  /** Whether users reach only other services of the stack, which may then serve this one's scripts and styles. */
  readonly isBackend: boolean;
  /** The ports that the live stack publishes, or to which a proxy sends its requests. Only a copy's services have them. */
  readonly routedPorts: readonly number[];
  /** Whether the live service is on the host's network, where its users also reach loopback. Set only for a copy. */
  readonly isOnHost: boolean;
  /** How long the service may take to answer. Null unless the stack sets it. */
  readonly waitMs: number | null;
}

/** `hosts` are the public names by service, which the stack's settings override. */
export function listAskedServices(
  stack: Pick<LoadedStack, 'ask' | 'layout' | 'databases'>,
  { services, sandbox }: Pick<Desired, 'services' | 'sandbox'>,
  hosts: Readonly<Record<string, string>> = sandbox?.hosts ?? {},
): readonly AskedService[] {
  const settings = new Map(Object.entries(stack.ask ?? {}));
  const hostByService = new Map(Object.entries(hosts));
  const databases = listDatabases(stack).flatMap(({ service }) => (settings.has(service) ? [] : service));
  // Services that share a network namespace have the same ports, so a request to one may reach the other.
  const spared = services.filter(({ name }) => settings.get(name) === false).map(findNamespaceOwner);
  const candidates = new Map(Object.entries(sandbox?.candidates ?? {}));
  const listRoutedPorts = (name: string): readonly number[] =>
    [sandbox?.ports, sandbox?.proxiedPorts].flatMap((ports) =>
      ports && Object.hasOwn(ports, name) ? ports[name]! : [],
    );
  const isReached = (name: string): boolean => hostByService.has(name) || listRoutedPorts(name).length > 0;
  return services
    .filter(({ name, oneShot, replicas }) => !oneShot && replicas > 0 && !databases.includes(name))
    .filter((service) => !spared.includes(findNamespaceOwner(service)))
    .map((service) => {
      const { name } = service;
      const setting = settings.get(name);
      const { paths, host, wait } = typeof setting === 'object' ? setting : {};
      return {
        name,
        paths: paths ?? ['/'],
        host: host ?? hostByService.get(name) ?? null,
        isHostSet: host !== undefined,
        arePathsSet: paths !== undefined,
        candidates: candidates.get(name) ?? NO_CANDIDATES,
        isBackend: !isReached(name) && services.some((other) => isReached(other.name)),
        routedPorts: listRoutedPorts(name),
        isOnHost: sandbox?.onHostNetwork?.includes(findNamespaceOwner(service)) ?? false,
        waitMs: wait === undefined ? null : parseDuration(wait),
      };
    });
}

const findNamespaceOwner = (service: DesiredService): string =>
  /^service:(.+)/.exec(readSetting(service, 'network_mode') ?? '')?.[1] ?? service.name;

/** Finds the name under which Traefik, caddy-docker-proxy or nginx-proxy serves each service. */
export const findPublicHosts = ({ services }: ComposeProject): Readonly<Record<string, string>> =>
  Object.fromEntries(
    Object.entries(services).flatMap(([name, service]) => {
      const host = listProxyAddresses(service).find(isHostName);
      return host ? [[name, host]] : [];
    }),
  );

export function listProxyAddresses({ labels, deploy, environment }: ComposeService): readonly string[] {
  const addresses = Object.entries({ ...labels, ...deploy?.labels }).flatMap(([key, value]) => {
    if (/^traefik\.http\.routers\..+\.rule$/i.test(key))
      return /(?<![!\w])Host\(\s*[`"]([^`"]+)/i.exec(value)?.[1] ?? [];
    return /^caddy(?:_\d+)?$/.test(key) ? value.split(/[\s,]+/) : [];
  });
  return [...addresses, ...(environment?.['VIRTUAL_HOST']?.split(/[\s,]+/) ?? [])].map(
    (address) => address.replace(/^https?:\/\//, '').split('/')[0]!,
  );
}

/** Finds the ports that the settings of those proxies name for each service. */
export const findProxiedPorts = ({ services }: ComposeProject): Readonly<Record<string, readonly number[]>> =>
  Object.fromEntries(
    Object.entries(services).flatMap(([name, service]) => {
      const ports = listProxyTargets(service).filter((port) => /^\d{1,5}$/.test(port));
      return ports.length > 0 ? [[name, ports.map(Number)]] : [];
    }),
  );

function listProxyTargets({ labels, deploy, environment }: ComposeService): readonly string[] {
  const ports = Object.entries({ ...labels, ...deploy?.labels }).flatMap(([key, value]) => {
    if (/^traefik\.http\.services\..+\.loadbalancer\.server\.port$/i.test(key)) return value;
    return (/^caddy[._]/.test(key) && /\{\{\s*upstreams(?: https?)? (\d+)/.exec(value)?.[1]) || [];
  });
  return [...ports, environment?.['VIRTUAL_PORT'] ?? ''];
}
