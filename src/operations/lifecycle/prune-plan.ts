// Finds the deployed stacks that git no longer declares, and decides whether pruning them needs confirmation.
//
// The prune limit holds back only the nodes that exceed it. Otherwise the stacks that wait to be removed from a dead
// node would add up, and block the prunes on all others. A manual run asks as soon as any node exceeds it, because the
// operator confirms one list for all nodes.

import { createHash } from 'node:crypto';
import { Fault } from '../../core/fault.ts';
import type { LoadedFleet } from '../../core/spec/loaded.ts';
import { describeFleetError } from '../../core/spec/unknown-stack.ts';
import type { Applied } from '../../core/state/applied.ts';
import { DEFAULT_RUNTIME } from '../../core/state/placement.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { listUndeclared } from '../../state/inventory.ts';
import type { Dependencies } from '../dependencies.ts';
import { listActiveHolds } from '../guards/active-holds.ts';
import { isRolledBack, readRollback } from '../reconcile/wanted-version.ts';

export interface PrunePlan {
  /** The stacks whose containers and networks are to be removed. Volumes are never pruned. */
  readonly removable: readonly Applied[];
  /** The stacks that are kept because they set `prune: false`. */
  readonly kept: readonly Applied[];
  /** Why the operator must confirm the prune, or null if it may run unattended. */
  readonly guard: string | null;
  /** The nodes whose prune needs confirmation, and why. If this is absent, `guard` applies to all nodes. */
  readonly nodeGuards?: ReadonlyMap<string, string>;
  /** Identifies the list for `windlass prune --confirm`. */
  readonly digest: string;
}

/**
 * Plans the prune. It needs confirmation (`guard`) if too many stacks disappear at once, if an operator has kept one of
 * them from following git, or if the fleet has a load error.
 */
export function planPrune(deps: Dependencies, fleet: LoadedFleet, applied: readonly Applied[]): PrunePlan {
  const undeclared = listUndeclared(fleet, applied);
  const removable = undeclared.filter((record) => record.prune);
  const kept = undeclared.filter((record) => !record.prune);
  const error = describeFleetError(fleet);
  const nodeGuards = new Map([
    ...removable.flatMap(({ stack }) => {
      const hold = describeOperatorHold(deps, stack);
      return hold ? [[getNodeName(stack), `${stack} was removed from git while it is ${hold}`] as const] : [];
    }),
    ...findExceededLimits(applied, removable, deps.settings.pruneLimit),
  ]);
  const guard = error ? `cannot load the fleet: ${error}` : ([...nodeGuards.values()][0] ?? null);
  return { removable, kept, guard, ...(error ? {} : { nodeGuards }), digest: digestPruneList(removable) };
}

/** A suspension and a held rollback both promise that no commit changes what runs. */
function describeOperatorHold(deps: Dependencies, stack: string): string | null {
  const holds = listActiveHolds(deps.store.holds(stack), deps.clock.nowMs());
  if (holds.some(({ kind }) => kind === 'suspended')) return 'suspended';
  return isRolledBack(deps, stack) && readRollback(deps, stack)?.isHeld ? 'held at an older version' : null;
}

/** Returns why the controller must not prune on this node. A guard on one node does not block the others. */
export const findNodeGuard = ({ guard, nodeGuards }: PrunePlan, node: string): string | null =>
  nodeGuards ? (nodeGuards.get(node) ?? null) : guard;

/**
 * The limit applies to each node, or a large fleet could lose a small node unnoticed. One stack per node is always
 * allowed, unless those exceptions could add up to more than the limit of the whole fleet.
 */
function findExceededLimits(
  applied: readonly Applied[],
  removable: readonly Applied[],
  limit: number,
): ReadonlyMap<string, string> {
  const describeExcess = (removed: number, total: number, place: string): string | null => {
    const allowed = Math.max(1, Math.floor(total * limit));
    return removed > allowed
      ? `${removed} of ${total} stacks${place} were removed from git at once; pruning more than ${allowed} needs confirmation`
      : null;
  };
  const guards = new Map<string, string>();
  if (removable.length === 0) return guards;
  const byNode = Map.groupBy(applied, ({ stack }) => getNodeName(stack));
  const fleetGuard =
    byNode.size > 1 ? describeExcess(countDeclarations(removable), countDeclarations(applied), '') : null;
  for (const [node, { length: removed }] of Map.groupBy(removable, ({ stack }) => getNodeName(stack))) {
    const total = byNode.get(node)?.length ?? 0;
    const guard =
      describeExcess(removed, total, byNode.size > 1 ? ` on node ${node}` : '') ??
      (removed > total * limit ? fleetGuard : null);
    if (guard) guards.set(node, guard);
  }
  return guards;
}

/**
 * Counts the stacks as git declares them: one that runs on several nodes counts once. Its instances have the same
 * project name and the same folder in the repository.
 */
const countDeclarations = (records: readonly Applied[]): number =>
  new Set(records.map(({ stack, project, desired }) => `${project} ${desired.projectDir.split(`/${stack}/tree`)[1]}`))
    .size;

/**
 * Plans to prune the named stacks, even with `prune: false`. Throws NOT_FOUND for an unknown stack, and USAGE for a
 * declared one unless it is declared for another runtime.
 */
export function planNamedPrune(fleet: LoadedFleet, applied: readonly Applied[], names: readonly string[]): PrunePlan {
  const changesRuntime = ({ stack, runtime = DEFAULT_RUNTIME }: Applied): boolean =>
    (fleet.stacks.get(stack)?.runtime ?? runtime) !== runtime;
  const candidates = [...listUndeclared(fleet, applied), ...applied.filter(changesRuntime)];
  const removable = [...new Set(names)].sort().map((name) => {
    const found = candidates.find((record) => record.stack === name);
    if (found) return found;
    if (fleet.stacks.has(name) || fleet.broken.has(name))
      throw new Fault('USAGE', `cannot prune stack ${name}: git still declares it; remove it from git first`);
    throw new Fault('NOT_FOUND', `cannot prune stack ${name}: no such stack is deployed`);
  });
  return { removable, kept: [], guard: null, digest: digestPruneList(removable) };
}

/**
 * Limits the plan to the selected stacks. A plan that needs confirmation stays whole, because that need applies to the
 * whole commit, and the operator confirms the digest of the whole list.
 */
export function narrowPrunePlan(plan: PrunePlan, isIncluded: (stack: string) => boolean): PrunePlan {
  if (plan.guard !== null) return plan;
  const removable = plan.removable.filter(({ stack }) => isIncluded(stack));
  const kept = plan.kept.filter(({ stack }) => isIncluded(stack));
  return { removable, kept, guard: null, digest: digestPruneList(removable) };
}

export const digestPruneList = (removable: readonly Applied[]): string =>
  createHash('sha256')
    .update(JSON.stringify(removable.map((record) => [record.stack, record.desired.digest]).sort()))
    .digest('hex')
    .slice(0, 16);
