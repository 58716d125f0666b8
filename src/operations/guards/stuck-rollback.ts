// Says what a rollback that could not end is waiting for, and which request gets past it.

import { formatRequestCommand } from '../../core/request/commands.ts';
import { type PublishSources, withPublishFlag } from '../../core/request/publish-flag.ts';
import { isInPlaceRequest, listRequestTargets, type Request } from '../../core/spec/kinds/request.ts';
import type { RestoreRecord } from '../../state/records/restore.ts';
import { findUnfinishedRestore } from '../../state/unfinished-restores.ts';
import type { Dependencies } from '../dependencies.ts';

/**
 * Whether a whole restore may take the place of this rollback, which has not put the previous data back. A rescue
 * archive must come first, because the target may hold the only copy of new writes.
 */
export const isReplaceable = ({ phase, switch: moves, rescue }: RestoreRecord): boolean =>
  phase === 'back' && moves !== undefined && !moves.isUndone && rescue !== 'due';

/** Returns null unless an attempt at the restore's rollback has failed. */
export function describeStuckRollback(
  deps: PublishSources,
  record: RestoreRecord,
): { readonly why: string; readonly cure: string } | null {
  const why = record.phase === 'back' ? record.items['going back'] : undefined;
  if (why === undefined) return null;
  const retry = 'remove the cause and keep the controller running, which tries again';
  if (!isReplaceable(record) || record.isHandover) return { why, cure: retry };
  const { safetyArchive, plan, fault } = record;
  // The safety archive holds the hooks of the deployed version, which are usually those that have just failed.
  const hooks = plan.skipsHooks || fault?.code === 'HOOK_FAILED' ? 'skip' : undefined;
  const flags = { archive: safetyArchive ?? '', safety: 'none', hooks, reason: 'recovery' };
  const command = withPublishFlag(deps, formatRequestCommand(['restore', plan.target], flags));
  const ofSafetyArchive = safetyArchive === null || plan.only ? '' : `run \`${command}\`, or `;
  const ofOtherArchive = `restore another archive from \`windlass backups list ${plan.target}\` with \`--safety none\``;
  return { why, cure: `${retry}; if the previous data is lost, ${ofSafetyArchive}${ofOtherArchive}` };
}

/** Returns null unless the restore's rollback has ended after an attempt at it had failed. */
export function describeEndedRollback(record: RestoreRecord | undefined): string | null {
  const outcome = record?.phase === 'failed' ? record.items['going back'] : undefined;
  if (!record || outcome === undefined) return null;
  return `the restore of ${record.plan.target} failed (${record.fault?.message ?? ''}), and its rollback has since been ${outcome}`;
}

/**
 * Explains why the request must wait for a stuck rollback, or returns null. Once claimed, the request would wait too,
 * and would keep out the one that gets past that rollback.
 */
export function findRollbackInTheWay(deps: Dependencies, request: Request): string | null {
  const needsLiveStack = isInPlaceRequest(request) || request.kind === 'Move' || !('archive' in request);
  const isWhole = request.kind === 'Recover' || (request.kind === 'Restore' && !request.only);
  for (const stack of [
    ...listRequestTargets(request),
    ...(needsLiveStack && 'stack' in request ? [request.stack] : []),
  ]) {
    const record = findUnfinishedRestore(deps, stack);
    const stuck = record && describeStuckRollback(deps, record);
    if (!stuck || (isWhole && request.safety === 'none' && isReplaceable(record))) continue;
    return `the restore ${record.id} of ${stack} is not finished: ${stuck.why}; ${stuck.cure}`;
  }
  return null;
}
