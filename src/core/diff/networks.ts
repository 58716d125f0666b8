// Compares a stack's declared networks with those on the engine.

import { matchesResourceHash } from '../render/desired-digest.ts';
import type { Desired, DesiredNetwork } from '../state/desired.ts';
import { claimsCollide } from '../state/network-claims.ts';
import type { ObservedContainer, ObservedNetwork } from '../state/observed.ts';
import { type AddChange, formatMissingExternal, type NetworkDiff } from './context.ts';
import type { ObservedIndex } from './observed-index.ts';

const MAX_USERS_SHOWN = 5;

/**
 * Lists the attached containers that are not among the stack's `own`. Stopped ones count too, because they could not
 * start without the network, except for finished one-off runs. One that never started knows the network only by name.
 */
export const listExternalUsers = (
  index: ObservedIndex,
  network: ObservedNetwork,
  own: readonly ObservedContainer[],
): readonly ObservedContainer[] =>
  index.observed.containers.filter(
    (container) =>
      container.networks.some(({ id, name }) => id === network.id || (id === '' && name === network.name)) &&
      !own.includes(container) &&
      container.state !== 'removing' &&
      (!container.oneOff || container.state === 'running'),
  );

function formatUsers(users: readonly ObservedContainer[]): string {
  const names = users.map(({ name, project }) => (project === '' ? name : `${name} of ${project}`)).sort();
  const more = names.length - MAX_USERS_SHOWN;
  return `${names.slice(0, MAX_USERS_SHOWN).join(', ')}${more > 0 ? ` and ${more} more` : ''}`;
}

const isRedefined = (declared: Desired['networks'][number], { configHash }: ObservedNetwork): boolean =>
  configHash !== '' && declared.hash !== '' && !matchesResourceHash(declared, configHash);

/** Whether a network of the project is no longer declared as it exists. Only then does a diff list its users. */
export const mayRemoveNetwork = ({ project, networks }: Desired, index: ObservedIndex): boolean =>
  (index.networks.get(project) ?? []).some((existing) => {
    const declared = networks.filter(({ name }) => name === existing.name);
    return (
      declared.length === 0 ||
      declared.some((network) => isRedefined(network, existing) || network.internal !== existing.internal)
    );
  });

/**
 * Finds the network of the project whose subnet or bridge the network `key` takes over. One that stays does not count,
 * because the engine lets networks share a subnet if each has its own `ip_range`.
 */
export function findFormerNetwork(
  { project, networks }: Desired,
  key: string,
  existing: readonly ObservedNetwork[],
): ObservedNetwork | undefined {
  const { claims } = networks.find((network) => network.key === key) ?? {};
  return existing.find(
    (other) =>
      other.project === project &&
      claimsCollide(claims, other.claims) &&
      networks.every((network) => network.name !== other.name || isRedefined(network, other)),
  );
}

// biome-ignore lint/complexity/noExcessiveCognitiveComplexity: its passes share the sets that the first one fills
export function diffNetworks(
  desired: Desired,
  index: ObservedIndex,
  containers: readonly ObservedContainer[],
  add: AddChange,
  warnings: string[],
): NetworkDiff {
  const changed = new Set<string>();
  const altered = new Set<string>();
  const idByName = new Map<string, string>();
  const used = new Set(desired.services.flatMap((service) => service.networks.map((network) => network.name)));
  for (const network of desired.networks) {
    const existing = index.networksByName.get(network.name) ?? [];
    const attached = (id: string) =>
      containers.filter((container) => container.networks.some((net) => net.id === id)).length;
    const [best, ...others] = [...existing].sort((a, b) => attached(b.id) - attached(a.id));
    if (!best) {
      if (network.external && used.has(network.name)) warnings.push(formatMissingExternal('network', network.name));
      continue;
    }
    idByName.set(network.name, best.id);
    if (network.external || !used.has(network.name)) continue;
    if (best.project !== '' && best.project !== desired.project) {
      if (best.configHash !== '' && !matchesResourceHash(network, best.configHash))
        warnings.push(`network ${network.name} is used with the options of project ${best.project}, which created it`);
      continue;
    }
    for (const other of others)
      add('remove-network', 'network-duplicate', { name: other.name, id: other.id, detail: other.id.slice(0, 12) });
    if (best.project !== desired.project)
      add('refuse', 'network-unlabelled', { name: network.name, detail: 'remove it, or declare it as external' });
    else if (isRedefined(network, best)) {
      changed.add(network.name);
      // Compose stops the stack's containers before it finds out that the engine will not remove the network.
      const users = listExternalUsers(index, best, containers);
      if (users.length > 0) add('refuse', 'network-in-use', { name: network.name, detail: formatUsers(users) });
    } else if (best.internal !== network.internal) {
      const [externalContainer] = listExternalUsers(index, best, containers);
      if (externalContainer)
        warnings.push(
          `network ${network.name} was recreated manually with different options, but is kept because ${externalContainer.name} uses it`,
        );
      else {
        altered.add(network.name);
        add('remove-network', 'network-altered', { name: network.name, id: best.id });
      }
    }
  }
  const created = desired.networks.filter(
    ({ name, external }) => !external && used.has(name) && (changed.has(name) || !idByName.has(name)),
  );
  const isLeaving = ({ name, project }: ObservedNetwork): boolean =>
    project === desired.project && (changed.has(name) || desired.networks.every((network) => network.name !== name));
  const displaced = findDisplaced(index, created, isLeaving);
  // Plan the removal of each displaced network, or refuse if containers outside the stack use it.
  for (const [network, [successor = '']] of displaced) {
    const { name, id } = network;
    const users = listExternalUsers(index, network, containers);
    const detail = `${successor} takes its place`;
    if (users.length === 0) {
      const cause = changed.has(name) ? 'network-changed' : 'network-removed';
      add('remove-network', cause, { name, id, argument: successor, detail: successor === name ? '' : detail });
    } else if (!changed.has(name))
      add('refuse', 'network-in-use', {
        name,
        detail: `${formatUsers(users)}; ${successor} needs its subnet or bridge, so take those containers off it first`,
      });
  }
  return { changed, altered, displaced, idByName };
}

/**
 * Finds the leaving networks that are in the way of the `created` ones. Compose itself replaces only a network that
 * keeps both its name and its key.
 */
function findDisplaced(
  index: ObservedIndex,
  created: readonly DesiredNetwork[],
  isLeaving: (network: ObservedNetwork) => boolean,
): NetworkDiff['displaced'] {
  const displaced = new Map<ObservedNetwork, string[]>();
  for (const { name, key, claims } of created) {
    const obstacles = index.observed.networks.filter((existing) =>
      existing.name === name ? existing.key !== key && isLeaving(existing) : claimsCollide(claims, existing.claims),
    );
    // The engine will refuse the network in any case, so nothing is stopped for it.
    const hasRival = created.some((other) => other.name !== name && claimsCollide(claims, other.claims));
    if (hasRival || !obstacles.every(isLeaving)) return new Map();
    for (const obstacle of obstacles) displaced.getOrInsert(obstacle, []).push(name);
  }
  return displaced;
}
