// Gives access to the Swarm in an observation, so that a cluster that was not read never looks empty.
import { Fault } from '../fault.ts';
import type { Observed } from '../state/observed.ts';
import type { ObservedSwarm } from './objects.ts';

/** Throws the reason why the cluster could not be read. */
export function requireSwarm({ swarm, swarmFault }: Observed): ObservedSwarm {
  if (swarm) return swarm;
  throw swarmFault ?? new Fault('SWARM_UNAVAILABLE', 'the Swarm has not been observed yet');
}
