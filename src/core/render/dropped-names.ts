// Lets a copy of a stack run beside its original, whose containers have the names that `container_name` asks for.
import { parseEscapedProject } from '../compose/project.ts';
import { mapValues } from '../json.ts';
import type { Desired } from '../state/desired.ts';
import { withAliases } from './container-aliases.ts';

/** Compose puts the project's name before that of a network, unless the file names it. A copy would join a named one. */
const isOwnNetwork = (project: string, network: { readonly name?: string; readonly external?: unknown }): boolean =>
  !network.external && (network.name?.startsWith(`${project}_`) ?? true);

/**
 * Removes these container names. Each stays a host name on the copy's own networks, and `container:NAME` becomes a
 * reference to the copy's service, because it would otherwise reach the original's container and volumes.
 */
export function dropContainerNames(text: string, names: readonly string[]): string | null {
  const project = parseEscapedProject(text);
  const owners = new Map(
    Object.entries(project.services).flatMap(([service, { container_name: name }]) =>
      name !== undefined && names.includes(name) ? [[name, service] as const] : [],
    ),
  );
  if (owners.size === 0) return null;
  const redirect = (reference: string, prefix: string): string =>
    reference.replace(/^container:([^:]+)/, (whole, name: string) =>
      owners.has(name) ? `${prefix}${owners.get(name)}` : whole,
    );
  const services = mapValues(project.services, (declared) => {
    const { network_mode: mode, pid, ipc, volumes_from: volumesFrom } = declared;
    const redirected = {
      ...declared,
      ...(mode && { network_mode: redirect(mode, 'service:') }),
      ...(pid && { pid: redirect(pid, 'service:') }),
      ...(ipc && { ipc: redirect(ipc, 'service:') }),
      ...(volumesFrom && { volumes_from: volumesFrom.map((source) => redirect(source, '')) }),
    };
    const { container_name: alias, ...service } = redirected;
    if (alias === undefined || !owners.has(alias)) return redirected;
    if (mode) return service;
    const networks = mapValues(service.networks ?? { default: null }, (attachment, key) =>
      isOwnNetwork(project.name ?? '', project.networks?.[key] ?? {}) ? withAliases(attachment, [alias]) : attachment,
    );
    return { ...service, networks };
  });
  return JSON.stringify({ ...project, services });
}

/**
 * Returns why the copy must not run without the container names of these services, or null. On a network that it shares
 * with the original, such a name leads to the original's container, so the copy could write to the live database.
 */
export function findMisleadingName(original: Desired, unnamed: readonly string[]): string | null {
  const shared = original.networks.filter((network) => !isOwnNetwork(original.project, network));
  for (const { name: network } of shared) {
    const members = original.services.filter(
      ({ replicas, networks }) => replicas > 0 && networks.some(({ name }) => name === network),
    );
    const named = members.find(({ name }) => unnamed.includes(name));
    const client = members.find((service) => service !== named);
    if (named && client)
      return `service ${client.name} of the copy could reach the original's ${named.name} by its container_name ${named.containerName}, on the shared network ${network}: remove that container_name first, or run an isolated copy with \`windlass backups open\``;
  }
  return null;
}
