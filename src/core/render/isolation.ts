// Keeps a lasting copy of a stack, such as a clone, away from its original. Unlike the sandbox of a drill, the copy keeps
// its published ports, its access to the host's files and its route to the internet.
import {
  type ComposeNetwork,
  type ComposeProject,
  type ComposeService,
  getResourceName,
  parseEscapedProject,
} from '../compose/project.ts';
import { mapValues } from '../json.ts';
import { getProjectName } from '../state/stack-id.ts';
import { withAliases } from './container-aliases.ts';
import { digestParts } from './content-digests.ts';

/** It is stored in synthetic commits and archives, so its properties must not change. */
export interface Isolation {
  /** The ID of the stack that was copied. */
  readonly original: string;
  /** Starts the names of the networks that replace shared ones. Copies with the same scope meet on those networks. */
  readonly scope: string;
  /** The original's networks. They are replaced even if their names look like the copy's own. */
  readonly avoided: readonly string[];
  /** By the name in the Compose file, the networks of others that the copy joins, because its request chose them. */
  readonly joined: Readonly<Record<string, string>>;
}

/** The labels by which reverse proxies, tunnels and service registries find a container. */
const ROUTING_LABEL =
  /^(?:(?:traefik|kop|caddy(?:_\d+)?|com\.caddyserver|com\.github\.nginx-proxy|com\.df|com\.docker\.lb|easyhaproxy|haproxy|reproxy|proxy|bunkerweb|npm|pangolin|tsdproxy|docktail|dockflare|cloudflare|sablier)(?:\.|$)|swag(?:_|$)|service_(?:\d+_)?(?:name|tags)$|virtual[._]host$)/i;
const ROUTING_VARIABLE = /^(?:VIRTUAL_HOST(?:_MULTIPORTS)?|(?:LETSENCRYPT|ACME)_HOST)$/;
/** A second client of a tunnel gets a share of the live site's requests. */
const TUNNEL_IMAGE = /(?:^|\/)(?:cloudflare\/cloudflared|fosrl\/newt|ngrok\/ngrok)(?:[:@]|$)/;
/** Networks of these drivers put their containers on the same LAN, whatever their names. */
const LAN_DRIVERS: readonly unknown[] = ['macvlan', 'ipvlan'];
/** Swarm refuses a longer name. */
const MAX_NETWORK_NAME = 63;

export function nameReplacement(scope: string, network: string): string {
  const name = `${scope}_${network}`;
  return name.length > MAX_NETWORK_NAME ? `${name.slice(0, 50)}-${digestParts(name).slice(-12)}` : name;
}

/** Whether the network's name follows that of its project, so that a copy of the project gets another network. */
export const isNamedAfter = (project: string, network: string): boolean =>
  network.startsWith(project) && /^(?:[-_.]|$)/.test(network.slice(project.length));

/** `text` is the output of `docker compose config`. The result must go through Compose again before it is hashed. */
export function isolateProject(text: string, isolation: Isolation, isSwarm: boolean): string {
  const declared = parseEscapedProject(text);
  // A service that loses its `network_mode` needs the default network. Compose drops that network if nothing uses it.
  const project: ComposeProject = { ...declared, networks: { default: {}, ...declared.networks } };
  const networks = mapValues(project.networks ?? {}, (_, key) => replaceNetwork(project, key, isolation));
  const original = getProjectName(isolation.original);
  const services = mapValues(project.services, (declaredService, name) => {
    const service = dropRouting(leaveForeignNamespace(project, declaredService));
    if (service.network_mode) return service;
    const liveNames = [service.container_name ?? [], isSwarm ? `${original}_${name}` : `${original}-${name}-1`].flat();
    const attachments = mapValues(service.networks ?? { default: null }, (attachment, key) => {
      // On a network of others, the original's names must not lead to the copy.
      const liveName = getResourceName(project, 'networks', key);
      if (isolation.joined[liveName] === liveName) return attachment;
      const aliased = withAliases(attachment, liveNames);
      return networks[key] ? { aliases: aliased.aliases } : aliased;
    });
    return { ...service, networks: attachments };
  });
  const replaced = Object.entries(networks).filter(([, network]) => network !== null);
  return JSON.stringify({ ...project, services, networks: { ...project.networks, ...Object.fromEntries(replaced) } });
}

/** Returns null if the network stays as it is declared. A replacement has no fixed subnet, which the original holds. */
function replaceNetwork(project: ComposeProject, key: string, isolation: Isolation): ComposeNetwork | null {
  const { external, driver, internal, attachable } = project.networks?.[key] ?? {};
  const name = getResourceName(project, 'networks', key);
  const joined = Object.hasOwn(isolation.joined, name) ? isolation.joined[name] : undefined;
  if (joined === name) return null;
  if (joined !== undefined && external) return { name: joined, external };
  const isOwn = !external && isNamedAfter(project.name ?? '', name) && !isolation.avoided.includes(name);
  if (isOwn && !LAN_DRIVERS.includes(driver)) return null;
  return {
    name: joined ?? nameReplacement(isolation.scope, name),
    ...(internal && { internal }),
    ...(attachable && { attachable }),
  };
}

/** Moves a service from the host's network, Docker's `bridge` or another stack's container to the default network. */
function leaveForeignNamespace({ services }: ComposeProject, service: ComposeService): ComposeService {
  const { network_mode: mode, ...attached } = service;
  const isOwnContainer = Object.values(services).some(({ container_name: name }) => mode === `container:${name}`);
  if (mode === undefined || isOwnContainer || /^(?:none$|service:)/.test(mode)) return service;
  // The engine ignores `ports` on the host's network, where the original's process has those ports.
  return mode === 'host' ? { ...attached, ports: [] } : attached;
}

function dropRouting(service: ComposeService & { readonly label_file?: unknown }): ComposeService {
  const { external_links: _links, label_file: _files, ...kept } = service;
  const { labels, deploy, environment, extra_hosts: hosts, image = '' } = service;
  const keepLabels = (all: Readonly<Record<string, string>>): Record<string, string> =>
    Object.fromEntries(
      Object.entries(all).filter(
        ([key, value]) => !ROUTING_LABEL.test(key) || `${key}=${value}`.endsWith('.enable=false'),
      ),
    );
  const isolated = {
    ...kept,
    ...(labels && { labels: keepLabels(labels) }),
    ...(deploy?.labels && { deploy: { ...deploy, labels: keepLabels(deploy.labels) } }),
    ...(environment && {
      environment: Object.fromEntries(Object.entries(environment).filter(([name]) => !ROUTING_VARIABLE.test(name))),
    }),
    // The names still resolve, because a server such as nginx does not start without them.
    ...(hosts && { extra_hosts: [...new Set(hosts.map((entry) => entry.replace(/[=:].*/, '=127.0.0.1')))] }),
  };
  if (!TUNNEL_IMAGE.test(image)) return isolated;
  return { ...isolated, scale: 0, deploy: { ...isolated.deploy, mode: 'replicated', replicas: 0 } };
}
