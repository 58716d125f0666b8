// Finds the deployed stacks that git no longer declares, and decides whether pruning them needs confirmation.
import { createHash } from 'node:crypto';
import { Fault } from '../../core/fault.ts';
import type { LoadedFleet } from '../../core/spec/loaded.ts';
import type { Applied } from '../../core/state/applied.ts';
import { listUndeclared } from './inventory.ts';

export interface PrunePlan {
  /** The stacks whose containers and networks are to be removed. Volumes are never pruned. */
  readonly removable: readonly Applied[];
  /** The stacks that are kept because they set `prune: false`. */
  readonly kept: readonly Applied[];
  /** Why the operator must confirm the prune, or null if it may run unattended. */
  readonly guard: string | null;
  /** Identifies the list for `windlass prune --confirm`. */
  readonly digest: string;
}

/** The guard blocks the prune if too many stacks disappear at once, or if the fleet has a load error. */
export function planPrune(fleet: LoadedFleet, applied: readonly Applied[], pruneLimit: number): PrunePlan {
  const undeclared = listUndeclared(fleet, applied);
  const removable = undeclared.filter((record) => record.prune);
  const kept = undeclared.filter((record) => !record.prune);
  const allowed = Math.max(1, Math.floor(applied.length * pruneLimit));
  const error = fleet.diagnostics.find((diagnostic) => diagnostic.severity === 'error');
  const guard = error
    ? `cannot load the fleet: ${error.summary}`
    : removable.length > allowed
      ? `${removable.length} of ${applied.length} stacks were removed from git at once; pruning more than ${allowed} needs confirmation`
      : null;
  return { removable, kept, guard, digest: digestPruneList(removable) };
}

/**
 * Plans to prune the named stacks, even with `prune: false`. Throws USAGE for a declared stack and NOT_FOUND for an
 * unknown one.
 */
export function planNamedPrune(fleet: LoadedFleet, applied: readonly Applied[], names: readonly string[]): PrunePlan {
  const undeclared = listUndeclared(fleet, applied);
  const removable = [...new Set(names)].sort().map((name) => {
    const found = undeclared.find((record) => record.stack === name);
    if (found) return found;
    if (fleet.stacks.has(name) || fleet.broken.has(name))
      throw new Fault('USAGE', `cannot prune stack ${name}: git still declares it; remove it from git first`);
    throw new Fault('NOT_FOUND', `cannot prune stack ${name}: no such stack is deployed`);
  });
  return { removable, kept: [], guard: null, digest: digestPruneList(removable) };
}

/** Keeps the guard, which applies to the whole commit. A guarded list stays whole, because its digest is what is confirmed. */
export function narrowPrunePlan(plan: PrunePlan, isIncluded: (stack: string) => boolean): PrunePlan {
  if (plan.guard !== null) return plan;
  const removable = plan.removable.filter(({ stack }) => isIncluded(stack));
  const kept = plan.kept.filter(({ stack }) => isIncluded(stack));
  return { removable, kept, guard: null, digest: digestPruneList(removable) };
}

const digestPruneList = (removable: readonly Applied[]): string =>
  createHash('sha256')
    .update(JSON.stringify(removable.map((record) => [record.stack, record.desired.digest]).sort()))
    .digest('hex')
    .slice(0, 16);
