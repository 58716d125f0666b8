// Reduces an evaluation's diff to the changes that are safe in any heal that covers only part of a stack.

import { listProjectContainers } from '../../core/diff/containers.ts';
import { listLeavingWriters } from '../../core/diff/leaving-writers.ts';
import { replacesContainer, selectSafeRepairs } from '../../core/diff/safe-repairs.ts';
import { findPinnedImage } from '../../core/images/pins.ts';
import { listStoppedServices } from '../../core/state/applied.ts';
import type { DesiredService } from '../../core/state/desired.ts';
import { listBackupStops } from '../../state/stops.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { areFilesWritten } from '../mounted-files/tracked-files.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';

export function hasServerDown(
  deps: Dependencies,
  { name, applied, index }: Pick<EvaluatedStack, 'name' | 'applied' | 'index'>,
): boolean {
  if (!applied) return false;
  const stopped = listBackupStops(deps, name);
  const running = listProjectContainers(index, applied.project).filter(({ state }) => state === 'running');
  return applied.desired.services.some(
    ({ name, replicas }) =>
      applied.roles[name] === 'running' &&
      !stopped.has(name) &&
      running.filter(({ service }) => service === name).length < replicas,
  );
}

/** A service that needs a held one could only wait for it or fail, unless that one still runs. */
function listHeldServices({ stakes = [], resolved: { desired }, index }: EvaluatedStack): readonly string[] {
  const held = stakes.flatMap(({ services }) => services);
  if (held.length === 0) return [];
  const running = listProjectContainers(index, desired.project).filter(({ state }) => state === 'running');
  const down = held.filter((name) => !running.some(({ service }) => service === name));
  const waiting = desired.services.filter(({ dependsOn }) =>
    dependsOn.some(({ service, condition }) => down.includes(service) && condition !== 'service_started'),
  );
  return [...held, ...waiting.map(({ name }) => name)];
}

/** Keeps the safe repairs of all services but the `excluded` ones and those that the start check holds. */
export function planPartialHeal(
  ctx: OperationContext,
  evaluated: EvaluatedStack,
  excluded: Iterable<string>,
  mayCreate: (service: DesiredService) => boolean = () => true,
): EvaluatedStack {
  const { applied, diff, images, index, resolved, stack } = evaluated;
  // A partial heal neither pulls images nor writes files.
  const hasInputs = (service: DesiredService): boolean => {
    // On Swarm, the nodes pull the images, and the files are configs.
    if (resolved.desired.swarm) return true;
    const pin = images.pins[service.name];
    const isAppliedImage = pin !== undefined && findPinnedImage(index, pin) !== undefined;
    return isAppliedImage && (service.mounts.length === 0 || areFilesWritten(ctx.deps, stack));
  };
  // A partial heal stops nothing, so it must not bring a service back beside the one that has taken over its data.
  const replaced = new Set(diff.changes.filter(replacesContainer).map(({ id }) => id));
  const containers = listProjectContainers(index, resolved.desired.project);
  const superseded = resolved.desired.services
    .filter((service) => listLeavingWriters(resolved.desired, containers, service).some(({ id }) => replaced.has(id)))
    .map(({ name }) => name);
  const changes = selectSafeRepairs({
    desired: resolved.desired,
    applied,
    changes: diff.changes,
    excluded: new Set([
      ...excluded,
      ...superseded,
      ...listHeldServices(evaluated),
      ...listStoppedServices(ctx.deps.store.attempt(evaluated.name)),
      ...listBackupStops(ctx.deps, evaluated.name, containers),
    ]),
    mayCreate: (service) => mayCreate(service) && hasInputs(service),
  });
  return { ...evaluated, diff: { ...diff, changes } };
}
