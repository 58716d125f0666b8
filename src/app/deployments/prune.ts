// Uninstalls the stacks that were removed from git.

import { Fault } from '../../core/fault.ts';
import type { Applied } from '../../core/state/applied.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { RunRecord } from '../../core/status/event.ts';
import type { OperationContext } from '../../operations/context.ts';
import { assertUnblocked } from '../../operations/guards/find-blocker.ts';
import { abandonStack } from '../../operations/lifecycle/abandon.ts';
import { listOutgoingStacks, type PruneOutcome, uninstallUndeclared } from '../../operations/lifecycle/prune.ts';
import { type PrunePlan, planNamedPrune, planPrune } from '../../operations/lifecycle/prune-plan.ts';
import { listOrphanedVolumes, type UninstallPhase } from '../../operations/lifecycle/uninstall.ts';
import { findBlockedRenames } from '../../operations/reconcile/blocked-renames.ts';
import type { Handover } from '../../operations/reconcile/handover.ts';
import { deleteRequestStack, listRequestStacks } from '../../operations/reconcile/request-stacks.ts';
import { checkRevision } from '../../operations/source/check-revision.ts';
import { filterByNode, listInventory } from '../../state/inventory.ts';
import type { OrphanedVolume } from '../../state/records/volume.ts';
import { isTemporaryStack } from '../../state/synthetic-commits.ts';
import { findUnfinishedRestore } from '../../state/unfinished-restores.ts';
import { toNodeFault } from '../nodes/node-fault.ts';
import { fetchFleet } from '../source.ts';
import { previewUninstallHooks } from './plan.ts';

/**
 * Plans a prune of all undeclared stacks, or of `names` even with `prune: false`. `blocker` is an error that no
 * confirmation overrides. Throws HISTORY_REWRITTEN or NOT_VERIFIED, because a rejected tip cannot prove that a stack
 * was removed.
 */
export async function previewPrune(
  ctx: OperationContext,
  names: readonly string[] = [],
): Promise<{
  readonly revision: string;
  readonly prunePlan: PrunePlan;
  /** The undeclared stacks that were created by a request and were never in git. */
  readonly byRequest: readonly string[];
  readonly lostHooks: ReadonlyMap<string, string>;
  readonly orphans: readonly OrphanedVolume[];
  readonly blocker: Fault | null;
}> {
  const snapshot = await fetchFleet(ctx);
  const rejection = await checkRevision(ctx, snapshot.revision.commit);
  if (rejection) throw rejection;
  const { state } = ctx.deps;
  const inventory = listInventory(ctx.deps);
  const prunePlan =
    names.length > 0
      ? planNamedPrune(snapshot.fleet, inventory, names)
      : planPrune(
          ctx.deps,
          snapshot.fleet,
          inventory.filter((applied) => !isTemporaryStack(state, applied)),
        );
  const isLost = (stack: string): boolean => !ctx.nodeNames.includes(getNodeName(stack));
  for (const stack of names)
    assertUnblocked(ctx.deps, isLost(stack) ? 'abandon' : 'prune', { stack, ignoresJobs: true });
  for (const applied of names.length > 0 ? prunePlan.removable : [])
    if (isTemporaryStack(state, applied) && !isLost(applied.stack))
      throw new Fault(
        'LOCK_HELD',
        `cannot prune stack ${applied.stack}: it belongs to a restore, a drill or an opened backup, which will remove it`,
      );
  const unreadable = snapshot.fleet.diagnostics.find((diagnostic) => diagnostic.severity === 'error');
  return {
    revision: snapshot.revision.commit,
    prunePlan,
    byRequest: listRequestStacks(ctx.deps, snapshot.fleet).map(({ stack }) => stack),
    lostHooks: (await previewUninstallHooks(ctx, prunePlan)).lost,
    orphans: listOrphanedVolumes(ctx.deps),
    blocker: unreadable ? new Fault('PRUNE_GUARD', `cannot load the fleet: ${unreadable.summary}`) : null,
  };
}

