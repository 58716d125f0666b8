// Checks the stack names that a caller gives.

import { Fault } from '../../core/fault.ts';
import { unknownStackFault } from '../../core/spec/unknown-stack.ts';
import type { OperationContext } from '../../operations/context.ts';
import { listRequestStacks } from '../../operations/reconcile/request-stacks.ts';
import type { FleetSnapshot } from '../../operations/source/fleet-reader.ts';
import { findRemovedData } from '../../operations/storage/removed-data.ts';
import { listUndoneWrites } from '../../state/undone-writes.ts';
import { fetchFleet } from '../source.ts';
import { listManagedStackIds } from './status.ts';

/** Like `requireStack`, but also accepts a removed stack whose data is kept. */
export async function requireStackOrData(ctx: OperationContext, name: string): Promise<void> {
  if (!findRemovedData(ctx.deps, name) && listUndoneWrites(ctx.deps.state, name).length === 0)
    await requireStack(ctx, name);
}

/** Throws NOT_FOUND if the stack is neither in the state nor in the newest commit. */
export async function requireStack(ctx: OperationContext, name: string): Promise<void> {
  if (listManagedStackIds(ctx).includes(name)) return;
  const snapshot = await fetchFleet(ctx);
  if (!snapshot.fleet.stacks.has(name) && !snapshot.fleet.broken.has(name))
    throw createUnknownStackFault(ctx, name, snapshot);
}

export function createUnknownStackFault(ctx: OperationContext, name: string, snapshot: FleetSnapshot): Fault {
  if (listRequestStacks(ctx.deps, snapshot.fleet).some(({ stack }) => stack === name))
    return new Fault(
      'NOT_FOUND',
      `stack ${name} was created by a request and is not declared in git; run \`windlass diff ${name}\` to see its drift, or \`windlass prune ${name}\` to remove it`,
    );
  return unknownStackFault(name, snapshot.fleet, snapshot.revision);
}
