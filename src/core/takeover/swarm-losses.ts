// Selects from the changes to a Swarm service those that remove or replace one of its settings.
import type { FieldChange } from '../diff/change.ts';
import { isWithin } from '../paths.ts';
import type { ServiceSpec } from '../swarm/objects.ts';
import { flattenSpec } from '../swarm/spec-fields.ts';
import { isManagerLabel } from './settings.ts';

/** How Swarm updates and restarts a service, for which clients fill in different defaults. */
const POLICY = /^deploy\.(?:update_config|rollback_config|restart_policy|max_concurrent)\b/;

/** `fields` are the masked differences between the two specs. Returns the paths of those that are lost. */
export function listSwarmLosses(fields: readonly FieldChange[], running: ServiceSpec, wanted: ServiceSpec): string[] {
  const before = flattenSpec(running);
  const { Configs = [], Secrets = [], Mounts = [] } = wanted.TaskTemplate.ContainerSpec;
  const files = [...Configs, ...Secrets].flatMap(({ File }) => File?.Name ?? []);
  const targets = (running.TaskTemplate.ContainerSpec.Mounts ?? []).map(({ Target }) => Target);
  const losses = fields.flatMap(({ path, before: old, after }) => {
    if (old === null || POLICY.test(path) || ['', '(unset)'].includes(before.get(path) ?? old)) return [];
    if (isManagerLabel(/^(?:deploy\.)?labels\.(.*)/.exec(path)?.[1] ?? '')) return [];
    // A replaced config or secret stays in the cluster.
    if (/^(?:configs|secrets)\./.test(path)) return after === null ? path : [];
    if (path === 'deploy.replicas') return Number(after) < Number(old) ? path : [];
    if (path === 'image') return old.split('@')[0] === after?.split('@')[0] ? [] : path;
    const [port] = /^ports\.[^.]+/.exec(path) ?? [];
    const target = targets
      .filter((other) => path.startsWith(`volumes.${other}.`))
      .sort()
      .at(-1);
    if (target === undefined) return port ?? path;
    // Files from git that were bound from a checkout are delivered as configs.
    const isDelivered = !Mounts.some(({ Target }) => Target === target) && files.some((file) => isWithin(file, target));
    return isDelivered ? [] : `volumes.${target}`;
  });
  return [...new Set(losses)];
}
