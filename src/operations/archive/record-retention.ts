// Records the retention settings that git has for a stack, and announces a change that keeps fewer archives.

import { canonicalText } from '../../core/archive/canonical-json.ts';
import { changeRetention, GRACE_PERIOD_MS } from '../../core/archive/retention-change.ts';
import type { BackupConfig } from '../../core/spec/kinds/backup.ts';
import { formatInstant } from '../../core/spec/kinds/request.ts';
import { toZonedSchedule } from '../../core/status/schedule.ts';
import { getHighestOrderMs } from '../../state/archive-order.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { toCopyId } from '../../state/store-memory.ts';
import { readEarliestNowMs } from '../../state/watched-clock.ts';
import type { Dependencies } from '../dependencies.ts';
import { hasOwnRetention, recordReplicaRetention } from './replica-retention.ts';

/** Call it before each backup, so that the settings under which an archive was made are known. */
export function recordRetention(deps: Dependencies, stack: string, settings: BackupConfig, revision = ''): void {
  const { state, clock } = deps;
  const { schedule, keep } = settings;
  // What a replica's own `keep` retains also depends on the schedule. A replica without a record gets one at its first
  // copy or prune.
  for (const replica of (deps.archives?.replicas ?? []).filter(hasOwnRetention))
    if (state.archive.replicaRetention.get(toCopyId(replica.name, stack)) !== null)
      recordReplicaRetention(deps, replica, stack, settings);
  recordUnscheduledRetention(deps, stack, settings);
  const history = state.archive.retention.get(stack);
  const next = schedule === undefined || keep === undefined ? null : { schedule: toZonedSchedule(schedule).cron, keep };
  if (history !== null && canonicalText(history.current) === canonicalText(next)) return;
  const { isTighter, ...changed } = changeRetention(history, next, clock.nowMs(), {
    earliestNowMs: readEarliestNowMs(deps),
    highestOrderMs: getHighestOrderMs(state),
  });
  // The event comes first, so that a crash repeats it instead of losing it.
  if (isTighter && history !== null && state.stack.lastBackups.get(stack) !== null) {
    const until = formatInstant(Math.floor((clock.nowMs() + GRACE_PERIOD_MS) / 1000) * 1000);
    const message = `the new backup settings keep fewer archives, but the existing ones stay until ${until}; see which will go with \`windlass backups prune ${stack}\`, and revert the commit to keep them`;
    publishEvent(deps, { stack, level: 'warning', reason: 'RetentionTightened', message, revision });
  }
  state.archive.retention.put(stack, changed);
}

/**
 * A full store applies `keep` even without a schedule, so lowering it needs a grace period there too. This history is
 * separate, because adding a schedule must still protect all existing archives.
 */
function recordUnscheduledRetention(deps: Dependencies, stack: string, { schedule, keep }: BackupConfig): void {
  const { state, clock } = deps;
  const history = state.archive.unscheduledRetention.get(stack);
  const next = schedule === undefined && keep !== undefined ? { schedule: '', keep } : null;
  if (canonicalText(history?.current ?? null) === canonicalText(next)) return;
  const { current, former } = changeRetention(history, next, clock.nowMs(), {
    earliestNowMs: readEarliestNowMs(deps),
    highestOrderMs: getHighestOrderMs(state),
  });
  state.archive.unscheduledRetention.put(stack, { current, former });
}
