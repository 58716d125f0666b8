// Takes a stack out of the inventory without touching its node, which the settings no longer have.

import type { Applied } from '../../core/state/applied.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { RunRecord } from '../../core/status/event.ts';
import type { OperationContext } from '../context.ts';
import { withStackRun } from '../guards/with-stack-run.ts';
import { listNodeData } from '../reconcile/node-data.ts';
import { recordRemovedData } from '../storage/removed-data.ts';

export function abandonStack(ctx: OperationContext, applied: Applied, signal: AbortSignal): Promise<RunRecord> {
  const { state, redact } = ctx.deps;
  const { stack, revision, desired } = applied;
  return withStackRun(
    ctx.deps,
    { operation: 'prune', stack, ignoresJobs: true },
    { signal, outermost: true },
    async (_signal, run) => {
      const data = await listNodeData(state, (node) => ctx.forNode(node).deps, applied);
      run.start({ operation: 'uninstall', trigger: 'prune', revision, digest: desired.digest });
      if (data.length > 0) state.stack.leftData.put(stack, data.map(redact));
      await recordRemovedData(ctx.deps, applied);
      state.clearStack(stack, 'uninstall');
      const message = `only its record was deleted, because node ${getNodeName(stack)} is not configured; its containers were not touched`;
      return run.finish('succeeded', message);
    },
  );
}
