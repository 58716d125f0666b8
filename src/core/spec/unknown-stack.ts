// The errors for a stack name that is not in the commit or is not deployed.

import { Fault } from '../fault.ts';
import { formatRevision, type Revision } from '../state/revision.ts';
import { hasErrors, summarizeDiagnostics } from './diagnostic.ts';
import { describeDroppedInclude } from './load/dropped-includes.ts';
import type { LoadedFleet } from './loaded.ts';
import { findClosestMatch } from './suggest.ts';

const MAX_LISTED_STACKS = 10;

/** The first error outside any stack, such as in fleet.yaml, with its position. */
export function describeFleetError({ diagnostics }: LoadedFleet): string | null {
  return hasErrors(diagnostics) ? summarizeDiagnostics(diagnostics) : null;
}

export function unknownStackFault(name: string, fleet: LoadedFleet, revision: Revision): Fault {
  const error = describeFleetError(fleet);
  if (error !== null)
    return new Fault('NOT_FOUND', `cannot find stack ${name} at ${formatRevision(revision)}: ${error}`, {
      data: { cure: 'correct that file; `windlass validate` shows the details' },
    });
  const dropped = fleet.droppedIncludes?.find((include) => include.name === name);
  if (dropped) {
    const { reason, help } = describeDroppedInclude(dropped);
    const message = `there is no stack ${name} at ${formatRevision(revision)}; ${dropped.file} is skipped: ${reason}`;
    return new Fault('NOT_FOUND', message, { data: { cure: help } });
  }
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
