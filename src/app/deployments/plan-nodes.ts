// Evaluates the stacks of a plan on their nodes, all nodes in parallel.

import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import { assumeEmptyEngine, findObservationFault } from '../../core/diff/partial-observation.ts';
import type { Fault } from '../../core/fault.ts';
import type { ImageOptions } from '../../core/images/select-images.ts';
import { findOutdatedApp } from '../../core/spec/outdated-apps.ts';
import type { Hold } from '../../core/state/applied.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { OperationContext } from '../../operations/context.ts';
import { findAllHandovers } from '../../operations/reconcile/blocked-renames.ts';
import { findDormantHold } from '../../operations/reconcile/dormant-stacks.ts';
import type { Handover } from '../../operations/reconcile/handover.ts';
import { findNodeHandovers } from '../../operations/reconcile/node-handover.ts';
import type { Policy } from '../../operations/reconcile/policy.ts';
import type { OutgoingStacks } from '../../operations/reconcile/port-and-name-conflicts.ts';
import type { StackEvaluation } from '../../operations/resolve/evaluated-stack.ts';
import type { FleetSnapshot } from '../../operations/source/fleet-reader.ts';
import { filterByNode, findInInventory } from '../../state/inventory.ts';
import { toNodeFault } from '../nodes/node-fault.ts';
import type { HeadStart } from './head-start.ts';
import { planDependents } from './plan-dependents.ts';
import { linkAcrossNodes } from './plan-links.ts';
import { findHolds, listAwaitingArchives, selectWork } from './select-work.ts';

interface NodePlanInput {
  readonly headStart: HeadStart;
  readonly snapshot: FleetSnapshot;
  readonly names: readonly string[];
  readonly outgoing: OutgoingStacks;
  readonly policy: Policy;
  readonly withoutData: boolean;
  readonly updates: NonNullable<ImageOptions['updates']>;
}

interface NodePlan {
  readonly evaluations: readonly StackEvaluation[];
  readonly held: ReadonlyMap<string, Hold>;
  readonly handovers: readonly Handover[];
  readonly unreachable: ReadonlyMap<string, Fault>;
  /** The stacks of a node in `unreachable` that were observed anyway, because only its engine or its Swarm is lost. */
  readonly observable: ReadonlySet<string>;
}

/** Contacts only the nodes that have a selected or a pruned stack. */
export async function planNodes(ctx: OperationContext, input: NodePlanInput): Promise<NodePlan> {
  const { names, outgoing } = input;
  const nodes = new Set([...names, ...outgoing.pruned.map(({ stack }) => stack)].map(getNodeName));
  if (nodes.size === 0 && ctx.nodeNames.length === 1) nodes.add(ctx.node.name);
  const plans = await Promise.all(
    [...nodes].map((node) =>
      planNode(ctx, node, { ...input, names: names.filter((name) => getNodeName(name) === node) }),
    ),
  );
  const held = new Map(plans.flatMap((plan) => [...plan.held]));
  const unreachable = new Map(plans.flatMap((plan) => [...plan.unreachable]));
  const evaluations = plans.flatMap((plan) => plan.evaluations);
  return {
    evaluations: linkAcrossNodes(ctx, input.snapshot, evaluations, unreachable, held),
    held,
    handovers: plans.flatMap((plan) => plan.handovers),
    unreachable,
    observable: new Set(plans.flatMap((plan) => [...plan.observable])),
  };
}

async function planNode(parent: OperationContext, node: string, input: NodePlanInput): Promise<NodePlan> {
  const { snapshot, names, outgoing, policy } = input;
  const { stacks, broken } = snapshot.fleet;
  let ctx: OperationContext;
  let index: ObservedIndex;
  let separate: readonly StackEvaluation[];
  try {
    ctx = parent.forNode(node);
    // Unmanaged containers are listed but not inspected, so that a hung one cannot block the plan.
    index = await input.headStart.observe(
      ctx,
      [...stacks.keys(), ...broken.keys()].filter((name) => getNodeName(name) === node),
    );
    index = assumeEmptyEngine(index);
    separate = await ctx.revisions.evaluate(names, snapshot, index, outgoing, input.updates);
    const released = input.withoutData ? await listAwaitingArchives(ctx, separate, snapshot) : [];
    if (released.length > 0) {
      const startsEmpty = [...(outgoing.startsEmpty ?? []), ...released];
      separate = await ctx.revisions.evaluate(names, snapshot, index, { ...outgoing, startsEmpty }, input.updates);
    }
  } catch (error) {
    return markUnknown(node, input, toNodeFault(parent, error));
  }
  const held = await findHolds(ctx, separate, snapshot, input.withoutData);
  const { observed } = index;
  const outage = observed.engineFault ?? observed.swarmFault;
  const findFault = (name: string) => findObservationFault(observed, stacks.get(name), findInInventory(ctx.deps, name));
  const involved = outage ? [...names, ...filterByNode(outgoing.pruned, node).map(({ stack }) => stack)] : [];
  const observable = new Set(involved.filter((name) => !findFault(name)));
  const isMissed = involved.some((name) => findFault(name) && !findDormantHold(ctx.deps, snapshot.fleet, name));
  const unreachable = new Map(outage && isMissed ? [[node, outage]] : []);
  const removable = filterByNode(outgoing.pruned, node).filter((applied) => !findObservationFault(observed, applied));
  const leaving = await findNodeHandovers(ctx, snapshot, removable);
  const others = removable.filter((applied) => !leaving.some(({ predecessor }) => predecessor === applied));
  const handovers = [...leaving, ...(await findAllHandovers(ctx, separate, index, others))];
  const select = (all: readonly StackEvaluation[]) => selectWork(ctx, all, held, policy).work;
  const deployable = new Set(select(separate).map(({ name }) => name));
  const pruned = removable
    .filter((applied) =>
      handovers.every(({ predecessor, successor }) => predecessor !== applied || deployable.has(successor)),
    )
    .map(({ project }) => project);
  const evaluations = await planDependents(ctx, separate, index, pruned, select);
  return { evaluations: evaluations.map(warnOfOutdatedApp), held, handovers, unreachable, observable };
}

/** Only the plan of a new stack warns. `doctor` names the deployed ones. */
function warnOfOutdatedApp(evaluation: StackEvaluation): StackEvaluation {
  if (evaluation.kind !== 'evaluated' || evaluation.applied) return evaluation;
  const { diff, stack } = evaluation;
  const outdated = findOutdatedApp(stack);
  if (!outdated) return evaluation;
  return { ...evaluation, diff: { ...diff, warnings: [...diff.warnings, `${outdated.says}; ${outdated.help}`] } };
}

function markUnknown(node: string, { names, outgoing, snapshot: { fleet } }: NodePlanInput, fault: Fault): NodePlan {
  const evaluations = names.map((name): StackEvaluation => {
    const diagnostics = fleet.broken.get(name);
    if (diagnostics) return { kind: 'invalid', name, diagnostics };
    return { kind: 'refused', name, stack: fleet.stacks.get(name) ?? null, fault, evaluated: null };
  });
  // The loader already reports a stack whose node is not configured.
  const isNeeded = evaluations.some(({ kind }) => kind === 'refused') || filterByNode(outgoing.pruned, node).length > 0;
  return {
    evaluations,
    held: new Map(),
    handovers: [],
    unreachable: new Map(isNeeded ? [[node, fault]] : []),
    observable: new Set(),
  };
}
