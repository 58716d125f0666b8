// The errors for a stack name that is not in the commit or is not deployed.
import { Fault } from '../fault.ts';
import { formatRevision, type Revision } from '../state/revision.ts';
import type { LoadedFleet } from './loaded.ts';
import { findClosestMatch } from './suggest.ts';

const MAX_LISTED_STACKS = 10;

export function unknownStackFault(name: string, fleet: LoadedFleet, revision: Revision): Fault {
  const known = [...fleet.stacks.keys(), ...fleet.broken.keys()].sort();
  const suggestion =
    findClosestMatch(name, known) ?? known.find((candidate) => candidate.includes(name) || name.includes(candidate));
  return new Fault(
    'NOT_FOUND',
    `there is no stack ${name} at ${formatRevision(revision)}${suggestion === undefined ? '' : `; did you mean ${suggestion}?`}`,
    { data: { known: known.slice(0, MAX_LISTED_STACKS) } },
  );
}

export const stackNotDeployedFault = (name: string): Fault =>
  new Fault('NOT_FOUND', `stack ${name} is not deployed; deploy it with \`windlass apply --stack ${name}\``);
