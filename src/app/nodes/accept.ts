// Lets the operator accept the engine that now answers at a node's address.
import { getProjectName } from '../../core/state/stack-id.ts';
import type { OperationContext } from '../../operations/context.ts';
import { getConnection, listTwins, recordEngine } from '../../operations/nodes/engine-identity.ts';
import type { EngineIdentity } from '../../ports/node-connection.ts';
import type { ConfirmedCall } from '../call.ts';
import { inspectNode } from './list.ts';
import { requireNode } from './node-fault.ts';

export interface EngineAcceptance {
  readonly node: string;
  readonly address: string;
  readonly engine: EngineIdentity;
  readonly previousEngineId: string | null;
  /** False if the engine was already the accepted one. */
  readonly changed: boolean;
  /** The node's stacks of which the engine has nothing. They will be deployed on empty volumes. */
  readonly missingStacks: readonly string[];
  /** The node's stacks of which the engine has containers, volumes or networks. */
  readonly presentStacks: readonly string[];
  /** The nodes with the same engine ID, which count as other machines from now on. */
  readonly distinctFrom: readonly string[];
}

/** Accepts only the engine that the preview showed, even if another one answers after the confirmation. */
export async function acceptEngine(
  ctx: OperationContext,
  { node }: { readonly node: string },
  call: ConfirmedCall<EngineAcceptance>,
): Promise<EngineAcceptance> {
  const { deps } = ctx;
  requireNode(ctx, node);
  const connection = getConnection(deps, node);
  const engine = await connection.identify();
  const projects = await connection.listProjects();
  const { state, stacks, recordedEngineId } = await inspectNode(ctx, node);
  const changed = state !== 'Ready';
  const isPresent = (stack: string): boolean => projects.has(getProjectName(stack));
  const acceptance = {
    node,
    address: connection.address,
    engine,
    previousEngineId: recordedEngineId,
    changed,
    missingStacks: stacks.filter((stack) => !isPresent(stack)),
    presentStacks: stacks.filter(isPresent),
    distinctFrom: changed ? listTwins(deps, node, engine.id) : [],
  };
  if (!changed) return acceptance;
  call.onPreview(acceptance);
  await call.confirm();
  recordEngine(deps, node, engine, acceptance.distinctFrom);
  return acceptance;
}