/** Prunes the list that the operator reviewed, identified by `digest`. A failing stack does not stop the others. */
export async function pruneStacks(
  ctx: OperationContext,
  digest: string,
  stop: AbortSignal,
  signal: AbortSignal,
  names: readonly string[] = [],
  skippedHook?: UninstallPhase,
): Promise<PruneOutcome> {
  const { revision, prunePlan, byRequest: requestStacks, blocker } = await previewPrune(ctx, names);
  if (blocker) throw blocker;
  if (digest !== prunePlan.digest)
    throw new Fault(
      'PLAN_STALE',
      `the prune list changed since it was reviewed; its digest is now ${prunePlan.digest}`,
    );
  // A stack that looks renamed is not pruned, because it would start on empty data under its new name. Confirming the
  // list does not allow that; only naming the stack does.
  const unreachable = new Map<string, Fault>();
  const renames = names.length > 0 ? [] : await listBlockedRenames(ctx, revision, prunePlan, unreachable);
  const orphaned = prunePlan.removable.filter(
    ({ stack }) => names.length > 0 && !ctx.nodeNames.includes(getNodeName(stack)),
  );
  // A stack whose restore replaces shared data goes first, because it locks the others that mount that data.
  const isRestoring = ({ stack }: Applied): number => Number(findUnfinishedRestore(ctx.deps, stack) !== null);
  const abandoned: RunRecord[] = [];
  for (const applied of orphaned.toSorted((left, right) => isRestoring(right) - isRestoring(left)))
    abandoned.push(await abandonStack(ctx, applied, signal));
  const outcome = await uninstallUndeclared(ctx, prunePlan.removable, {
    isNamed: names.length > 0,
    skippedHook,
    shouldKeep: ({ stack }) => {
      const outage = unreachable.get(getNodeName(stack));
      if (outage) throw outage;
      const rename = renames.find(({ predecessor }) => predecessor.stack === stack);
      if (!rename) return false;
      const message = `cannot prune stack ${stack}: stack ${rename.successor} may be its new name, and would start without its data`;
      throw new Fault('STACK_RENAMED', message);
    },
    trigger: 'prune',
    revision,
    signal,
    stop,
    onRemoved: (applied) => {
      if (requestStacks.includes(applied.stack)) deleteRequestStack(ctx.deps.state, applied.stack, false);
    },
  });
  const waiting = outcome.kept.map(({ predecessor: { stack }, successor }): [string, Fault] => [
    stack,
    new Fault(
      'NODE_CHANGED',
      `cannot prune stack ${stack}: stack ${successor} replaces it on another node, and is not deployed yet`,
    ),
  ]);
  return {
    ...outcome,
    removed: [...abandoned, ...outcome.removed],
    failures: new Map([...outcome.failures, ...waiting]),
  };
}

/**
 * Lists the stacks to prune that seem to be renamed to a new stack which cannot be deployed. The nodes that could not
 * be checked are added to `unreachable`.
 */
async function listBlockedRenames(
  ctx: OperationContext,
  revision: string,
  { removable }: PrunePlan,
  unreachable: Map<string, Fault>,
): Promise<readonly Handover[]> {
  const snapshot = await ctx.reader.read(revision);
  const { stacks, broken } = snapshot.fleet;
  const added = [...stacks.keys(), ...broken.keys()].filter((name) => ctx.deps.store.applied(name) === null);
  const outgoing = listOutgoingStacks(ctx.deps, snapshot.fleet);
  const found = [...Map.groupBy(added, getNodeName)].map(async ([node, names]): Promise<readonly Handover[]> => {
    const candidates = filterByNode(removable, node);
    if (candidates.length === 0) return [];
    try {
      const nodeCtx = ctx.forNode(node);
      const index = await nodeCtx.observer.observe('known');
      const evaluations = await nodeCtx.revisions.evaluate(names, snapshot, index, outgoing);
      return await findBlockedRenames(nodeCtx, evaluations, index, candidates);
    } catch (error) {
      unreachable.set(node, toNodeFault(ctx, error));
      return [];
    }
  });
  return (await Promise.all(found)).flat();
}
