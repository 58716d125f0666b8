// Guards a stack whose node changes in git. The node is part of a stack's ID, so the change looks like a removed stack
// on one node and a new one on another. The new one must not start without the data, and the old one runs until then.
import { Fault } from '../../core/fault.ts';
import { findFormerStacks } from '../../core/plan/renames.ts';
import { withPublishFlag } from '../../core/request/publish-flag.ts';
import type { LoadedFleet } from '../../core/spec/loaded.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { Desired } from '../../core/state/desired.ts';
import { getNodeName, getProjectName } from '../../core/state/stack-id.ts';
import { isCreatedByRequest, isTemporaryStack } from '../../state/synthetic-commits.ts';
import { isDeclared, listUndeclaredInventory } from '../../state/undeclared-stacks.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { listNodeData, type NodeLocator } from './node-data.ts';
import { isMovedHold } from './request-holds.ts';

export const isSameProjectElsewhere = (a: string, b: string): boolean =>
  getProjectName(a) === getProjectName(b) && a !== b;

/** Lists the undeclared stacks on other nodes that a new stack continues: they have its name, or they resemble it. */
export function listFormerCopies(deps: Dependencies, fleet: LoadedFleet, desired: Desired): readonly Applied[] {
  const undeclared = listUndeclaredInventory(deps, fleet).filter((applied) => !isTemporaryStack(deps.state, applied));
  const named = undeclared.filter(({ stack }) => isSameProjectElsewhere(stack, desired.stack));
  const isElsewhere = ({ stack }: Applied): boolean => getNodeName(stack) !== getNodeName(desired.stack);
  if (named.length > 0 || !undeclared.some(isElsewhere)) return named;
  const similar = findFormerStacks(
    desired,
    undeclared.filter((applied) => !isCreatedByRequest(deps.state, applied)),
  );
  // An equally good match on the stack's own node makes this a plain rename.
  return similar.every(isElsewhere) ? similar : [];
}

/** Returns NODE_CHANGED if the stack would start without the data that it has on another node. */
export async function checkNodeChange(
  deps: Dependencies,
  locate: NodeLocator,
  { name, applied, attempt, snapshot, resolved }: EvaluatedStack,
): Promise<Fault | null> {
  // A first deploy that has started was allowed before, and a stack that is restored brings its data.
  if (applied || (attempt && attempt.operation !== 'restore') || snapshot.origin === 'archive') return null;
  const start = `to start empty on purpose, run \`windlass apply ${name} --without-data\``;
  const refuse = (from: string, data: readonly string[], cure: string): Fault =>
    new Fault(
      'NODE_CHANGED',
      `stack ${name} would start on node ${getNodeName(name)} without what ${from} has on node ${getNodeName(from)}: ${data.join(', ')}`,
      { data: { stack: name, from, cure: `${cure}; ${start}` } },
    );
  const move = (from: string): string => {
    const destination = `--node ${getNodeName(name)}${formatNewName(from, name)}`;
    return `run \`${withPublishFlag(deps, `windlass request move ${from} ${destination} --reason "new node"`)}\``;
  };
  for (const former of listFormerCopies(deps, snapshot.fleet, resolved.desired)) {
    const data = await listNodeData(deps.state, locate, former).catch((fault: Fault) => fault);
    if (data instanceof Fault)
      return new Fault(data.code, `it looks like ${former.stack} on another node, whose data it may not find`);
    if (data.length > 0) return refuse(former.stack, data, `to bring the data along, ${move(former.stack)}`);
  }
  const { leftData } = deps.state.stack;
  // The stack returns to its own data.
  if (leftData.get(name) !== null) return null;
  for (const [from, data] of leftData.entries())
    if (isSameProjectElsewhere(from, name) && !isDeclared(snapshot.fleet, from))
      return refuse(
        from,
        data,
        `to bring the data along, deploy the stack on node ${getNodeName(from)} again, then ${move(from)}`,
      );
  return null;
}

const formatNewName = (from: string, to: string): string =>
  getProjectName(from) === getProjectName(to) ? '' : ` --target ${getProjectName(to)}`;

/** Call this before an uninstall removes anything, with the dependencies of the stack's node. */
export async function recordLeftData(deps: Dependencies, applied: Applied): Promise<void> {
  if (isTemporaryStack(deps.state, applied) || deps.store.holds(applied.stack).some(isMovedHold)) return;
  const data = await listNodeData(deps.state, () => deps, applied);
  if (data.length > 0) deps.state.stack.leftData.put(applied.stack, data.map(deps.redact));
}

/**
 * Call this after a first deploy. It deletes the records of data that the stack left behind, on this node and on nodes
 * where git no longer declares it, so that they do not block its deploy to a further node.
 */
export function clearLeftData({ state }: Dependencies, fleet: LoadedFleet, name: string): void {
  const { leftData, removedData } = state.stack;
  if (removedData.get(name)) removedData.delete(name);
  for (const other of leftData.entries().keys())
    if (other === name || (isSameProjectElsewhere(other, name) && !isDeclared(fleet, other))) leftData.delete(other);
}
