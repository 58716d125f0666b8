// Reports the receivers of notifications that the controller cannot deliver to. It sends nothing.
import { plural } from '../../../core/plural.ts';
import { formatAge } from '../../../core/status/format-condition.ts';
import type { Dependencies } from '../../../operations/dependencies.ts';
import { listReceiverStatuses } from '../../../operations/notify/receiver-status.ts';
import { type CheckResult, toPass } from './check-result.ts';

export function checkReceivers(deps: Dependencies): readonly CheckResult[] {
  return listReceiverStatuses(deps).map(({ name, queued, delivered, dropped, failure }) => {
    const check = `notify ${name}`;
    const counts = `${plural(delivered, 'message')} delivered, ${queued} waiting, ${dropped} dropped`;
    if (failure === null) return toPass(check, counts);
    return {
      check,
      ok: false,
      says: `failing for ${formatAge(deps.clock.nowMs() - failure.sinceMs)}: ${failure.message}; ${counts}`,
      help: 'check the receiver with `windlass notify test`; the next message that the controller delivers clears this',
    };
  });
}
