// Checks the engine of each node in use. The nodes are contacted in parallel, so those that are down delay it only once.

import { describeUnencrypted } from '../../../core/spec/unencrypted-node.ts';
import { LOCAL_NODE } from '../../../core/state/placement.ts';
import type { OperationContext } from '../../../operations/context.ts';
import { listNodesInUse } from '../../../operations/nodes/nodes-in-use.ts';
import { readCurrentFleet } from '../../../operations/source/current-fleet.ts';
import { type CheckResult, toFailedCheck } from './check-result.ts';

export async function checkNodes(ctx: OperationContext, signal: AbortSignal): Promise<readonly CheckResult[]> {
  // The fleet shows whether `local` is needed. The `source` check reports an unreadable one.
  const snapshot = ctx.nodeNames.length > 1 ? await readCurrentFleet(ctx).catch(() => null) : null;
  return await Promise.all(listNodesInUse(ctx, snapshot?.fleet).map((node) => checkNode(ctx, node, signal)));
}

async function checkNode(ctx: OperationContext, node: string, signal: AbortSignal): Promise<CheckResult> {
  const check = node === LOCAL_NODE ? 'engine' : `node ${node}`;
  try {
    const info = await ctx.forNode(node).deps.engine.info(signal);
    const says = `${info.version} (API ${info.apiVersion}) ${info.name}`;
    if (!ctx.deps.nodeConnections?.get(node)?.isUnencrypted) return { check, ok: true, says, help: '' };
    const help = `use an ssh:// address, or set nodes.${node}.tlsDirectory`;
    return { check, ok: true, warning: true, says: `${says}; ${describeUnencrypted(node)}`, help };
  } catch (error) {
    return toFailedCheck(check, error, '');
  }
}
