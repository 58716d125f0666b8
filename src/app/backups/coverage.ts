// Shows which of the writable mounts the next backup would hold.

import type { MountCoverage } from '../../core/archive/coverage.ts';
import { isEngineUnavailable } from '../../core/engine-availability.ts';
import { Fault } from '../../core/fault.ts';
import { stackNotDeployedFault } from '../../core/spec/unknown-stack.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { listMountCoverage } from '../../operations/backup/capture/plan-capture.ts';
import type { OperationContext } from '../../operations/context.ts';
import { isInInventory, listInventory } from '../../state/inventory.ts';
import { isTemporaryStack } from '../../state/synthetic-commits.ts';
import type { Call } from '../call.ts';
import { requireStack } from '../stacks/lookup.ts';

export interface StackCoverage {
  readonly stack: string;
  readonly mounts: readonly MountCoverage[];
  /** Why the mounts are unknown, or null. */
  readonly fault: { readonly code: string; readonly message: string; readonly help: string } | null;
}

/** Covers every deployed stack by default. A stack that cannot be read does not hide the others. */
export async function listCoverage(
  ctx: OperationContext,
  { stack: only }: { readonly stack?: string | undefined },
  { signal }: Call,
): Promise<readonly StackCoverage[]> {
  const { state } = ctx.deps;
  if (only !== undefined) {
    await requireStack(ctx, only);
    if (!isInInventory(ctx.deps, only)) throw stackNotDeployedFault(only);
  }
  const deployed = listInventory(ctx.deps).filter((applied) => !isTemporaryStack(state, applied));
  const results: StackCoverage[] = [];
  /** The error of each unreachable node. A node is tried only once, because each attempt may take a whole timeout. */
  const outages = new Map<string, Fault>();
  for (const stack of only === undefined ? deployed.map((applied) => applied.stack).sort() : [only])
    try {
      const outage = outages.get(getNodeName(stack));
      if (outage) throw outage;
      results.push({ stack, mounts: await listMountCoverage(ctx, stack, signal), fault: null });
    } catch (error) {
      if (!(error instanceof Fault) || signal.aborted) throw error;
      if (isEngineUnavailable(error.code)) {
        if (only !== undefined || ctx.nodeNames.length === 1) throw error;
        outages.set(getNodeName(stack), error);
      }
      results.push({ stack, mounts: [], fault: { code: error.code, message: error.message, help: error.help } });
    }
  return results;
}
