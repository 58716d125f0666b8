// Lets a project join a network that it declares but another project created.
import { parseEscapedProject } from '../compose/project.ts';
import type { Model } from '../state/desired.ts';
import type { ObservedNetwork } from '../state/observed.ts';

/**
 * Marks such networks as external. Otherwise Compose refuses a network that the other project declares under another key,
 * and recreates one whose options differ. Service hashes do not cover network definitions, so no container changes.
 * The same protects a network of this project whose hash differs only because Compose was upgraded, or whose key was
 * renamed.
 */
export function joinSharedNetworks(
  model: Model,
  project: string,
  existing: readonly Pick<ObservedNetwork, 'name' | 'project' | 'key' | 'configHash'>[],
): Model {
  const parsed = parseEscapedProject(model.text);
  const shared = Object.entries(parsed.networks ?? {}).flatMap(([key, definition]) => {
    const owners = existing.filter(({ name }) => name === definition?.name).map((network) => network.project);
    const isShared = !definition?.external && !owners.includes(project) && owners.some((owner) => owner !== '');
    const isCurrent = existing.some(
      ({ name, configHash }) => name === definition?.name && configHash === model.formerNetworkHashes?.[name],
    );
    const hasOtherKey = existing.some(
      (network) => network.name === definition?.name && network.project === project && network.key !== key,
    );
    return isShared || isCurrent || hasOtherKey ? [[key, { name: definition?.name, external: true }]] : [];
  });
  if (shared.length === 0) return model;
  const networks = { ...parsed.networks, ...Object.fromEntries(shared) };
  return { ...model, text: JSON.stringify({ ...parsed, networks }) };
}
