// Implements the hook ports (scaling, health, jobs, exec and HTTP) for one stack on a container engine.

import { withReplicas } from '../core/compose/edit-model.ts';
import { hasComposeHooks } from '../core/diff/compose-hooks.ts';
import { listAnonymousMounts } from '../core/diff/containers.ts';
import { isDraining } from '../core/diff/draining.ts';
import { listDependencies } from '../core/diff/stages.ts';
import { Fault } from '../core/fault.ts';
import { confineJob } from '../core/hook/confine-job.ts';
import type { HttpCall } from '../core/hook/job.ts';
import { listJobLinks } from '../core/hook/job-links.ts';
import { jobVolumesKey } from '../core/render/mounts/decrypted-mounts.ts';
import type { Drain } from '../core/spec/load/compose/drain.ts';
import type { Desired, DesiredService, Model } from '../core/state/desired.ts';
import type { ObservedContainer } from '../core/state/observed.ts';
import type { ContainerEngine } from '../ports/container-engine.ts';
import type { HookPorts, HttpResponse } from '../ports/hooks.ts';
import type { JobRunner } from '../ports/job-runner.ts';
import { createMarkedCommandPorts, runMarkedCommand } from './marked-command.ts';

export interface HookAdapters {
  readonly engine: ContainerEngine;
  readonly jobs: JobRunner;
  /** Pulls a job's missing image. Defaults to the engine's own pull. */
  pull?(image: string, signal: AbortSignal): Promise<void>;
  http(call: HttpCall, signal: AbortSignal): Promise<HttpResponse>;
  /** Drains and stops containers. With `retire` they are removed too, and so are most that have run a drain command. */
  stop(containers: readonly ObservedContainer[], reason: 'make-way' | 'retire', signal: AbortSignal): Promise<unknown>;
}

export interface JobProject {
  readonly desired: Desired;
  readonly model: Model;
}

export interface HookStack {
  /** The parent of this controller's project directories. */
  readonly home: string;
  /** The state of the services that run during the hook. In a pre phase, this is the previously deployed state. */
  readonly desired: Desired;
  /** Loads the Compose model. It is called only to create a service container, or to run its `pre_stop` hooks. */
  model(signal: AbortSignal): Promise<Model>;
  /** Jobs always use the revision being deployed, so that a migration runs with the new version. */
  readonly jobs: { readonly desired: Desired; model(signal: AbortSignal): Promise<Model> };
  /** Returns the project for a job of this service, if that may differ from `jobs`. */
  prepareJob?(service: string | null, signal: AbortSignal): Promise<JobProject>;
  /** Returns whether the service runs once and exits, or null if that is unknown. */
  isOneShot?(service: string): boolean | null;
  readDrain?(service: string): Drain | null;
  /** Service names that are valid in a hook although neither `desired` nor `jobs` has their definitions. */
  readonly extraServices?: readonly string[];
  /** Replaces the secret placeholders in the values with the secrets. */
  resolveSecrets(values: Readonly<Record<string, string>>): Promise<Readonly<Record<string, string>>>;
  readonly backup?: HookPorts['backup'];
}

const ALIVE = new Set(['running', 'restarting', 'paused']);

