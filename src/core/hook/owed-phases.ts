// Tracks which post hooks an unfinished deploy still owes, because it has run pre hooks or changed containers.
// Whichever deploy ends it then runs those post hooks.
import type { Attempt } from '../state/applied.ts';
import type { HookPhase } from './phase.ts';
import { listOwnPhases } from './select-phases.ts';

/**
 * Returns the attempt's operation if it counts as a change of version. A heal changes no version, and a restore that
 * fails is undone by its own journal.
 */
const getVersionChange = ({ operation }: Attempt): Attempt['changedBy'] =>
  operation === 'heal' || operation === 'restore' ? undefined : operation;

/** Adds the post phases of the attempt's operation to those that it owes. Store the result before a pre hook runs. */
export function withOwedPhases(attempt: Attempt): Attempt {
  const own = listOwnPhases(getVersionChange(attempt) ?? 'heal').after;
  return { ...attempt, owedPhases: [...new Set([...(attempt.owedPhases ?? []), ...own])] };
}

/**
 * Marks the deploy attempt as having changed containers and owing its post phases. Store the result before any
 * container is changed.
 */
export function withChangedContainers(attempt: Attempt): Attempt {
  const changedBy = getVersionChange(attempt);
  return { ...withOwedPhases(attempt), touched: true, ...(changedBy ? { changedBy } : {}) };
}

/** Fills in `owedPhases` for a record from an older version, by how far the attempt had got. */
function upgradeAttempt(attempt: Attempt): Attempt {
  if (attempt.owedPhases) return attempt;
  if (attempt.touched) return withChangedContainers(attempt);
  const hasRunHooks = attempt.completedPhases.length > 0 || attempt.lastFault?.code === 'HOOK_FAILED';
  return hasRunHooks ? withOwedPhases(attempt) : attempt;
}

export function listOwedPhases(attempt: Attempt | null): readonly HookPhase[] {
  if (!attempt) return [];
  const { owedPhases = [], completedPhases } = upgradeAttempt(attempt);
  return owedPhases.filter((phase) => !completedPhases.includes(phase)) as readonly HookPhase[];
}

/** Returns the unfinished operation that last changed containers. */
export const findUnfinishedChange = (attempt: Attempt | null): Attempt['changedBy'] =>
  attempt ? upgradeAttempt(attempt).changedBy : undefined;
