// Brings the outcome of a failed request up to date. The ledger never changes an outcome, but a rollback that was
// incomplete when its request failed goes on afterwards.

import type { RequestSnapshot } from '../../core/request/lifecycle.ts';
import type { RestoreRecord } from '../../state/records/restore.ts';
import type { Dependencies } from '../dependencies.ts';
import { describeEndedRollback } from '../guards/stuck-rollback.ts';
import { listAttempts } from './request-progress.ts';

/** Returns the snapshot for display. Its `detail` says so if a rollback has ended since the request failed. */
export function withEndedRollbacks(deps: Pick<Dependencies, 'state'>, snapshot: RequestSnapshot): RequestSnapshot {
  if (snapshot.state !== 'failed') return snapshot;
  const { restores, clones, recoveries } = deps.state.request;
  const { id, sinceMs } = snapshot;
  const findLastAttempt = (target: string): RestoreRecord | undefined => listAttempts(deps, `${id}-${target}`).at(-1);
  const recovery = recoveries.get(id);
  if (recovery) {
    let { detail } = snapshot;
    for (const [target, { state, message }] of Object.entries(recovery.outcomes)) {
      const ended = state === 'failed' && describeEndedRollback(findLastAttempt(target));
      if (ended) detail = detail.replace(message, () => ended);
    }
    return { ...snapshot, detail };
  }
  const cloned = clones.get(id)?.restore;
  const record = cloned ? findLastAttempt(cloned.target) : restores.get(id);
  const ended = record && record.endedAtMs >= sinceMs && describeEndedRollback(record);
  return ended ? { ...snapshot, detail: ended } : snapshot;
}
