// Adds to a diff the containers that must stop before a one-shot runs, because it could rewrite or copy their open files.
import { getNodeName } from '../state/stack-id.ts';
import { findWrittenUse, listServiceUses, listSuccessors } from '../storage/service-uses.ts';
import { listContainerUses } from '../storage/uses.ts';
import type { Change, StackDiff } from './change.ts';
import { listProjectContainers, RUNNING } from './containers.ts';
import type { DiffInput } from './context.ts';
import { isOneShot } from './safe-repairs.ts';
import { isDueToRun, isReplacement, listAwaitedOneShots } from './stages.ts';

export function describeEarlyStops(input: DiffInput, diff: StackDiff): StackDiff {
  const { desired, applied, index } = input;
  if (!diff.changes.some(isReplacement)) return diff;
  const containers = listProjectContainers(index, desired.project);
  const listOneShots = (change: Change): readonly string[] => {
    const container = containers.find(({ id }) => id === change.id);
    if (!container || !RUNNING.has(container.state) || change.order === 'start-first') return [];
    const { service } = change;
    const isRemoved = change.repair === 'remove' && applied !== null;
    const definition = (isRemoved ? applied.desired : desired).services.find(({ name }) => name === service);
    if (!definition || isOneShot(applied, definition)) return [];
    // A renamed service has its `depends_on`, and any setting that exempts it from early stops, under its new name.
    const names = isRemoved ? listSuccessors(applied.desired, desired, index, service) : [service];
    const awaited = [
      ...names.flatMap((name) => listAwaitedOneShots(desired, name)),
      ...(isRemoved ? listAwaitedOneShots(applied.desired, service) : []),
    ];
    const open = listContainerUses([container], index, { node: getNodeName(desired.stack) });
    const oneShots = [...new Set(awaited)].filter(
      (name) =>
        isDueToRun(name, diff.changes, containers) && findWrittenUse(open, listServiceUses(desired, index, name)),
    );
    return oneShots.length > 0 && names.some((name) => input.stopsForOneShots?.(name) === false) ? [] : oneShots;
  };
  return {
    ...diff,
    changes: diff.changes.map((change) => {
      // Surplus replicas of a replaced service have the same files open.
      const isSurplus = change.cause === 'scaled-down';
      const replacement = isSurplus
        ? diff.changes.find((other) => other.service === change.service && isReplacement(other))
        : change;
      const stopsBefore =
        replacement && isReplacement(replacement) ? listOneShots({ ...replacement, id: change.id }) : [];
      return stopsBefore.length > 0 ? { ...change, stopsBefore } : change;
    }),
  };
}
