// Decides when the containers that a diff removes are removed, and removes them.
import type { Change } from '../../../core/diff/change.ts';
import { hasComposeHooks } from '../../../core/diff/compose-hooks.ts';
import { holdsPortOf, listAwaitedOneShots, type Stage } from '../../../core/diff/stages.ts';
import type { ConvergeRun } from './converge-run.ts';
import { retireContainers } from './retire.ts';

interface Removals {
  /** These may be in the way of anything else. */
  readonly first: readonly Change[];
  /** The containers of undeclared services that stay until the migrations have completed, as after a rename. */
  readonly orphans: readonly Change[];
}

/** Scale-downs are in neither list, because they belong to the stage of their service. */
export function splitRemovals(run: ConvergeRun, stages: readonly Stage[]): Removals {
  const { applied, diff } = run.evaluated;
  const early = stages
    .slice(0, stages.findLastIndex((stage) => stage.migrations.length > 0) + 1)
    .flatMap((stage) => [...stage.services].map((name) => run.getService(name)));
  const canWait = (change: Change): boolean => {
    const container = run.containers.find(({ id }) => id === change.id);
    if (change.cause !== 'service-removed' || !container || !applied || early.length === 0) return false;
    return (
      listAwaitedOneShots(applied.desired, change.service).length > 0 &&
      !early.some((service) => holdsPortOf(container, service)) &&
      !container.networks.some(({ name }) => run.recreatedNetworks.has(name))
    );
  };
  const removals = diff.changes.filter(({ repair, cause }) => repair === 'remove' && cause !== 'scaled-down');
  return { first: removals.filter((change) => !canWait(change)), orphans: removals.filter(canWait) };
}

/** Only Compose can run `pre_stop` hooks. When scaling down, it removes the containers with the highest numbers. */
export const needsComposeScaleDown = (run: ConvergeRun, { cause, service }: Change): boolean =>
  cause === 'scaled-down' && hasComposeHooks(run.getService(service));

export async function removeContainers(run: ConvergeRun, changes: readonly Change[]): Promise<void> {
  const isReplica = ({ cause }: Change): boolean => cause === 'scaled-down' || cause === 'leftover';
  for (const change of changes) {
    run.beginChange(change);
    if (change.id && !isReplica(change)) await run.deps.engine.remove(change.id, run.signal);
  }
  await retireContainers(run, run.listContainersOf(changes.filter(isReplica)));
}
