// Removes the stack's old networks whose name, subnet or bridge a new network needs. Compose creates a network before it
// removes any other, and so cannot do this.

import { isDisplacement, type Stage } from '../../../core/diff/stages.ts';
import { sortByStartOrder } from '../../../core/state/start-order.ts';
import type { ConvergeRun } from './converge-run.ts';

/** Whether the stage creates a network anew. The stages before the first such one leave the old networks in service. */
export const recreatesNetwork = (run: ConvergeRun, stage: Stage): boolean =>
  [...stage.services].some((name) =>
    run.getService(name).networks.some((network) => run.recreatedNetworks.has(network.name)),
  );

/** After a failure or a crash, the next diff finds the networks missing and recreates their containers. */
export async function removeDisplacedNetworks(run: ConvergeRun): Promise<void> {
  const displaced = run.changes.filter(isDisplacement);
  if (displaced.length === 0) return;
  const { engine } = run.deps;
  const isDisplaced = (network: { readonly id: string }): boolean => displaced.some(({ id }) => id === network.id);
  // Load the model before anything stops, because that can fail.
  await run.buildUpInput([]);
  const replaced = run.listContainersOf(
    run.changes.filter(({ repair, cause }) => repair === 'recreate' || cause === 'scaled-down'),
  );
  // A service stops before its dependencies, and while its drain and `pre_stop` hooks can still reach them.
  for (const { name } of sortByStartOrder(run.desired.services).toReversed()) {
    const stopping = replaced.filter(({ service, networks }) => service === name && networks.some(isDisplaced));
    if (stopping.length === 0) continue;
    run.note(`stopping ${name}, whose network is replaced`);
    await run.makeWay(stopping);
  }
  for (const { id, networks } of await run.observeContainers())
    for (const network of networks.filter(isDisplaced)) await engine.disconnect(id, network.id, run.signal);
  for (const change of displaced) {
    run.beginChange(change);
    if (change.id) await engine.removeNetwork(change.id, run.signal);
  }
}
