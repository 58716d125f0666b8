// Warns about request files that were removed, skipped, misnamed or reused.

import { isReachable, REMOVED_FROM_BRANCH } from '../../core/request/lifecycle.ts';
import { advanceRequest } from '../../core/request/transitions.ts';
import { requestPath } from '../../core/trust/request/request-file.ts';
import { publishEvent } from '../../state/event-bus.ts';
import type { Repository } from '../../state/repository.ts';
import type { OperationContext } from '../context.ts';
import { addRemoval, wasSigned } from '../trust/recorded-removals.ts';
import { describeClaim, type TrustSnapshot } from '../trust/trust-snapshot.ts';
import type { RequestLog } from './request-status.ts';

/**
 * Reports pending requests whose file was removed. Those that never passed verification are deleted from the ledger.
 */
export function reportRemovedRequests({ deps }: OperationContext, trust: TrustSnapshot, report: RequestLog): void {
  const { clock, redact } = deps;
  const { ledger, presentIds, tip, requests } = trust;
  const removed = ledger.snapshots().filter(({ id, state }) => !presentIds.has(id) && isReachable(state, 'scheduled'));
  const claimed = new Map(removed.length === 0 ? [] : ledger.claims().map((claim) => [claim.subject, claim.id]));
  for (const previous of removed) {
    const { id, subject } = previous;
    if (!wasSigned(previous)) {
      ledger.deleteSnapshot(id);
      continue;
    }
    const claim = subject === null ? undefined : claimed.get(subject);
    const duplicate = requests.find(({ evaluation }) => subject !== null && evaluation.subject === subject);
    const duplicateNote = claim
      ? `; an identical request ${describeClaim(ledger, claim)}`
      : duplicate
        ? `; ${duplicate.path} has identical content`
        : '';
    // A record from an older release has the commit only in its text. Keep that text unless there is more to report.
    if (previous.reason === REMOVED_FROM_BRANCH && previous.removedAtCommit === undefined && duplicateNote === '')
      continue;
    const removedAtCommit = previous.removedAtCommit ?? tip;
    const detail = `${requestPath(id)} is no longer on the branch at commit ${removedAtCommit.slice(0, 12)}${duplicateNote}`;
    if (previous.detail === detail) continue;
    const updated = advanceRequest(previous, ['VERIFY'], { atMs: clock.nowMs(), reason: REMOVED_FROM_BRANCH, detail });
    const removals = addRemoval(previous, tip, duplicate ? previous.sinceMs : trust.atMs);
    ledger.putSnapshot({ ...updated, removedAtCommit, removals });
    const message = redact(`${id} ${REMOVED_FROM_BRANCH}: ${detail}`);
    report(`request ${message}`);
    publishEvent(deps, { stack: '@fleet', level: 'warning', reason: 'Request', message, revision: tip });
  }
}

/** Warns about skipped, misnamed and reused request files. A warning repeats only when its files change. */
export function reportIgnoredFiles({ deps }: OperationContext, trust: TrustSnapshot, report: RequestLog): void {
  const { state, source, redact } = deps;
  const { skippedCount, misnamed, tip, requests, ledger } = trust;
  const claimed = new Map(ledger.claims().map((claim) => [claim.id, claim.subject]));
  const rewritten = requests.filter(
    ({ id, evaluation }) => claimed.has(id) && evaluation.subject !== null && evaluation.subject !== claimed.get(id),
  );
  const warnings: readonly [reported: Repository<string | number>, value: string | number, message: string][] = [
    [
      state.source.skippedRequests,
      skippedCount,
      skippedCount === 0
        ? ''
        : `skipped ${skippedCount} files in requests/ because there are too many; remove finished requests`,
    ],
    [
      state.source.misnamedRequests,
      misnamed.map(({ path }) => path).join('\n'),
      misnamed.length === 0
        ? ''
        : `ignoring ${misnamed.map(({ path }) => JSON.stringify(path)).join(', ')}: name a request requests/ID.yaml, using only lower-case letters, digits, - and _ in the ID`,
    ],
    [
      state.source.rewrittenRequests,
      rewritten.map(({ id, evaluation }) => `${id} ${evaluation.subject}`).join('\n'),
      rewritten.length === 0
        ? ''
        : `${rewritten.map(({ id, path }) => `${path} differs from the request that ${describeClaim(ledger, id)}`).join(', ')}: request IDs cannot be reused, so choose a new ID`,
    ],
  ];
  for (const [reported, value, message] of warnings) {
    if ((reported.get(source.spec.name) ?? (message === '' ? value : null)) === value) continue;
    reported.put(source.spec.name, value);
    if (message === '') continue;
    report(redact(message));
    publishEvent(deps, { stack: '@fleet', level: 'warning', reason: 'Request', message, revision: tip });
  }
}
