// Summarises the state of a Swarm, so that a watcher can tell which stacks have changed between two observations.
import { NAMESPACE_LABEL, type ObservedSwarm, type SwarmTask } from './objects.ts';

const describeTask = ({ ID, DesiredState, Status }: SwarmTask): string =>
  [ID, DesiredState, Status.State, Status.Err].join(' ');

export const fingerprintTasks = (tasks: readonly SwarmTask[]): string => tasks.map(describeTask).sort().join('\n');

/** Returns a fingerprint for each stack namespace. The nodes are part of each, because global services follow them. */
export function fingerprintStacks(swarm: ObservedSwarm): ReadonlyMap<string, string> {
  const nodes = swarm.nodes.map(({ ID, Spec, Status }) => JSON.stringify([ID, Spec, Status.State]));
  const parts = new Map<string, string[]>();
  const add = (namespace: string | undefined, part: string): void => {
    if (namespace === undefined) return;
    if (!parts.has(namespace)) parts.set(namespace, [...nodes]);
    parts.get(namespace)?.push(part);
  };
  const namespaces = new Map(swarm.services.map(({ ID, Spec }) => [ID, Spec.Labels?.[NAMESPACE_LABEL]]));
  for (const { ID, Version } of swarm.services) add(namespaces.get(ID), `${ID} ${Version.Index}`);
  for (const task of swarm.tasks) add(namespaces.get(task.ServiceID), describeTask(task));
  for (const { Id, Labels } of swarm.networks) add(Labels?.[NAMESPACE_LABEL], Id);
  for (const { ID, Spec } of [...swarm.configs, ...swarm.secrets]) add(Spec.Labels?.[NAMESPACE_LABEL], ID);
  return new Map([...parts].map(([namespace, lines]) => [namespace, lines.sort().join('\n')]));
}
