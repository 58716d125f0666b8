// Observations of a node of which only one half could be read: its engine, or its Swarm through another manager.
import type { Fault } from '../fault.ts';
import { EMPTY_ENGINE, type Observed } from '../state/observed.ts';
import type { Placement } from '../state/placement.ts';
import type { ObservedSwarm } from '../swarm/objects.ts';
import { indexObserved, type ObservedIndex } from './observed-index.ts';

/**
 * Returns the error that keeps the observation from showing a stack, or null. `placements` say whether the stack runs
 * on Compose or on Swarm, as git declares it and as it is deployed.
 */
export function findObservationFault(
  { engineFault, swarmFault }: Pick<Observed, 'engineFault' | 'swarmFault'>,
  ...placements: readonly (Placement | null | undefined)[]
): Fault | null {
  for (const placement of placements) {
    const fault = placement && (placement.runtime === 'swarm' ? swarmFault : engineFault);
    if (fault) return fault;
  }
  return null;
}

/**
 * Indexes an observation in which only the Swarm could be read. Reading the engine's containers, networks, volumes or
 * images throws `engineFault`, so that no caller can take them for empty lists.
 */
export function indexSwarmOnly(swarm: ObservedSwarm, engineFault: Fault, atMs: number): ObservedIndex {
  const guard = <T extends object>(known: Partial<T>, unknown: readonly (keyof T)[]): T => {
    const get = (): never => {
      throw engineFault;
    };
    for (const key of unknown) Object.defineProperty(known, key, { get, enumerable: true });
    return known as T;
  };
  const lists = ['containers', 'networks', 'volumes', 'images'] as const;
  const observed = guard<Observed>({ atMs, swarm, engineFault }, lists);
  return guard<ObservedIndex>({ observed }, ['networksByName', ...lists]);
}

/** Shows an engine that could not be read as empty. The caller must skip each stack that has an observation fault. */
export function assumeEmptyEngine(index: ObservedIndex): ObservedIndex {
  const { atMs, swarm, engineFault } = index.observed;
  if (!engineFault || !swarm) return index;
  return indexObserved({ ...EMPTY_ENGINE, atMs, swarm, engineFault });
}
