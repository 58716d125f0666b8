// Tracks what an unfinished operation has begun, so that whichever deploy ends it runs its post phases.
import type { Attempt } from '../state/applied.ts';
import type { HookPhase } from './phase.ts';
import { listOwnPhases } from './select-phases.ts';

/** A heal changes no version, and a restore that fails is undone by its own journal. */
const getVersionChange = ({ operation }: Attempt): Attempt['changedBy'] =>
  operation === 'heal' || operation === 'restore' ? undefined : operation;

/** Store the result before the attempt runs a pre hook. */
export function withOwedPhases(attempt: Attempt): Attempt {
  const own = listOwnPhases(getVersionChange(attempt) ?? 'heal').after;
  return { ...attempt, owedPhases: [...new Set([...(attempt.owedPhases ?? []), ...own])] };
}

/** Store the result before the attempt changes containers. */
export function withChangedContainers(attempt: Attempt): Attempt {
  const changedBy = getVersionChange(attempt);
  return { ...withOwedPhases(attempt), touched: true, ...(changedBy ? { changedBy } : {}) };
}

/** An older record does not store what it owes, but its progress tells. */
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
