// Selects the stacks that a manual run deploys, and those that it leaves held or waiting.

import { listRequiredStacks } from '../../core/plan/dependencies.ts';
import type { Hold } from '../../core/state/applied.ts';
import type { Outcome } from '../../core/status/outcome.ts';
import type { OperationContext } from '../../operations/context.ts';
import { findBlocker } from '../../operations/guards/find-blocker.ts';
import { findEndedHold } from '../../operations/reconcile/bound-holds.ts';
import {
  findDeployHold,
  findPendingRestoreHold,
  NO_PENDING_RESTORES,
  toHold,
} from '../../operations/reconcile/current-hold.ts';
import { decide } from '../../operations/reconcile/decide.ts';
import { findDormantHold } from '../../operations/reconcile/dormant-stacks.ts';
import { needsWork } from '../../operations/reconcile/needs-work.ts';
import { canDoWithDeployed } from '../../operations/reconcile/outages.ts';
import type { Policy } from '../../operations/reconcile/policy.ts';
import { collectStackFacts } from '../../operations/reconcile/stack-facts.ts';
import {
  type EvaluatedStack,
  getDeployKind,
  getEvaluatedStack,
  type StackEvaluation,
} from '../../operations/resolve/evaluated-stack.ts';
import type { FleetSnapshot } from '../../operations/source/fleet-reader.ts';
import { listUnfinishedRestores } from '../../state/unfinished-restores.ts';

export interface SelectedWork {
  /** The stacks that need a deploy and are neither blocked, held nor waiting. */
  readonly work: readonly EvaluatedStack[];
  /** The stacks that wait for a deploy window: their own, or that of a dependency. */
  readonly waiting: ReadonlyMap<string, Outcome>;
}

export function selectWork(
  ctx: OperationContext,
  evaluations: readonly StackEvaluation[],
  held: ReadonlyMap<string, Hold>,
  policy: Policy,
): SelectedWork {
  const due: EvaluatedStack[] = [];
  const waiting = new Map<string, Outcome>();
  for (const evaluation of evaluations) {
    if (evaluation.kind !== 'evaluated') continue;
    const decision = decide(collectStackFacts(ctx.deps, evaluation, held.get(evaluation.name) ?? null), policy);
    if (decision.kind === 'wait') waiting.set(evaluation.name, decision.outcome);
    else if (decision.kind !== 'skip') due.push(evaluation);
  }
  // A stack's update also waits if a stack that it depends on is waiting. The loop visits the entries that it adds, so
  // this covers indirect dependencies.
  for (const provider of waiting.keys())
    for (const evaluated of due) {
      const { name, diff, dependencies } = evaluated;
      if (diff.situation === 'drift' || !listRequiredStacks(dependencies).includes(provider)) continue;
      if (!canDoWithDeployed(ctx.deps, evaluated, provider)) waiting.set(name, { kind: 'waiting', provider });
    }
  return { work: due.filter(({ name }) => !waiting.has(name)), waiting };
}

/**
 * Returns the hold of each stack that must not be deployed now. With `withoutData`, a new stack is not held for its
 * pending restore.
 */
export async function findHolds(
  ctx: OperationContext,
  evaluations: readonly StackEvaluation[],
  snapshot: FleetSnapshot,
  withoutData: boolean,
): Promise<ReadonlyMap<string, Hold>> {
  const { deps } = ctx;
  let pending = NO_PENDING_RESTORES;
  if (!withoutData && deps.trust?.anchor && evaluations.some(({ name }) => deps.store.applied(name) === null)) {
    const { findPendingRestores } = await import('../../operations/requests/pending-restores.ts');
    pending = await findPendingRestores(deps, snapshot.revision.commit);
  }
  const restoring = listUnfinishedRestores(deps);
  const findBlockedWork = (evaluated: EvaluatedStack): Hold | null => {
    const subject = { stack: evaluated.name, restoring, ignoresJobs: true, ignoresActivities: true };
    const blocker = needsWork(evaluated) ? findBlocker(deps, getDeployKind(evaluated), subject) : null;
    return blocker && toHold(deps, blocker);
  };
  const held = new Map<string, Hold>();
  for (const evaluation of evaluations) {
    const ended = evaluation.kind === 'evaluated' ? await findEndedHold(ctx, evaluation.name, snapshot) : null;
    const unlessEnded = (hold: Hold | null): Hold | null =>
      ended && hold?.whileDeclared ? findPendingRestoreHold(deps, pending, evaluation.name) : hold;
    const hold =
      evaluation.kind === 'evaluated'
        ? (unlessEnded(findDeployHold(deps, evaluation.stack, pending, restoring)) ?? findBlockedWork(evaluation))
        : (findPendingRestoreHold(deps, pending, evaluation.name) ??
          findDormantHold(deps, snapshot.fleet, evaluation.name));
    if (hold) held.set(evaluation.name, hold);
  }
  return held;
}

/**
 * Lists the new stacks that have an approved restore, and that the start check holds only because of their archives.
 * `--without-data` installs them even if the command names no stack.
 */
export async function listAwaitingArchives(
  { deps }: OperationContext,
  evaluations: readonly StackEvaluation[],
  snapshot: FleetSnapshot,
): Promise<readonly string[]> {
  const archived = evaluations.filter((evaluation) => {
    const stakes = getEvaluatedStack(evaluation)?.stakes ?? [];
    return (
      stakes.length > 0 && stakes.every(({ code }) => code === 'DATA_IN_ARCHIVE' || code === 'DATA_MAY_BE_IN_ARCHIVE')
    );
  });
  if (archived.length === 0) return [];
  const { findPendingRestores } = await import('../../operations/requests/pending-restores.ts');
  const { stacks } = await findPendingRestores(deps, snapshot.revision.commit);
  return archived.map(({ name }) => name).filter((name) => stacks.has(name));
}