export function createHookPorts(adapters: HookAdapters, stack: HookStack): HookPorts {
  const { engine: runtime, jobs: oneShots } = adapters;
  const { desired } = stack;

  async function listContainers(service: string | null, signal: AbortSignal): Promise<readonly ObservedContainer[]> {
    const { containers } = await runtime.observe({ inspect: 'known', onlyProjects: [desired.project], signal });
    return containers
      .filter(
        (container) => container.project === desired.project && !container.oneOff && container.state !== 'removing',
      )
      .filter((container) => service === null || container.service === service)
      .sort((left, right) => left.number - right.number);
  }

  // A container whose drain was interrupted still runs, but is no replica any more.
  const filterAlive = (containers: readonly ObservedContainer[]) =>
    containers.filter((container) => ALIVE.has(container.state) && !isDraining(container));

  async function findRunningContainer(service: string, signal: AbortSignal): Promise<ObservedContainer> {
    const found = (await listContainers(service, signal)).find((container) => container.state === 'running');
    if (!found) throw new Fault('HOOK_FAILED', `service ${service} has no running container`, { data: { service } });
    return found;
  }

  async function stopSurplus(service: string, count: number, signal: AbortSignal): Promise<void> {
    const surplus = filterAlive(await listContainers(service, signal)).slice(count);
    for (const { id, state } of surplus) if (state === 'paused') await runtime.unpause(id, signal);
    await adapters.stop(surplus, 'make-way', signal);
  }

  /** Lists a service's containers, after replacing or removing those that a drain command has left useless. */
  async function listUsable(
    service: string,
    count: number,
    signal: AbortSignal,
  ): Promise<readonly ObservedContainer[]> {
    const all = await listContainers(service, signal);
    await adapters.stop(all.filter(isDraining), 'retire', signal);
    const rest = all.filter((container) => !isDraining(container));
    // A drained container was kept only for its anonymous volumes, which Compose's recreate carries over.
    const wasKept = (container: ObservedContainer): boolean =>
      container.state === 'exited' && listAnonymousMounts(container).length > 0;
    if (count <= filterAlive(rest).length || !rest.some(wasKept) || !stack.readDrain?.(service)?.command) return rest;
    const model = withReplicas(await stack.model(signal), service, rest.length);
    // Compose recreates all containers of a service.
    await stopSurplus(service, 0, signal);
    const { project, projectDir } = desired;
    await runtime.up({ project, projectDir, model, services: [service], forceRecreate: true, noStart: true, signal });
    return listContainers(service, signal);
  }

  /** Stops and starts existing containers to preserve their data. Compose creates only those that are missing. */
  async function scale(service: string, count: number, signal: AbortSignal): Promise<void> {
    assertServiceExists(stack, service);
    const existing = await listUsable(service, count, signal);
    const missing = count - filterAlive(existing).length;
    if (missing < 0) return stopSurplus(service, count, signal);
    const idle = existing.filter((container) => container.state === 'exited' || container.state === 'created');
    const definition = desired.services.find((candidate) => candidate.name === service);
    // Only Compose runs `pre_start` and `post_start` hooks, and copies inline configs into a container that never ran.
    const needsCompose = definition && (hasComposeHooks(definition) || idle.some(({ state }) => state === 'created'));
    const startable = needsCompose ? [] : idle.slice(0, missing);
    for (const container of startable) await runtime.start(container.id, signal);
    if (missing === startable.length) return;
    if (!definition) throw new Fault('HOOK_FAILED', `the stack has no service ${service}`, { data: { service } });
    const model = await stack.model(signal);
    // Compose would remove the containers beyond its replica count.
    const total = Math.max(count, existing.length);
    await runtime.up({
      project: desired.project,
      projectDir: desired.projectDir,
      model: total > definition.replicas ? withReplicas(model, service, total) : model,
      services: [service],
      forceRecreate: false,
      noRecreate: true,
      signal,
    });
    // Compose creates the project's full replica count, which may exceed the count that the hook asked for.
    await stopSurplus(service, count, signal);
  }

  return {
    ...createControllerPorts(adapters, stack),
    async replicas(service, signal) {
      assertServiceExists(stack, service);
      return filterAlive(await listContainers(service, signal)).length;
    },
    scale,
    async numbers(service, signal) {
      return (await listContainers(service, signal)).map((container) => container.number);
    },
    async removeOthers(service, numbers, signal) {
      for (const container of await listContainers(service, signal))
        if (!ALIVE.has(container.state) && !numbers.includes(container.number))
          await runtime.remove(container.id, signal);
    },
    async hasFinished(service, signal) {
      const containers = await listContainers(service, signal);
      const ended = containers.length > 0 && containers.every((container) => container.state === 'exited');
      const isOneShot = stack.isOneShot?.(service) ?? null;
      if (isOneShot !== null) return isOneShot && ended;
      const definition = desired.services.find((candidate) => candidate.name === service);
      return definition !== undefined && hasCompleted(definition, containers);
    },
    async unhealthy(services, signal) {
      for (const service of services ?? []) assertServiceExists(stack, service);
      const containers = await listContainers(null, signal);
      const filterByService = (name: string) => containers.filter((container) => container.service === name);
      const isHealthy = (name: string) => {
        const running = filterAlive(filterByService(name));
        return (
          running.length > 0 &&
          running.every(
            (container) =>
              container.state === 'running' && (container.health === 'healthy' || container.health === 'none'),
          )
        );
      };
      if (services !== null) return services.filter((name) => !isHealthy(name));
      return desired.services
        .filter(
          (candidate) =>
            candidate.replicas > 0 &&
            !isHealthy(candidate.name) &&
            !hasCompleted(candidate, filterByService(candidate.name)),
        )
        .map((candidate) => candidate.name);
    },

    async startJob({ name, owner, job, interactive }, signal) {
      const project = await loadJobProject(stack, job.service, signal);
      const volumes = project.desired.decryptedJobVolumes?.[jobVolumesKey(job)] ?? job.volumes;
      const hasDependencies = listDependencies(project.desired, job.service ?? '').length > 1;
      const needsLinks = hasDependencies && job.startsDependencies !== false;
      const input = {
        name,
        owner,
        home: stack.home,
        ...project,
        service: job.service,
        ...confineJob(project.desired, { image: job.image, volumes }),
        entrypoint: job.entrypoint,
        command: job.command,
        user: job.user,
        workingDir: job.workingDir,
        environment: await stack.resolveSecrets(job.environment),
        networks: job.networks,
        ...(needsLinks ? { links: listJobLinks(project.desired, job, await listContainers(null, signal)) } : {}),
        ttlMs: job.ttlMs,
        ...(interactive && { interactive }),
      };
      try {
        await oneShots.start(input, signal);
      } catch (error) {
        const image = error instanceof Fault && error.code === 'IMAGE_MISSING' ? error.data['image'] : undefined;
        if (typeof image !== 'string') throw error;
        await (adapters.pull?.(image, signal) ?? runtime.pull(image, signal));
        await oneShots.start(input, signal);
      }
    },
    watchJob(name, onLine, signal, onStart) {
      onStart?.();
      return oneShots.watch(name, onLine, signal);
    },
    findJob: (name, signal) => oneShots.find(name, signal),
    killJob: (name, signal) => oneShots.kill(name, signal),
    removeJob: (name, signal) => oneShots.remove(name, signal),

    async exec(request, onLine, signal) {
      const { id } = await findRunningContainer(request.service, signal);
      const environment = await stack.resolveSecrets(request.environment);
      return runMarkedCommand(runtime, id, { ...request, environment }, onLine, signal);
    },
    ...createMarkedCommandPorts(async function* (service, signal) {
      for (const { id } of filterAlive(await listContainers(service, signal))) yield { engine: runtime, id };
    }),
  };
}

