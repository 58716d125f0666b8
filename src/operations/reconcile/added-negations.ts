// Refuses a commit that adds an exclusion with a `!`. A stack that is deployed or archived with one goes on as it is.
import { ignoreFault } from '../../core/fault.ts';
import type { Diagnostic } from '../../core/spec/diagnostic.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { checkNegatedExclusions, refuseNegation } from '../../core/spec/negated-exclusions.ts';
import { loadBackupSpec } from '../hooks/backup-spec.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import type { FleetAccess } from './node-handover.ts';

export const listNegations = (stack: LoadedStack): readonly Diagnostic[] =>
  [loadBackupSpec(stack), stack.backup].flatMap((settings) =>
    checkNegatedExclusions(settings ?? {}, () => stack.place),
  );

export async function listAddedNegations(
  { deps, reader }: FleetAccess,
  stack: LoadedStack,
  snapshot: FleetSnapshot,
): Promise<readonly Diagnostic[]> {
  const negations = snapshot.origin === 'git' ? listNegations(stack) : [];
  if (negations.length === 0) return [];
  const applied = deps.store.applied(stack.name);
  const deployed = applied && (await reader.read(applied.revision).catch(ignoreFault))?.fleet.stacks.get(stack.name);
  // Without the deployed settings, nothing shows that the commit has added anything.
  if (applied && !deployed) return [];
  const known = new Set(deployed ? listNegations(deployed).map(({ summary }) => summary) : []);
  return negations
    .filter(({ summary }) => !known.has(summary))
    .map((negation) => ({ ...refuseNegation(negation), stack: stack.name }));
}
