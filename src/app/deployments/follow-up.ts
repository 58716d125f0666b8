// Finds the work that an apply has caused in stacks that were already deployed or in sync, such as removing a network
// that another stack's last container has just left. No order of deploying the stacks avoids this, because that
// container needed the new network first.

import type { Cause } from '../../core/diff/change.ts';
import { listJoinedContainers } from '../../core/diff/shared-mounts.ts';
import type { Fault } from '../../core/fault.ts';
import type { OperationContext } from '../../operations/context.ts';
import type { EvaluatedStack } from '../../operations/resolve/evaluated-stack.ts';
import { isLocked } from '../../state/leases.ts';
import { toNodeFault } from '../nodes/node-fault.ts';
import type { PlanView } from './plan.ts';

const CROSS_STACK_CAUSES: ReadonlySet<Cause> = new Set([
  'network-removed',
  'stranger-replaced',
  'shared-mounts-changed',
  'namespace-lost',
  'parent-recreated',
  'dependency-anew',
]);

/**
 * Returns the stacks whose drift was caused only by the deploys of other stacks. Any other drift appeared after the
 * plan was confirmed, so a stack that has some is left to the next plan.
 */
export async function findFollowUpWork(
  ctx: OperationContext,
  view: PlanView,
  isSkipped: (stack: string) => boolean,
  onNodeFault: (stack: string, fault: Fault) => void,
): Promise<readonly EvaluatedStack[]> {
  const candidates = view.evaluations.filter(
    (evaluation): evaluation is EvaluatedStack =>
      evaluation.kind === 'evaluated' &&
      dependsOnOtherStacks(evaluation) &&
      !isSkipped(evaluation.name) &&
      !isLocked(ctx.deps, evaluation.name),
  );
  // The stacks are observed in parallel, because the observer merges concurrent reads of one node's engine.
  const current = await Promise.all(
    candidates.map(async (planned) => {
      const { evaluator, observer } = ctx.forStack(planned.name);
      try {
        return [await evaluator.reevaluate(planned, await observer.observe([planned.name]))];
      } catch (error) {
        onNodeFault(planned.name, toNodeFault(ctx, error));
        return [];
      }
    }),
  );
  return current
    .flat()
    .filter(
      ({ diff, attempt }) =>
        !attempt && diff.situation === 'drift' && diff.changes.every(({ cause }) => CROSS_STACK_CAUSES.has(cause)),
    );
}

const dependsOnOtherStacks = ({ resolved: { desired }, index }: EvaluatedStack): boolean =>
  desired.services.some((service) => listJoinedContainers(service).length > 0) ||
  (index.networks.get(desired.project) ?? []).some(({ name }) => desired.networks.every((kept) => kept.name !== name));
