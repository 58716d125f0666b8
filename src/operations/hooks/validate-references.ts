// Validates the services, networks and volumes that hooks and jobs refer to against the resolved Compose project.

import { flattenActions, getDefinition, type HookAction } from '../../core/hook/action.ts';
import type { ContainerJob } from '../../core/hook/job.ts';
import { parseJobMount } from '../../core/hook/mount.ts';
import { type HookPhase, isPrePhase } from '../../core/hook/phase.ts';
import { checkRenderedHooks, renderHooks, withUnhookedJobs } from '../../core/render/hooks.ts';
import { type Diagnostic, sortDiagnostics } from '../../core/spec/diagnostic.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { didYouMean, formatNameList } from '../../core/spec/suggest.ts';
import { unknownServiceDiagnostic } from '../../core/spec/validate/check-hooks.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { Dependencies } from '../dependencies.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import { type HookField, locateHookField, type UnlocatedDiagnostic } from './locate-field.ts';
import { validateSwarmAction } from './validate-swarm.ts';

const cache = new WeakMap<
  Desired,
  { readonly stack: LoadedStack; readonly atMs: number; readonly diagnostics: readonly Diagnostic[] }
>();

/**
 * Drops `manual` and `schedule` from the jobs. A temporary stack, as for a drill or rehearsal, never runs such jobs,
 * and may lack their services.
 */
const withoutTriggers = (stack: LoadedStack): LoadedStack => ({
  ...stack,
  jobs: Object.fromEntries(
    Object.entries(stack.jobs).map(([name, { manual: _manual, schedule: _schedule, ...job }]) => [name, job]),
  ),
});

/** Validates all phases before a deploy, so that an error does not first appear during a rollback or an uninstall. */
export async function validateHooks(
  deps: Dependencies,
  stack: LoadedStack,
  snapshot: FleetSnapshot,
  desired: Desired,
): Promise<readonly Diagnostic[]> {
  if (Object.keys(withUnhookedJobs(stack).hooks).length === 0) return [];
  const applied = deps.store.applied(stack.name);
  const cached = cache.get(desired);
  const atMs = applied?.atMs ?? 0;
  if (cached?.stack === stack && cached.atMs === atMs) return cached.diagnostics;
  const isCopy = desired.sandbox !== undefined || deps.source.variant(snapshot.revision.commit)?.only !== undefined;
  const diagnostics = [
    ...checkRenderedHooks(withUnhookedJobs(stack), snapshot.fleet.stacks),
    ...(
      await validateHookReferences(deps, isCopy ? withoutTriggers(stack) : stack, snapshot, desired, { applied })
    ).filter(({ severity }) => severity === 'error'),
  ];
  cache.set(desired, { stack, atMs, diagnostics });
  return diagnostics;
}

/**
 * Reports invalid references, but not template errors. If `deployed` is null, the deployed state is unknown. An unknown
 * service in a pre phase is then only a warning, because the deployed revision may still have it.
 */
export async function validateHookReferences(
  deps: Pick<Dependencies, 'source' | 'settings'>,
  stack: LoadedStack,
  snapshot: FleetSnapshot,
  desired: Desired,
  deployed: { readonly applied: Applied | null } | null,
): Promise<readonly Diagnostic[]> {
  const applied = deployed?.applied ?? null;
  const checked = withUnhookedJobs(stack);
  const diagnostics = (Object.keys(checked.hooks) as HookPhase[]).flatMap((phase) =>
    flattenActions(renderHooks(checked, snapshot.fleet.stacks, phase).actions).flatMap((action) =>
      [
        ...validateAction(
          stack,
          phase,
          action,
          desired,
          applied,
          deployed === null && isPrePhase(phase) ? 'warning' : 'error',
        ),
        ...(desired.swarm ? validateSwarmAction(phase, action, desired.swarm) : []),
      ].map((diagnostic) => ({ ...diagnostic, where: `${phase}, action ${action.id} (${action.name})` })),
    ),
  );
  const located = diagnostics.map(async ({ location, where, ...diagnostic }): Promise<Diagnostic> => {
    const place = await locateHookField(deps, stack, snapshot, location);
    return place === null
      ? { ...diagnostic, summary: `${where}: ${diagnostic.summary}`, place: stack.place, stack: stack.name }
      : { ...diagnostic, place, stack: stack.name };
  });
  // Sorting also removes duplicates, so a job used in several phases is reported once.
  return sortDiagnostics(await Promise.all(located));
}

