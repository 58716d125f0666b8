// Translates the `deploy` section of a service, and the older keys that mean the same.
import type { ComposeDeploy, ComposeService } from '../../compose/project.ts';
import type { ServiceSpec, TaskSpec } from '../objects.ts';
import { omitEmpty, toNanoseconds, toNonZero } from './values.ts';

export const isJobMode = (mode: unknown): boolean => mode === 'replicated-job' || mode === 'global-job';

export const getReplicas = (service: ComposeService): number | undefined => service.scale ?? service.deploy?.replicas;

export function translateMode(service: ComposeService): NonNullable<ServiceSpec['Mode']> {
  const replicas = getReplicas(service);
  switch (service.deploy?.mode) {
    case 'global':
      return { Global: {} };
    case 'global-job':
      return { GlobalJob: {} };
    case 'replicated-job':
      return { ReplicatedJob: replicas === undefined ? {} : { MaxConcurrent: replicas, TotalCompletions: replicas } };
    default:
      return { Replicated: replicas === undefined ? {} : { Replicas: replicas } };
  }
}

export function translateUpdateConfig(config: ComposeDeploy['update_config']): object | undefined {
  if (!config) return undefined;
  return omitEmpty({
    Parallelism: config.parallelism ?? 1,
    Delay: toNonZero(toNanoseconds(config.delay)),
    FailureAction: config.failure_action,
    Monitor: toNonZero(toNanoseconds(config.monitor)),
    MaxFailureRatio: config.max_failure_ratio ?? 0,
    Order: config.order,
  });
}

/** Without a policy, Swarm always restarts. That includes `restart: "no"`, as with `docker stack deploy`. */
export function translateRestartPolicy(service: ComposeService): TaskSpec['RestartPolicy'] {
  const policy = service.deploy?.restart_policy;
  if (policy)
    return omitEmpty({
      Condition: policy.condition,
      Delay: toNanoseconds(policy.delay),
      MaxAttempts: policy.max_attempts,
      Window: toNanoseconds(policy.window),
    });
  const [name, attempts] = String(service.restart ?? '').split(':');
  if (name === 'always' || name === 'unless-stopped') return { Condition: 'any' };
  return name === 'on-failure' ? { Condition: name, ...omitEmpty({ MaxAttempts: toNonZero(attempts) }) } : undefined;
}

const toNanoCpus = (cpus: unknown): number | undefined => toNonZero(Math.round(Number(cpus ?? 0) * 1e9));

export function translateResources(service: ComposeService): object {
  const { limits, reservations } = service.deploy?.resources ?? {};
  const Limits = omitEmpty({
    NanoCPUs: toNanoCpus(limits?.cpus ?? service.cpus),
    MemoryBytes: toNonZero(limits?.memory ?? service.mem_limit),
    Pids: toNonZero(limits?.pids ?? service.pids_limit),
  });
  const Reservations = omitEmpty({
    NanoCPUs: toNanoCpus(reservations?.cpus),
    MemoryBytes: toNonZero(reservations?.memory ?? service.mem_reservation),
    GenericResources: reservations?.generic_resources?.map(({ discrete_resource_spec: spec }) => ({
      DiscreteResourceSpec: omitEmpty({ Kind: spec?.kind, Value: spec?.value }),
    })),
  });
  // An empty section is sent too: Swarm replaces the tasks if it differs from an absent one.
  return { ...(limits && { Limits }), ...(reservations && { Reservations }), ...omitEmpty({ Limits, Reservations }) };
}

export const translatePlacement = (placement: ComposeDeploy['placement']): NonNullable<TaskSpec['Placement']> =>
  omitEmpty({
    Constraints: placement?.constraints,
    Preferences: placement?.preferences?.map(({ spread }) => ({ Spread: { SpreadDescriptor: spread } })),
    MaxReplicas: toNonZero(placement?.max_replicas_per_node),
  });