export async function loadJobProject(
  stack: HookStack,
  service: string | null,
  signal: AbortSignal,
): Promise<JobProject> {
  return stack.prepareJob?.(service, signal) ?? { desired: stack.jobs.desired, model: await stack.jobs.model(signal) };
}

/** Throws if the stack has no such service. Otherwise a misspelled service would look like one with no replicas. */
export function assertServiceExists({ desired, jobs, extraServices }: HookStack, service: string): void {
  if ([desired, jobs.desired].some(({ services }) => services.some((candidate) => candidate.name === service))) return;
  if (extraServices?.includes(service)) return;
  throw new Fault('HOOK_FAILED', `the stack has no service ${service}`, { data: { service } });
}

/** The ports that the controller serves itself, whatever the stack's runtime is. */
export function createControllerPorts(
  adapters: Pick<HookAdapters, 'http'>,
  stack: HookStack,
): Pick<HookPorts, 'http' | 'backup' | 'loadJobSecrets'> {
  return {
    async loadJobSecrets(job, signal) {
      await stack.resolveSecrets(job.environment);
      await loadJobProject(stack, job.service, signal);
    },
    async http(call, signal) {
      const { url = call.url, body = '' } = await stack.resolveSecrets({ url: call.url, body: call.body ?? '' });
      const headers = await stack.resolveSecrets(call.headers);
      return adapters.http({ ...call, url, headers, body: call.body === null ? null : body }, signal);
    },
    backup(reason, signal, untilMs) {
      if (!stack.backup) throw new Fault('HOOK_FAILED', 'cannot run the backup action: backups are not configured');
      return stack.backup(reason, signal, untilMs);
    },
  };
}

/** A one-shot service that exited successfully counts as healthy. */
function hasCompleted(service: DesiredService, containers: readonly ObservedContainer[]): boolean {
  if (service.oneShot === false || service.hasHealthcheck) return false;
  return (
    containers.length > 0 && containers.every((container) => container.state === 'exited' && container.exitCode === 0)
  );
}
