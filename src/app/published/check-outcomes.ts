// Adds the controller's outcome, from its published status document, to each request that `windlass check` lists. It
// never changes whether the check passes.
import type { StatusDocument, StatusReading } from '../../core/published/document.ts';
import { isInPlaceRequest, type Request } from '../../core/spec/kinds/request.ts';
import { ANCHOR_PATH, readAnchorHint } from '../../core/trust/anchor-hint.ts';
import { hashFileBytes } from '../../core/trust/policy/policy-file.ts';
import { readRequest, requestPath } from '../../core/trust/request/request-file.ts';
import type { Clone } from '../../ports/clone.ts';
import type { RequestRow } from '../clone/check-pull-request.ts';
import { readPublishedStatus } from './read-status.ts';

export interface CheckedRequest extends RequestRow {
  /** The controller's state of this exact file. The state is `unknown` unless a verified document lists it. */
  readonly outcome: { readonly state: string; readonly reason: string; readonly detail: string };
}

const UNKNOWN = { state: 'unknown', reason: '', detail: '' };

export async function addOutcomes(
  clone: Clone,
  rows: readonly RequestRow[],
  nowMs: number,
): Promise<{ readonly requests: readonly CheckedRequest[]; readonly reading: StatusReading }> {
  const reading = await readPublishedStatus(clone, nowMs);
  const { commit } = await clone.head();
  const isMerged = commit !== null && (await isOnTrackedBranch(clone, commit));
  const requests: CheckedRequest[] = [];
  for (const row of rows) {
    const file = reading.kind === 'verified' && commit !== null ? await clone.file(commit, requestPath(row.id)) : null;
    if (reading.kind !== 'verified' || file === null) {
      requests.push(withoutOutcome(row, isMerged));
      continue;
    }
    const summary = reading.document.requests.find(({ id }) => id === row.id);
    if (summary?.subject === hashFileBytes(file.bytes)) {
      const { state, reason, detail, warnings, isFinished } = summary;
      const doubts = isFinished ? [] : [...row.doubts, ...warnings];
      const outcome = { state, reason, detail };
      const signers = { asked: summary.requester, approved: summary.approvedBy, missing: 0, mayStillSign: [] };
      // The signatures of a request that has run may no longer count, which must not read as a refusal.
      const isPastSigning = isFinished || state === 'claimed' || state === 'executing';
      requests.push({ ...row, ...(isPastSigning ? { ...outcome, ...signers } : {}), doubts, outcome });
      continue;
    }
    const request = readRequest(file.path, file.bytes).file?.request;
    const doubts = [
      ...row.doubts,
      ...(summary?.isFinished ? [`another request with this ID has already finished (${summary.state})`] : []),
      ...(request && row.on === null ? listDoubts(request, reading.document) : []),
    ];
    requests.push(withoutOutcome({ ...row, doubts }, isMerged));
  }
  return { requests, reading };
}

async function isOnTrackedBranch(clone: Clone, commit: string): Promise<boolean> {
  const file = await clone.file(commit, ANCHOR_PATH);
  const parsed = file && readAnchorHint(file.bytes);
  if (!parsed || 'error' in parsed) return false;
  for (const base of await clone.bases([parsed.hint.ref])) if (await clone.descends(base.commit, commit)) return true;
  return false;
}

/**
 * Describes a request whose outcome the status document does not give. A merged request that now looks refused or
 * expired is shown as unknown, because it may have run before its signatures expired or the policy changed.
 */
function withoutOutcome(row: RequestRow, isHeadMerged: boolean): CheckedRequest {
  // `row.on` is null when the tracked branch itself is checked. There, a `request-unsigned` with a detail means that
  // the requester did sign, but the signature no longer counts.
  const mayHaveRun = row.on !== null || (isHeadMerged && row.reason === 'request-unsigned' && row.detail !== '');
  if (!mayHaveRun || (row.state !== 'refused' && row.state !== 'expired')) return { ...row, outcome: UNKNOWN };
  const detail = `only the controller knows whether it ran; today it would be ${row.state}: ${row.reason}`;
  return { ...row, state: 'unknown', reason: 'outcome-unknown', detail, missing: 0, outcome: UNKNOWN };
}

function listDoubts(request: Request, { archives, replicaOnly, stacks, omitted }: StatusDocument): readonly string[] {
  if (isInPlaceRequest(request) || (request.kind !== 'Recover' && request.archive === undefined))
    return stacks.includes(request.stack) ? [] : [`stack ${request.stack} is neither declared nor deployed`];
  const archive = archives?.find(({ id }) => id === request.archive);
  if (!archive)
    return archives && omitted.archives === 0 && !replicaOnly?.some((id) => id === request.archive)
      ? [`the controller lists no archive ${request.archive?.slice(0, 12)}`]
      : [];
  if (archive.kind === 'archive' && request.kind !== 'Recover' && archive.stack !== request.stack)
    return [`the archive is of stack ${archive.stack}, not of ${request.stack}`];
  return archive.kind === 'damaged' || archive.damagedAtMs !== null ? ['the archive was found damaged'] : [];
}
