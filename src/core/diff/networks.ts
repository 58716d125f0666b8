// Compares a stack's declared networks with those on the engine.
import type { Desired } from '../state/desired.ts';
import type { ObservedContainer } from '../state/observed.ts';
import { type AddChange, formatMissingExternal, type NetworkDiff } from './context.ts';
import type { ObservedIndex } from './observed-index.ts';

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
      if (best.configHash !== '' && best.configHash !== network.hash)
        warnings.push(`network ${network.name} is used with the options of project ${best.project}, which created it`);
      continue;
    }
    for (const other of others)
      add('remove-network', 'network-duplicate', { name: other.name, id: other.id, detail: other.id.slice(0, 12) });
    if (best.project !== desired.project)
      add('refuse', 'network-unlabelled', { name: network.name, detail: 'remove it, or declare it as external' });
    else if (best.configHash !== '' && network.hash !== '' && best.configHash !== network.hash)
      changed.add(network.name);
    else if (best.internal !== network.internal) {
      const externalContainer = index.observed.containers.find(
        (container) => container.project !== desired.project && container.networks.some((net) => net.id === best.id),
      );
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
  return { changed, altered, idByName };
}
