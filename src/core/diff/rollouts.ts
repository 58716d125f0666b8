// Adds to a diff how each service with a `deploy.update_config` is replaced.
import type { StackDiff } from './change.ts';
import { listProjectContainers } from './containers.ts';
import type { DiffInput } from './context.ts';
import { diffNetworks } from './networks.ts';
import { chooseRollout, declaresUpdateConfig, listUpdateWarnings } from './update-config.ts';

/** Replacing a network disconnects all its containers at once, whatever else the diff says about them. */
export function listRecreatedNetworks({ desired, index }: Pick<DiffInput, 'desired' | 'index'>): ReadonlySet<string> {
  const containers = listProjectContainers(index, desired.project);
  const { changed, altered, displaced } = diffNetworks(desired, index, containers, () => {}, []);
  return new Set([
    ...changed,
    ...altered,
    ...[...displaced].flatMap(([{ name }, successors]) => [name, ...successors]),
  ]);
}

export function describeRollouts(input: DiffInput, diff: StackDiff): StackDiff {
  const { desired, index } = input;
  const created = new Set(
    diff.changes.filter(({ repair }) => repair === 'create' || repair === 'recreate').map(({ service }) => service),
  );
  const services = desired.services.filter((service) => created.has(service.name) && declaresUpdateConfig(service));
  if (services.length === 0) return diff;
  const seen = {
    containers: listProjectContainers(index, desired.project),
    recreatedNetworks: listRecreatedNetworks(input),
  };
  const orders = new Map(services.map((service) => [service.name, chooseRollout(desired, service, seen)?.order]));
  return {
    ...diff,
    changes: diff.changes.map((change) => {
      const order = change.repair === 'recreate' ? orders.get(change.service) : undefined;
      return order ? { ...change, order } : change;
    }),
    warnings: [...diff.warnings, ...services.flatMap((service) => listUpdateWarnings(desired, service, seen))],
  };
}
