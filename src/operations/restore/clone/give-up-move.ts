// Lets the operator end a move whose target node is gone for good, so that the source runs again.
import { getNodeName } from '../../../core/state/stack-id.ts';
import type { OperationContext } from '../../context.ts';
import { dropUnfinishedWork, markReplaced } from '../../lifecycle/replaced-copies.ts';

/**
 * Gives up the stack's move, but only once the target's node is removed from the settings, because nothing can confirm
 * that the target has stopped. The request then restarts the source. Returns false if the stack has no such move.
 */
export function giveUpMove({ deps, nodeNames }: Pick<OperationContext, 'deps' | 'nodeNames'>, stack: string): boolean {
  const { state } = deps;
  for (const [id, work] of state.request.intents.entries()) {
    const record = state.request.clones.get(id);
    if (work.operation !== 'move' || work.plan.stack !== stack || record?.fencedAtMs === undefined) continue;
    const { target } = work.plan;
    if (record.hasFollowed || record.failed || nodeNames.includes(getNodeName(target))) continue;
    dropUnfinishedWork(deps, target);
    state.clearStack(target, 'uninstall');
    markReplaced(deps, target, stack, `request ${id} was given up, and ${stack} runs instead`);
    state.request.clones.put(id, {
      ...record,
      failed: {
        code: 'NODE_UNKNOWN',
        message: `the move was given up, because node ${getNodeName(target)} was removed`,
      },
      returned: `restarted on its own data; anything that ${target} wrote is only on its node`,
    });
    return true;
  }
  return false;
}
