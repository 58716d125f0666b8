// Decides when the containers that a diff removes are removed, and removes them.
import type { Change } from '../../../core/diff/change.ts';
import { listLeavingWriters } from '../../../core/diff/leaving-writers.ts';
import { isOneShot } from '../../../core/diff/safe-repairs.ts';
import { holdsPortOf, listAwaitedOneShots, type Stage, startsContainer } from '../../../core/diff/stages.ts';
import type { DesiredService } from '../../../core/state/desired.ts';
import type { ObservedContainer } from '../../../core/state/observed.ts';
import type { ConvergeRun } from './converge-run.ts';
import { stopService } from './stop-service.ts';

interface Removals {
  /** The containers that are removed before any other change, because they may be in its way. */
  readonly first: readonly Change[];
  /** The containers of undeclared services that stay until the migrations have completed, as after a rename. */
  readonly orphans: readonly Change[];
}

/**
 * Splits the diff's removals into those that come first and those that wait for the migrations. Scale-downs are in
 * neither list, because they happen when their service is updated.
 */
export function splitRemovals(run: ConvergeRun, stages: readonly Stage[]): Removals {
  const { applied, diff } = run.evaluated;
  const early = stages
    .slice(0, stages.findLastIndex((stage) => stage.migrations.length > 0) + 1)
    .flatMap((stage) => [...stage.services].map((name) => run.getService(name)));
  const leaving = listPredecessors(run, early);
  const canWait = (change: Change): boolean => {
    const container = run.containers.find(({ id }) => id === change.id);
    if (change.cause !== 'service-removed' || !container || !applied || early.length === 0) return false;
    return (
      !leaving.includes(container) &&
      listAwaitedOneShots(applied.desired, change.service).length > 0 &&
      !early.some((service) => holdsPortOf(container, service)) &&
      !container.networks.some(({ name }) => run.recreatedNetworks.has(name))
    );
  };
  const removals = diff.changes.filter(({ repair, cause }) => repair === 'remove' && cause !== 'scaled-down');
  return { first: removals.filter((change) => !canWait(change)), orphans: removals.filter(canWait) };
}

/**
 * Lists the containers whose data one of `services` is about to take over. One-shots take over nothing, because a
 * migration runs beside the old version by design.
 */
function listPredecessors(run: ConvergeRun, services: readonly DesiredService[]): readonly ObservedContainer[] {
  const awaited = run.desired.services.flatMap(({ name }) => listAwaitedOneShots(run.desired, name));
  return services
    .filter((service) => !isOneShot(run.evaluated.applied, service) && !awaited.includes(service.name))
    .filter(({ name }) => run.changes.some((change) => change.service === name && startsContainer(change)))
    .flatMap((service) => listLeavingWriters(run.desired, run.containers, service));
}

/** Stops the containers that are replaced later, and hand their data over to a service of this stage. */
export async function stopPredecessors(run: ConvergeRun, stage: Stage): Promise<void> {
  const replaced = run.listContainersOf(run.changes.filter(({ repair }) => repair === 'recreate'));
  const services = [...stage.services].map((name) => run.getService(name));
  const leaving = listPredecessors(run, services);
  const stopping = replaced.filter((container) => leaving.includes(container));
  for (const [name, containers] of Map.groupBy(stopping, ({ service }) => service)) {
    run.note(`stopping ${name}, which hands its data over`);
    await run.makeWay(containers);
  }
}

export async function removeContainers(run: ConvergeRun, changes: readonly Change[]): Promise<void> {
  const isReplica = ({ cause }: Change): boolean => cause === 'scaled-down' || cause === 'leftover';
  for (const change of changes) {
    run.beginChange(change);
    if (!isReplica(change)) await stopService(run, run.listContainersOf([change]), 'discard');
  }
  await stopService(run, run.listContainersOf(changes.filter(isReplica)), 'retire');
}
