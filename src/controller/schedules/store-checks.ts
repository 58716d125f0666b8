// Checks each archive store at its interval, and as soon as a backup, a copy or a verification has met damage in it.

import { checkStores, isCheckDue } from '../../operations/archive/health/check-stores.ts';
import { type CheckedStore, listCheckedStores, toStoreId } from '../../operations/archive/health/checked-stores.ts';
import { describeStore } from '../../state/store-places.ts';
import type { ControllerScope } from '../scope.ts';
import type { DueRun, DueWork } from './due-loop.ts';

export class StoreChecks implements DueWork {
  readonly listMs: number;
  readonly #scope: ControllerScope;

  constructor(scope: ControllerScope) {
    this.#scope = scope;
    const isFrequent = listCheckedStores(scope.deps).some(({ health }) => health.settings.intervalMs < 60_000);
    this.listMs = isFrequent ? 1_000 : 10_000;
  }

  /** All stores share one run, because each is repaired from the others. */
  async listDue(): Promise<readonly DueRun[]> {
    return [{ id: 'checking the archive stores', lane: 'store check', mayStart: () => true, run: () => this.#run() }];
  }

  async #run(): Promise<void> {
    const { deps, reporter, stop, abort } = this.#scope;
    const due: CheckedStore[] = [];
    for (const checked of listCheckedStores(deps)) if (await isCheckDue(deps, checked)) due.push(checked);
    if (due.length === 0) return;
    const signal = AbortSignal.any([stop, abort]);
    await checkStores(deps, due, { signal, sample: 'if-due', onDamage: (event) => reporter.logEvent(event) });
    for (const { replica } of due) {
      const failure = deps.state.archive.storeChecks.get(toStoreId(replica))?.failure;
      if (failure)
        reporter.log(`checking ${describeStore(replica)}: ${failure.message}; will retry`, { level: 'warning' });
    }
  }
}
