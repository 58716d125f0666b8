// Evaluates the few stacks that a commit changes ahead of the resync, so that their deploys do not wait for the fleet.
// The resync follows in any case, and takes over whenever the other stacks could change the result.
import type { ObservedIndex } from '../core/diff/observed-index.ts';
import { assumeEmptyEngine } from '../core/diff/partial-observation.ts';
import { listAffectedStacks } from '../core/plan/affected-stacks.ts';
import type { LoadedFleet } from '../core/spec/loaded.ts';
import type { EvaluatedStack } from '../operations/reconcile/evaluated-stack.ts';
import { filterOutgoing, findClaimConflicts } from '../operations/reconcile/port-and-name-conflicts.ts';
import { listOutgoingStacks } from '../operations/reconcile/prune.ts';
import { stopReplacedCopies } from '../operations/restore/replaced-copies.ts';
import type { FleetSnapshot } from '../operations/source/fleet-reader.ts';
import type { NodeMonitor } from './node-monitor.ts';
import type { NodeScope } from './scope.ts';

/** With more stacks, resolving them takes far longer than the rest of a resync. */
const MAX_EARLY_STACKS = 32;

/** All nodes ask for the same comparison. */
const comparisons = new WeakMap<LoadedFleet, { readonly before: WeakRef<LoadedFleet>; readonly names: readonly string[] }>();

/** Lists the stacks of the node that may go first. It is empty if the commit concerns none, or too many. */
export function selectEarlyStacks({ owns }: NodeScope, before: LoadedFleet, after: LoadedFleet): readonly string[] {
  let comparison = comparisons.get(after);
  if (comparison?.before.deref() !== before) {
    comparison = { before: new WeakRef(before), names: listAffectedStacks(before, after) };
    comparisons.set(after, comparison);
  }
  const names = comparison.names.filter(owns);
  return names.length <= MAX_EARLY_STACKS ? names : [];
}

/** Returns null if only a resync can decide about the stacks. Throws if the node cannot be observed. */
export async function evaluateEarly(
  scope: NodeScope,
  monitor: NodeMonitor,
  snapshot: FleetSnapshot,
  names: readonly string[],
): Promise<readonly EvaluatedStack[] | null> {
  const { deps, ctx, node, abort } = scope;
  const outgoing = listOutgoingStacks(deps, snapshot.fleet);
  // Renames and handovers are decided together with the prune.
  if (filterOutgoing(outgoing, node).pruned.length > 0) return null;
  const index = assumeEmptyEngine(await monitor.observe(names));
  if (index.observed.engineFault || index.observed.swarmFault) return null;
  await stopReplacedCopies(ctx, index, abort);
  const evaluations = await ctx.revisions.evaluate(names, snapshot, index, outgoing);
  if (!evaluations.every((evaluation) => evaluation.kind === 'evaluated')) return null;
  return involvesOtherStacks(scope, snapshot, evaluations, index) ? null : evaluations;
}

function involvesOtherStacks(
  { ctx, owns }: NodeScope,
  { fleet }: FleetSnapshot,
  evaluations: readonly EvaluatedStack[],
  index: ObservedIndex,
): boolean {
  const names = new Set(evaluations.map(({ name }) => name));
  const providers = evaluations.flatMap(({ dependencies }) => dependencies.map(({ stack }) => stack));
  if (providers.some((provider) => owns(provider) && !names.has(provider))) return true;
  // The engine does not show the ports and names of a stack that is stopped or not deployed yet.
  const claimants = ctx.evaluator.listKnownProjects(fleet).map((desired) => ({ name: desired.stack, resolved: { desired } }));
  const conflicts = findClaimConflicts(claimants, index);
  return [...names].some((name) => conflicts.has(name));
}
