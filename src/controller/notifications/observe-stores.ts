// Reports new damage in an archive store, a store whose checks keep failing, and a key that only this host has.

import { clear, failing, listSubjects, toProblemKey } from '../../core/notify/problem.ts';
import { getStoreDamage, listCheckedStores, toStoreId } from '../../operations/archive/health/checked-stores.ts';
import { describeUnsavedKey } from '../../operations/protection/unsaved-keys.ts';
import { describeStore } from '../../state/store-places.ts';
import type { Observation } from './observation.ts';

/** A check is repeated every hour, so only one that fails for this long is more than an outage. */
const FAILING_MS = 86_400_000;
/** Whoever has just added a store gets this long to write the recovery kit. */
const UNSAVED_KEY_MS = 10_000;
const TOPIC = 'protection';

export function observeStoreHealth(observation: Observation): void {
  const { problems, events, findings, notices } = observation;
  const { deps } = observation.scope;
  observeStoreKey(observation);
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

/** The key of the encrypted stores is one problem for all stacks. */
function observeStoreKey({ scope: { deps }, findings }: Observation): void {
  const unsaved = describeUnsavedKey(deps);
  const key = toProblemKey('store-key', 'controller');
  if (unsaved === null) {
    const title = 'no backup depends on a key that only this host has';
    findings.set(key, clear({ topic: TOPIC, reason: 'Protected', title, message: '' }));
    return;
  }
  const content = {
    title: 'only this host has the key of the backups',
    message: `${unsaved.message}\n${unsaved.help}`,
  };
  findings.set(key, failing({ ...content, level: 'warning', topic: TOPIC, reason: 'KeyUnsaved' }, UNSAVED_KEY_MS));
}
