// Lets the operator accept the engine that now answers at a node's address.
import { getProjectName } from '../../core/state/stack-id.ts';
import type { OperationContext } from '../../operations/context.ts';
import { listSwarmStacks } from '../../operations/nodes/cluster-identity.ts';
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
  /** Set if the engine manages another Swarm than the recorded one. `engine.clusterId` is the new ID. */
  readonly previousClusterId?: string;
  /** False if the engine was already the accepted one. */
  readonly changed: boolean;
  /** The node's stacks of which the engine has nothing. */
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
  const { clusters } = deps.state.controller;
  const swarmStacks = listSwarmStacks(deps, node);
  const previousClusterId = clusters.get(node)?.id;
  const { clusterId = '' } = engine;
  const isNewCluster = clusterId !== '' && previousClusterId !== undefined && clusterId !== previousClusterId;
  const changed = state !== 'Ready' || isNewCluster;
  // The services of a Swarm stack are still there if the cluster is the same, whichever engine manages it.
  const isPresent = (stack: string): boolean =>
    swarmStacks.includes(stack) ? !isNewCluster : projects.has(getProjectName(stack));
  const acceptance = {
    node,
    address: connection.address,
    engine,
    previousEngineId: recordedEngineId,
    changed,
    missingStacks: stacks.filter((stack) => !isPresent(stack)),
    presentStacks: stacks.filter(isPresent),
    distinctFrom: state === 'Ready' ? [] : listTwins(deps, node, engine.id),
    ...(isNewCluster ? { previousClusterId } : {}),
  };
  if (!changed) return acceptance;
  call.onPreview(acceptance);
  await call.confirm();
  recordEngine(deps, node, engine, acceptance.distinctFrom);
  if (isNewCluster) clusters.put(node, { id: clusterId });
  return acceptance;
}
