// The errors that concern a whole node.
import { Fault } from '../../core/fault.ts';
import type { OperationContext } from '../../operations/context.ts';

/**
 * Returns the error of a node that could not be observed, so that the caller can go on with the other nodes. Rethrows
 * it if there is no other node.
 */
export function toNodeFault(ctx: OperationContext, error: unknown): Fault {
  if (!(error instanceof Fault) || error.code === 'CANCELLED') throw error;
  if (ctx.nodeNames.length === 1 && error.code !== 'NODE_UNKNOWN') throw error;
  return error;
}

/** Throws NOT_FOUND for a node that is not configured. */
export function requireNode({ nodeNames }: OperationContext, node: string): void {
  if (!nodeNames.includes(node))
    throw new Fault('NOT_FOUND', `node ${node} is not configured; the nodes are ${nodeNames.join(', ')}`);
}
