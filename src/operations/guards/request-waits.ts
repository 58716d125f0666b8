// Says what an unfinished request or restore is waiting for, and how the operator gets past that.

import { isClaimed, WAITING_REASON } from '../../core/request/lifecycle.ts';
import { LOCAL_NODE } from '../../core/state/placement.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { RestoreRecord } from '../../state/records/restore.ts';
import { listRestoreTargets } from '../../state/request-subjects.ts';
import { findUnfinishedRestore } from '../../state/unfinished-restores.ts';
import type { Dependencies } from '../dependencies.ts';
import { describeStuckRollback } from './stuck-rollback.ts';

export interface Wait {
  readonly why: string;
  readonly cure: string;
}

const isConfigured = ({ nodePorts }: Dependencies, node: string): boolean =>
  node === LOCAL_NODE || nodePorts?.has(node) === true;

/** A claimed request waits only during an outage of one of its nodes. */
function describeOutage({ trust, state }: Dependencies, id: string): Wait | null {
  const snapshot = trust?.ledger?.snapshot(id);
  if (!snapshot || !isClaimed(snapshot) || snapshot.reason !== WAITING_REASON) return null;
  const work = state.request.intents.get(id);
  const clone = state.request.clones.get(id);
  const isHandingOver = work?.operation === 'move' && clone?.fencedAtMs && !clone.failed && !clone.hasFollowed;
  const steps = isHandingOver
    ? `make sure that it is switched off, remove it from windlass.yaml, restart the controller and run \`windlass resume ${work.plan.stack}\``
    : 'remove it from windlass.yaml and restart the controller';
  return { why: snapshot.detail, cure: `bring the node back; if it is gone for good, ${steps}` };
}

/** Returns null if nothing is known to keep the restore from its end. */
export function describeRestoreWait(deps: Dependencies, record: RestoreRecord): Wait | null {
  const { target } = record.plan;
  for (const [id, work] of deps.state.request.intents.entries()) {
    const outage = listRestoreTargets(work).includes(target) && describeOutage(deps, id);
    if (outage) return outage;
  }
  const node = getNodeName(target);
  if (isConfigured(deps, node)) return describeStuckRollback(deps, record);
  return {
    why: `node ${node} is not in windlass.yaml`,
    cure: `add the node again; if it is gone for good, remove ${target} from git and run \`windlass prune ${target}\``,
  };
}

/** Returns null if nothing is known to keep the claimed request from its end. */
export function describeRequestWait(deps: Dependencies, id: string): Wait | null {
  const work = deps.state.request.intents.get(id);
  // A failed move restores the writes of its target to its source.
  const stacks = work ? [...listRestoreTargets(work), ...(work.operation === 'move' ? [work.plan.stack] : [])] : [];
  const restores = stacks.flatMap((stack) => findUnfinishedRestore(deps, stack) ?? []);
  return (
    describeOutage(deps, id) ?? restores.map((record) => describeStuckRollback(deps, record)).find(Boolean) ?? null
  );
}
