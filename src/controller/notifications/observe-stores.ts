// Reports new damage in an archive store, and a store whose checks keep failing.

import { clear, failing, listSubjects, toProblemKey } from '../../core/notify/problem.ts';
import { getStoreDamage, listCheckedStores, toStoreId } from '../../operations/archive/health/checked-stores.ts';
import { describeStore } from '../../state/store-places.ts';
import type { Observation } from './observation.ts';

/** A check is repeated every hour, so only one that fails for this long is more than an outage. */
const FAILING_MS = 86_400_000;
const TOPIC = 'protection';

export function observeStoreHealth({ scope: { deps }, problems, events, findings, notices }: Observation): void {
  for (const { seq, reason, level, message } of events) {
    if (reason !== 'StoreDamaged' || seq === getStoreDamage(deps.state, undefined).replacedEventSeq) continue;
    const title = level === 'error' ? 'archives are damaged' : 'an archive store was damaged';
    notices.push({ content: { level, topic: TOPIC, reason, title, message }, coveredBy: [] });
  }
  for (const name of listSubjects(problems, 'store-check')) {
    const content = { topic: TOPIC, reason: 'Recovered', title: `the check of ${name} no longer fails`, message: '' };
    findings.set(toProblemKey('store-check', name), clear(content));
  }
  for (const { replica } of listCheckedStores(deps)) {
    const check = deps.state.archive.storeChecks.get(toStoreId(replica));
    if (!check?.failure || check.startedAtMs - check.failure.sinceMs < FAILING_MS) continue;
    const key = toProblemKey('store-check', describeStore(replica));
    // A failing replica has its own alert.
    if (replica !== undefined && deps.state.archive.replicaFailures.get(replica) && !problems.has(key)) continue;
    const content = { title: `the check of ${describeStore(replica)} keeps failing`, message: check.failure.message };
    findings.set(key, failing({ ...content, level: 'warning', topic: TOPIC, reason: 'StoreCheckFailed' }));
  }
}
