// Decides whether a one-shot service has done its work. The applied record is the evidence, because the exited
// container is disposable: `docker system prune` removes it.

import { isSameDefinition } from '../render/desired-digest.ts';
import type { Applied, Role } from '../state/applied.ts';
import type { Desired, DesiredService } from '../state/desired.ts';
import type { ObservedContainer } from '../state/observed.ts';
import type { ServiceContext } from './context.ts';
import { findImageChange } from './images.ts';

interface States {
  readonly applied: Applied | null;
  readonly desired: Desired;
}

/** Returns the service's role at the end of the last deploy, or undefined if its definition has changed since. */
export function findAppliedRole({ applied }: States, service: DesiredService): Role | undefined {
  return applied && isUnchanged(applied.desired, service) ? applied.roles[service.name] : undefined;
}

function isUnchanged(deployed: Desired, after: DesiredService): boolean {
  const before = deployed.services.find(({ name }) => name === after.name);
  if (!before) return false;
  const isMountUnchanged = ({ target, digest, onChange }: DesiredService['mounts'][number]): boolean =>
    onChange.kind === 'ignore' || before.mounts.some((mount) => mount.target === target && mount.digest === digest);
  return before.replicas === after.replicas && isSameDefinition(before, after) && after.mounts.every(isMountUnchanged);
}

/** Whether the service ran to completion with its current definition. `containers` are those of the service. */
export function hasCompleted(
  states: States,
  service: DesiredService,
  containers: readonly ObservedContainer[],
): boolean {
  return (
    service.oneShot !== false &&
    findAppliedRole(states, service) === 'completed' &&
    containers.every(({ state, exitCode }) => state === 'exited' && exitCode === 0)
  );
}

/** Whether the diff leaves the service alone. Any repair of a completed one-shot would run it again. */
export function staysCompleted(
  context: ServiceContext,
  service: DesiredService,
  containers: readonly ObservedContainer[],
): boolean {
  if (!hasCompleted(context, service, containers)) return false;
  if (containers.length < service.replicas && hasLostData(context)) return false;
  // The one-shot of the abandoned revision may have run last, and its results must be replaced.
  if (context.isReverting && containers.length > 0) return false;
  if (containers.length === 0 && context.images?.updates[service.name]) return false;
  return containers.every((container) => findImageChange(context, service, container) === null);
}

/** After `docker compose down --volumes`, the servers start on empty volumes, which the one-shots must set up again. */
function hasLostData({ applied, desired, index }: ServiceContext): boolean {
  return desired.services.some(
    ({ name, replicas, volumes }) =>
      replicas > 0 && applied?.roles[name] !== 'completed' && volumes.some((volume) => !index.volumes.has(volume)),
  );
}
