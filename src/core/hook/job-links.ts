// Lets a job reach a dependency that is not updated yet, and so lacks a network or name that the commit gives it.
import { getContainerName } from '../diff/containers.ts';
import { listDependencies } from '../diff/stages.ts';
import type { Desired } from '../state/desired.ts';
import type { ObservedContainer } from '../state/observed.ts';
import type { ContainerJob } from './job.ts';

/** The job joins `network`, and `names` resolve to `container` only inside the job. */
export interface JobLink {
  readonly network: string;
  readonly container: string;
  readonly names: readonly string[];
}

export function listJobLinks(
  desired: Desired,
  job: ContainerJob,
  containers: readonly ObservedContainer[],
): readonly JobLink[] {
  const own = desired.services.find(({ name }) => name === job.service);
  if (!own) return [];
  const networks = job.networks ? desired.networks.filter(({ key }) => job.networks?.includes(key)) : own.networks;
  const isJoined = ({ name }: { readonly name: string }): boolean => networks.some((network) => network.name === name);
  return listDependencies(desired, own.name).flatMap((dependency) => {
    const container = containers.find(({ service, state }) => service === dependency.name && state === 'running');
    const declared = dependency.networks.filter(isJoined);
    if (!container || declared.length === 0) return [];
    const shared = container.networks.filter(isJoined);
    const known = shared.flatMap(({ name }) => [
      dependency.name,
      container.name,
      ...(container.detail?.aliases[name] ?? []),
    ]);
    const wanted = [
      ...declared.flatMap(({ aliases }) => aliases),
      getContainerName(desired, dependency, container.number),
    ];
    const names = [...new Set(wanted)].filter((name) => !known.includes(name));
    // Only a user-defined network resolves names, and the stack's own exposes the job to the fewest others.
    const usable = container.networks.filter(({ name }) => !['host', 'none', 'bridge'].includes(name));
    const network = shared[0] ?? usable.find(({ name }) => name.startsWith(`${desired.project}_`)) ?? usable[0];
    return network && names.length > 0 ? [{ network: network.name, container: container.name, names }] : [];
  });
}