function validateAction(
  { declaredServices = [] }: LoadedStack,
  phase: HookPhase,
  action: HookAction,
  desired: Desired,
  applied: Applied | null,
  severity: Diagnostic['severity'],
): readonly UnlocatedDiagnostic[] {
  const diagnostics: UnlocatedDiagnostic[] = [];
  const services = desired.services.map((service) => service.name);
  const checkService = (
    service: string,
    validNames: readonly string[],
    location: HookField,
    level: Diagnostic['severity'],
  ): void => {
    if (!validNames.includes(service))
      diagnostics.push({ ...unknownServiceDiagnostic(service, validNames, undefined, level), location });
  };
  const locateInAction = (path: HookField['path'], of: HookField['of'] = 'value'): HookField => ({
    in: 'action',
    phase,
    id: action.id,
    path,
    of,
  });
  // A pre phase runs while the previously deployed services still exist.
  const deployed = isPrePhase(phase) ? (applied?.desired.services.map((service) => service.name) ?? []) : [];
  const allServices = [...new Set([...services, ...deployed])];
  for (const { service, path, of } of getDefinition(action).listServices(action))
    checkService(service, allServices, locateInAction(path, of), severity);
  for (const [service, target] of Object.entries(action.kind === 'scale' ? action.targets : {}))
    if (typeof target === 'number' && target > 0 && isOneShot(service, desired, applied) === true)
      diagnostics.push({
        severity: 'error',
        code: 'ONE_SHOT_SCALED',
        summary: `\`${service}\` is a one-shot service: scaling it to ${target} would run it again`,
        detail: 'expected 0, "ref+hook://previous" or a service that keeps running',
        help: 'use a job for work that must run again',
        location: locateInAction(['scale', service], 'key'),
      });
  if (action.kind !== 'job') return diagnostics;
  const { job } = action;
  const location: HookField = { in: 'job', job: job.name, path: ['service'], of: 'value' };
  if (job.context === 'exec') checkService(job.service, allServices, location, severity);
  if (job.context !== 'container') return diagnostics;
  // The project lacks the networks and volumes of a profile that is not enabled, so only the job's run checks them.
  if (job.service !== null && !services.includes(job.service) && declaredServices.includes(job.service))
    return diagnostics;
  // A job container is created from the new revision, so its service must exist there.
  if (job.service !== null) checkService(job.service, services, location, 'error');
  return [...diagnostics, ...validateJobResources(job, desired)];
}

/** A service is one-shot if it is declared so, or if it exited successfully when deployed. Returns null if unknown. */
export function isOneShot(service: string, desired: Desired, applied: Applied | null): boolean | null {
  const declared = desired.services.find((candidate) => candidate.name === service)?.oneShot ?? null;
  const role = applied && Object.hasOwn(applied.roles, service) ? applied.roles[service] : undefined;
  return declared ?? (role === undefined ? null : role === 'completed');
}

/** Reports the networks and volumes that a job uses but the project does not declare. */
function validateJobResources(job: ContainerJob, desired: Desired): readonly UnlocatedDiagnostic[] {
  const diagnostics: UnlocatedDiagnostic[] = [];
  const checkResource = (
    kind: 'network' | 'volume',
    name: string,
    declared: readonly string[],
    index: number,
  ): void => {
    if (declared.includes(name)) return;
    diagnostics.push({
      severity: 'error',
      code: kind === 'network' ? 'NETWORK_UNKNOWN' : 'VOLUME_UNKNOWN',
      summary: `unknown ${kind} \`${name}\``,
      detail: declared.length > 0 ? `expected one of ${formatNameList(declared)}` : `the project declares no ${kind}s`,
      ...didYouMean(name, declared),
      location: { in: 'job', job: job.name, path: [`${kind}s`, index], of: 'value' },
    });
  };
  const networks = desired.networks.map((network) => network.key);
  for (const [index, network] of (job.networks ?? []).entries()) checkResource('network', network, networks, index);
  const volumes = desired.volumes.map((volume) => volume.key);
  for (const [index, text] of (job.volumes ?? []).entries()) {
    const mount = parseJobMount(text);
    if (mount?.kind === 'volume' && mount.source !== '') checkResource('volume', mount.source, volumes, index);
  }
  return diagnostics;
}
