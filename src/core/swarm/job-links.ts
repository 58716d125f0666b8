// Lets a Swarm job reach a service that it depends on, while that service is not updated yet and so lacks a network or
// alias that the new commit gives it.
import { isPredefinedNetwork } from './compare-specs.ts';
import type { ObservedSwarm, ServiceSpec } from './objects.ts';
import { listLiveTasks } from './stack-objects.ts';

/** Joins the job to a network of the dependency's running task. Its new aliases become entries in the job's hosts file. */
export function linkJob(job: ServiceSpec, dependency: ServiceSpec, swarm: ObservedSwarm): ServiceSpec {
  const { Networks = [], ContainerSpec } = job.TaskTemplate;
  const isJoined = (name: string): boolean => Networks.some(({ Target }) => Target === name);
  const declared = (dependency.TaskTemplate.Networks ?? []).filter(({ Target }) => isJoined(Target));
  const service = swarm.services.find(({ Spec }) => Spec.Name === dependency.Name);
  const task = service && listLiveTasks(swarm, service).find(({ Status }) => Status.State === 'running');
  if (!task || declared.every(({ Target }) => isPredefinedNetwork(Target))) return job;
  const attached = (task.Spec.Networks ?? []).flatMap(({ Target, Aliases = [] }) => {
    const network = swarm.networks.find(({ Id, Name }) => Id === Target || Name === Target);
    return network && !isPredefinedNetwork(network.Name) ? { ...network, Aliases } : [];
  });
  const shared = attached.filter(({ Name }) => isJoined(Name));
  const added = shared.length > 0 ? [] : attached.slice(0, 1);
  const reached = [...shared, ...added];
  const known = reached.flatMap(({ Aliases }) => Aliases);
  const names = [...new Set(declared.flatMap(({ Aliases = [] }) => Aliases))].filter((name) => !known.includes(name));
  const [address] = task.NetworksAttachments?.find(({ Network }) => Network.ID === reached[0]?.Id)?.Addresses ?? [];
  const entries = address ? names.map((name) => `${address.replace(/\/\d+$/, '')} ${name}`) : [];
  const Hosts = [...((ContainerSpec['Hosts'] as readonly string[] | undefined) ?? []), ...entries];
  return {
    ...job,
    TaskTemplate: {
      ...job.TaskTemplate,
      Networks: [...Networks, ...added.map(({ Name }) => ({ Target: Name }))],
      ContainerSpec: entries.length > 0 ? { ...ContainerSpec, Hosts } : ContainerSpec,
    },
  };
}
