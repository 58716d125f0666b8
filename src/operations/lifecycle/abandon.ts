// Takes a stack out of the inventory without touching its node, which the settings no longer have.
import type { Applied } from '../../core/state/applied.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { RunRecord } from '../../core/status/event.ts';
import type { OperationContext } from '../context.ts';
import { withLeases } from '../guards/with-leases.ts';
import { listNodeData } from '../reconcile/node-data.ts';

export function abandonStack(ctx: OperationContext, applied: Applied, signal: AbortSignal): Promise<RunRecord> {
  const { store, state, clock, redact } = ctx.deps;
  const { stack, revision, desired } = applied;
  return withLeases(ctx.deps, [stack], { signal, outermost: true }, async () => {
    const data = await listNodeData((node) => ctx.forNode(node).deps, applied);
    if (data.length > 0) state.stack.leftData.put(stack, data.map(redact));
    const record: RunRecord = {
      id: clock.id(),
      stack,
      operation: 'uninstall',
      trigger: 'prune',
      revision,
      digest: desired.digest,
      startedAtMs: clock.nowMs(),
      endedAtMs: clock.nowMs(),
      outcome: 'succeeded',
      message: `only its record was deleted, because node ${getNodeName(stack)} is not configured; its containers were not touched`,
      changes: [],
    };
    state.clearStack(stack, 'uninstall');
    store.putRun(record);
    return record;
  });
}
