// Implements the hook ports (scaling, health, jobs and exec) for one stack on a Swarm.

import { parseProject } from '../../core/compose/project.ts';
import { listDependencies } from '../../core/diff/stages.ts';
import { Fault } from '../../core/fault.ts';
import { confineJob } from '../../core/hook/confine-job.ts';
import { withDependsOn } from '../../core/hook/job-dependencies.ts';
import type { Desired, Model } from '../../core/state/desired.ts';
import { assessService } from '../../core/swarm/health.ts';
import { linkJob } from '../../core/swarm/job-links.ts';
import { JOB_LABELS, listJobServices } from '../../core/swarm/job-service.ts';
import { buildJobSpec } from '../../core/swarm/job-spec.ts';
import type { ObservedSwarm, ServiceSpec } from '../../core/swarm/objects.ts';
import { OWNER_LABEL } from '../../core/swarm/spec-fields.ts';
import { findService, hasEnded, isOnDownNode, listTasks } from '../../core/swarm/stack-objects.ts';
import type { HookPorts } from '../../ports/hooks.ts';
import {
  assertServiceExists,
  createControllerPorts,
  type HookAdapters,
  type HookStack,
  loadJobProject,
} from '../engine-ports.ts';
import { createMarkedCommandPorts } from '../marked-command.ts';
import { type ExecCluster, exec, listCommandHosts } from './exec.ts';
import { findJob, findJobService, killJob, removeJob, watchJob } from './jobs.ts';
import { pollCluster } from './tasks.ts';

export interface SwarmHookAdapters extends ExecCluster, Pick<HookAdapters, 'http'> {
  /** Creates a service, and first the networks, configs and secrets that it lacks. */
  createService(spec: ServiceSpec, desired: Desired, model: Model, signal: AbortSignal): Promise<void>;
  /** Constrains a job to the node that holds the data it mounts. Throws if that node is not certain. */
  placeJob(spec: ServiceSpec, desired: Desired, signal: AbortSignal): Promise<ServiceSpec>;
}

export function createSwarmHookPorts(cluster: SwarmHookAdapters, stack: HookStack): HookPorts {
  const { swarm } = cluster;
  const { desired } = stack;

  const find = (observed: ObservedSwarm, key: string) => findService(observed, desired.project, key);

  function isHealthy(swarm: ObservedSwarm, key: string): boolean {
    const service = find(swarm, key);
    if (!service) return false;
    const oneShot = stack.isOneShot?.(key) ?? null;
    const { state, ready } = assessService({ swarm, service, key, oneShot, nowMs: cluster.clock.nowMs() });
    return state === 'healthy' && ready > 0;
  }

  async function createMissingService(service: string, count: number, signal: AbortSignal): Promise<void> {
    const model = await stack.model(signal);
    const spec = model.swarm?.services.get(service);
    if (!spec) throw new Fault('HOOK_FAILED', `the stack has no service ${service}`, { data: { service } });
    countReplicas(service, spec);
    const Labels = { ...spec.Labels, [OWNER_LABEL]: desired.projectDir };
    await cluster.createService({ ...withReplicas(spec, count), Labels }, desired, model, signal);
  }

  /** Returns once the surplus tasks have exited, because the next action may rely on that. */
  async function scale(service: string, count: number, signal: AbortSignal): Promise<void> {
    assertServiceExists(stack, service);
    await pollCluster(cluster, signal, async (observed) => {
      const found = find(observed, service);
      if (!found) {
        if (count > 0) await createMissingService(service, count, signal);
        return true;
      }
      if (countReplicas(service, found.Spec) !== count) {
        // Do not abort this call. The manager could apply it after the count has been restored.
        await swarm.updateService(found, withReplicas(found.Spec, count), new AbortController().signal);
        return null;
      }
      const live = listTasks(observed, found).filter((task) => !hasEnded(task) && !isOnDownNode(observed, task));
      return live.length <= count || null;
    });
  }

  return {
    ...createControllerPorts(cluster, stack),
    async replicas(service, signal) {
      assertServiceExists(stack, service);
      const found = find(await swarm.observe(signal), service);
      return found ? countReplicas(service, found.Spec) : 0;
    },
    scale,
    // Swarm removes surplus tasks itself, and a service in a job mode cannot be scaled at all.
    numbers: async () => [],
    removeOthers: async () => {},
    hasFinished: async () => false,
    async unhealthy(services, signal) {
      for (const service of services ?? []) assertServiceExists(stack, service);
      const observed = await swarm.observe(signal);
      const names = services ?? desired.services.filter(({ replicas }) => replicas > 0).map(({ name }) => name);
      return names.filter((name) => !isHealthy(observed, name));
    },

    // No finished job is kept, because Swarm runs a job again after a change of leader if its task has failed or has
    // been forgotten.
    removesEveryJob: true,
    async startJob({ name, owner, job }, signal) {
      const observed = await swarm.observe(signal);
      if (findJobService(observed, name)) return;
      const { desired, model } = await loadJobProject(stack, job.service, signal);
      for (const { Spec } of listJobServices(observed, desired.project)) {
        if (Spec.Labels?.[JOB_LABELS.owner] !== owner || Spec.Labels[JOB_LABELS.home] !== stack.home) continue;
        await killJob(cluster, Spec.Name, signal);
        await removeJob(cluster, Spec.Name, signal);
      }
      if (!model.swarm) throw new Error(`stack ${desired.stack} was not resolved for Swarm`);
      const project = parseProject(model.text);
      let spec = buildJobSpec({
        name,
        owner,
        home: stack.home,
        job: { ...job, ...confineJob(desired, job), environment: await stack.resolveSecrets(job.environment) },
        desired,
        model: model.swarm,
        project,
      });
      const needed = listDependencies({ ...desired, services: withDependsOn(desired, project) }, job.service ?? '');
      for (const { name: key } of job.startsDependencies === false ? [] : needed) {
        const dependency = key !== job.service && model.swarm.services.get(key);
        if (dependency) spec = linkJob(spec, dependency, observed);
      }
      await cluster.createService(await cluster.placeJob(spec, desired, signal), desired, model, signal);
    },
    watchJob: (name, onLine, signal, onStart) => watchJob(cluster, name, onLine, signal, onStart),
    findJob: (name, signal) => findJob(cluster, name, signal),
    killJob: (name, signal) => killJob(cluster, name, signal),
    removeJob: (name, signal) => removeJob(cluster, name, signal),

    async exec(request, onLine, signal) {
      const environment = await stack.resolveSecrets(request.environment);
      return exec(cluster, (observed) => find(observed, request.service), { ...request, environment }, onLine, signal);
    },
    ...createMarkedCommandPorts((service, signal) =>
      listCommandHosts(cluster, (observed) => find(observed, service), signal),
    ),
  };
}

const withReplicas = (spec: ServiceSpec, Replicas: number): ServiceSpec => ({
  ...spec,
  Mode: { Replicated: { Replicas } },
});

function countReplicas(service: string, { Mode }: ServiceSpec): number {
  if (Mode?.Global || Mode?.GlobalJob || Mode?.ReplicatedJob)
    throw new Fault('HOOK_FAILED', `cannot scale ${service}: its mode is not \`replicated\``, { data: { service } });
  return Mode?.Replicated?.Replicas ?? 1;
}
