// Runs the `pre_start` hooks of a sandboxed stack, such as the copy of a drill, as jobs. Compose would give their
// containers raw sockets and unlimited memory, whatever their service has, so it never sees the hooks of such a stack.

import { editModel } from '../../../core/compose/edit-model.ts';
import { type PreStartHook, parseProject } from '../../../core/compose/project.ts';
import { hasPreStartHooks, toPreStartName } from '../../../core/diff/compose-hooks.ts';
import { RUNNING } from '../../../core/diff/containers.ts';
import { Fault } from '../../../core/fault.ts';
import type { Model } from '../../../core/state/desired.ts';
import { sortByStartOrder } from '../../../core/state/start-order.ts';
import type { UpInput } from '../../../ports/container-engine.ts';
import { getStacksDir } from '../../stack-paths.ts';
import { readLogTail } from '../log-tail.ts';
import type { ConvergeRun } from './converge-run.ts';
import { waitForDependency } from './wait.ts';

export const needsPreStartJobs = (run: ConvergeRun, { services, noStart }: UpInput): boolean =>
  run.desired.sandbox !== undefined && !noStart && services.some((name) => hasPreStartHooks(run.getService(name)));

/** Follows Compose's order: all containers are created, and a service's hooks run once its dependencies are ready. */
export async function upWithPreStartJobs(run: ConvergeRun, input: UpInput): Promise<void> {
  const { engine } = run.deps;
  await engine.up({ ...input, noStart: true });
  const project = await run.evaluated.resolved.project(run.signal);
  const services = sortByStartOrder(run.desired.services).filter(({ name }) => input.services.includes(name));
  for (const { name, dependsOn } of services) {
    for (const rule of dependsOn) if (input.services.includes(rule.service)) await waitForDependency(run, name, rule);
    const containers = await run.observeService(name);
    const isExcused = run.evaluated.failedOneShots?.includes(toPreStartName(name));
    if (!isExcused && containers.length > 0 && !containers.some(({ state }) => RUNNING.has(state)))
      for (const [index, hook] of (project.services[name]?.pre_start ?? []).entries())
        await runHook(run, input.model, name, hook, index);
    await engine.up({ ...input, services: [name], forceRecreate: false, noRecreate: true });
  }
}

/** The container of a failed hook stays until the stack is removed, because it shows whether memory ran out. */
async function runHook(
  { deps, desired, signal, note }: ConvergeRun,
  model: Model,
  service: string,
  hook: PreStartHook,
  index: number,
): Promise<void> {
  const label = `pre_start hook ${index + 1} of service ${service}`;
  const key = `${service}.pre-start.${index}`;
  const name = `${desired.project}-${key}`;
  const declared = parseProject(model.text).services[service] ?? {};
  const own = desired.services.find((candidate) => candidate.name === service)!.image;
  const variables = Object.entries({ ...declared.environment, ...hook.environment });
  note(`running ${label}`);
  await deps.jobs.remove(name, signal);
  await deps.jobs.start(
    {
      name,
      owner: name,
      home: getStacksDir(deps.settings.stateDir),
      desired,
      model: withHookService(model, service, key),
      service: key,
      // The model names the exact image that was selected for the service.
      image: hook.image && hook.image !== own ? hook.image : (declared.image ?? own),
      entrypoint: null,
      command: hook.command ?? null,
      user: hook.user ?? null,
      workingDir: hook.working_dir ?? null,
      environment: Object.fromEntries(variables.filter((entry): entry is [string, string] => entry[1] !== null)),
      networks: null,
      volumes: null,
      ttlMs: null,
    },
    signal,
  );
  const exitCode = await deps.jobs.watch(name, () => {}, signal);
  if (exitCode === 0) return deps.jobs.remove(name, signal);
  const data = { service, isPreStart: true, exitCode, log: await readLogTail(deps, name) };
  throw new Fault('ONE_SHOT_FAILED', `${label} exited with code ${exitCode}`, { data });
}

/** Adds a service for the job to inherit from. A hook shares the mounts and networks of its service, but not its limits. */
const withHookService = (model: Model, service: string, key: string): Model =>
  editModel(model, ({ services }) => {
    const { networks, network_mode: mode } = services[service] ?? {};
    services[key] = { volumes_from: [service], ...(networks && { networks }), ...(mode && { network_mode: mode }) };
  });
