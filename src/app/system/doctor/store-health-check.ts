// Warns of an archive store whose last check failed, or whose sample would take years to read all of it.

import { formatSize } from '../../../core/size.ts';
import { listCheckedStores, toStoreId } from '../../../operations/archive/health/checked-stores.ts';
import type { Dependencies } from '../../../operations/dependencies.ts';
import { describeStore } from '../../../state/store-places.ts';
import { type CheckResult, toWarning } from './check-result.ts';

const DAY_MS = 86_400_000;
const MAX_ROUND_DAYS = 365;

const warn = (says: string, help: string): CheckResult => toWarning('store check', says, help);

export function* checkStoreHealth(deps: Dependencies): Generator<CheckResult> {
  const { storeChecks, storeSamples } = deps.state.archive;
  for (const { replica, health } of listCheckedStores(deps)) {
    const name = describeStore(replica);
    const failure = storeChecks.get(toStoreId(replica))?.failure;
    if (failure)
      yield warn(
        `the last check of ${name} failed: ${failure.message}`,
        'fix the cause, then run `windlass backups check`',
      );
    const { budgetBytes, intervalMs } = health.settings;
    const storedBytes = storeSamples.get(toStoreId(replica))?.storedBytes ?? 0;
    const days = Math.ceil(((storedBytes / budgetBytes) * intervalMs) / DAY_MS);
    if (budgetBytes > 0 && days > MAX_ROUND_DAYS)
      yield warn(
        `the checks need ${days} days to read all ${formatSize(storedBytes)} of ${name}`,
        `raise \`check.budget\` of ${replica === undefined ? '`archives`' : 'the replica'} in windlass.yaml`,
      );
  }
}
