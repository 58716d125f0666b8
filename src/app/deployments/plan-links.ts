// Applies the order between the stacks of different nodes, which no single node's evaluation can see.
import { Fault } from '../../core/fault.ts';
import { listRequiredStacks } from '../../core/plan/dependencies.ts';
import type { Hold } from '../../core/state/applied.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { OperationContext } from '../../operations/context.ts';
import { listEarlierCopies } from '../../operations/reconcile/earlier-copies.ts';
import type { EvaluatedStack, StackEvaluation } from '../../operations/resolve/evaluated-stack.ts';
import type { FleetSnapshot } from '../../operations/source/fleet-reader.ts';

/**
 * Makes a stack that runs on several nodes wait for its update on the earlier nodes. Also refuses to update a stack
 * that waits for a blocked stack on another node.
 */
export function linkAcrossNodes(
  { deps }: OperationContext,
  { fleet }: FleetSnapshot,
  evaluations: readonly StackEvaluation[],
  unreachable: ReadonlyMap<string, Fault>,
  held: ReadonlyMap<string, Hold>,
): readonly StackEvaluation[] {
  const isUnreachable = (name: string): boolean => unreachable.has(getNodeName(name));
  const isInactive = (name: string): boolean => isUnreachable(name) || held.has(name);
  const isUpdate = (evaluation: StackEvaluation): evaluation is EvaluatedStack =>
    evaluation.kind === 'evaluated' && evaluation.diff.situation !== 'drift' && evaluation.diff.changes.length > 0;
  const linked = new Map(
    evaluations.map((evaluation): [string, StackEvaluation] => [
      evaluation.name,
      isUpdate(evaluation) && !evaluation.rolledBackFrom
        ? {
            ...evaluation,
            dependencies: [...evaluation.dependencies, ...listEarlierCopies(deps, fleet, evaluation.name, isInactive)],
          }
        : evaluation,
    ]),
  );
  const blocked = new Set(evaluations.filter(({ kind }) => kind !== 'evaluated').map(({ name }) => name));
  const stopped = new Set(
    evaluations
      .filter(
        (evaluation) => evaluation.kind === 'evaluated' && (evaluation.rolledBackFrom || held.has(evaluation.name)),
      )
      .map(({ name }) => name),
  );
  const waitsFor = ({ dependencies }: EvaluatedStack, provider: string): boolean =>
    blocked.has(provider)
      ? listRequiredStacks(dependencies).includes(provider)
      : dependencies.some(({ stack, kind }) => kind === 'earlier-copy' && stack === provider);
  const providers = new Set([...blocked, ...stopped]);
  const refused = new Set<string>();
  // The loop also visits the stacks that it adds to `providers`, so a refusal spreads along a chain of dependencies.
  // Waiting for a blocked stack on the same node was already handled by that node's evaluation.
  for (const provider of providers)
    for (const evaluated of linked.values()) {
      if (!isUpdate(evaluated) || held.has(evaluated.name) || !waitsFor(evaluated, provider)) continue;
      const { name, stack } = evaluated;
      if (getNodeName(provider) === getNodeName(name) && !refused.has(provider)) continue;
      const reason = isUnreachable(provider)
        ? 'whose node is unreachable'
        : blocked.has(provider)
          ? 'which cannot be deployed'
          : 'which is held or was rolled back';
      const fault = new Fault('DEPENDENCY_NOT_READY', `stack ${name} is deployed after ${provider}, ${reason}`, {
        data: { provider },
      });
      linked.set(name, { kind: 'refused', name, stack, fault, evaluated });
      blocked.add(name);
      providers.add(name);
      refused.add(name);
    }
  return [...linked.values()];
}
