// Finds the remote nodes that a request needs now. A request waits for them, and does not fail.
import { Fault } from '../../core/fault.ts';
import {
  isInPlaceRequest,
  listRequestSources,
  listRequestTargets,
  type Request,
} from '../../core/spec/kinds/request.ts';
import { LOCAL_NODE } from '../../core/state/placement.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { RequestOperation } from '../../state/records/request-intent.ts';
import type { OperationContext } from '../context.ts';
import { findNodeOutage } from '../runtime/node-outage.ts';

/** The local engine needs no probe: calls to it fail at once, and its outage is reported for the whole fleet. */
async function findRemoteOutage(ctx: OperationContext, stacks: readonly string[]): Promise<Fault | null> {
  const remote = stacks.filter((stack) => getNodeName(stack) !== LOCAL_NODE);
  const unknown = remote.map(getNodeName).find((node) => !ctx.nodeNames.includes(node));
  if (unknown === undefined) return findNodeOutage(ctx, remote);
  const known = ctx.nodeNames.toSorted().join(', ');
  return new Fault('ENGINE_UNREACHABLE', `node ${unknown} is not in windlass.yaml, whose nodes are ${known}`);
}

/**
 * Finds an outage of a node that an unclaimed request needs. If the request names an archive, the source stack's node
 * is not needed, except by a move, which must stop that stack.
 */
export function findRequestOutage(ctx: OperationContext, request: Request): Promise<Fault | null> {
  const needsSource = isInPlaceRequest(request) || request.kind === 'Move' || request.archive === undefined;
  return findRemoteOutage(ctx, [...(needsSource ? listRequestSources(request) : []), ...listRequestTargets(request)]);
}

/**
 * Finds an outage of a node that a claimed request needs for its next step, which may be only one of its nodes. The
 * request does not wait for a node that the operator has removed from the settings, unless the target of a move may be
 * running there.
 */
export function findOperationOutage(ctx: OperationContext, id: string, work: RequestOperation): Promise<Fault | null> {
  const record = ctx.deps.state.request.clones.get(id);
  const isHandingOver = record?.fencedAtMs !== undefined && record.failed === undefined && !record.hasFollowed;
  const needed = listNeededStacks(ctx, id, work);
  return findRemoteOutage(
    ctx,
    needed.filter((stack) => isHandingOver || ctx.nodeNames.includes(getNodeName(stack))),
  );
}

function listNeededStacks({ deps }: OperationContext, id: string, work: RequestOperation): readonly string[] {
  if (work.operation === 'purge') return [work.plan.stack];
  if (work.operation === 'recover') return work.plan.layers.flat().map(({ target }) => target);
  if (work.operation === 'restore' || work.operation === 'upgrade') return [work.plan.target];
  const { stack, target } = work.plan;
  const record = deps.state.request.clones.get(id);
  if (work.operation === 'clone') return (record?.archive ?? work.plan.archive) === null ? [stack, target] : [target];
  if (record?.failed !== undefined || record?.hasFollowed) return [stack];
  return record?.fencedAtMs === undefined ? [stack, target] : [target];
}
