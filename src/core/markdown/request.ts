// Describes a request in a pull request comment. Values that change all the time, such as ages and the size of live
// data, are rounded, because each change edits the comment.

import { plural } from '../plural.ts';
import { formatApproveCommand, formatRejectCommand } from '../request/commands.ts';
import { formatDiscard, formatDiscarded, formatUtcMinute } from '../request/discard.ts';
import { formatItemName } from '../request/item-name.ts';
import { WAITING_REASON } from '../request/lifecycle.ts';
import type { RequestedArchive, RequestSummary } from '../request/summary.ts';
import { formatSize } from '../size.ts';
import { AUTHORISATION_CODES, type AuthorisationCode, getRequestHelp } from '../trust/authorisation-codes.ts';
import { code, codeBlock, joinBlocks, list, table, text } from './markdown.ts';

export interface RequestView {
  readonly summary: RequestSummary;
  /** Whether this content of the file has reached the tracked branch. */
  readonly isMerged: boolean;
  /** The other fields of the request file that decide what it does, such as the target of a clone. */
  readonly fields: readonly (readonly [name: string, value: string])[];
  readonly nowMs: number;
}

export interface RequestVerdict {
  readonly state: 'pending' | 'success' | 'failure';
  /** Plain text without user input. */
  readonly headline: string;
}

const HOUR_MS = 3600_000;
const DAY_MS = 24 * HOUR_MS;

const ENDINGS: Readonly<Record<string, string>> = {
  failed: 'Failed',
  rejected: 'Rejected',
  withdrawn: 'Withdrawn',
  expired: 'Expired',
  indeterminate: 'Interrupted, and the outcome is unknown',
  gone: 'Cancelled',
};

/** Success means that the request has all its signatures, so that the status can be required for the merge. */
export function decideRequestVerdict(summary: RequestSummary, isMerged: boolean): RequestVerdict {
  const { state, reason, missing } = summary;
  if (state === 'succeeded') return { state: 'success', headline: 'Succeeded' };
  if (state === 'claimed' || state === 'executing') return { state: 'success', headline: 'Running' };
  if (state === 'ready' || state === 'scheduled')
    return { state: 'success', headline: isMerged ? 'Approved, waiting to run' : 'Approved, ready to merge' };
  if (state === 'awaitingApprovals') return { state: 'pending', headline: `Needs ${plural(missing, 'more approval')}` };
  if (reason === 'request-unsigned') return { state: 'pending', headline: "Needs the requester's signature" };
  return { state: 'failure', headline: ENDINGS[state] ?? 'Refused' };
}

export function formatRequest(view: RequestView): string {
  const { summary, isMerged } = view;
  const { id, kind, stacks, state, warnings, items } = summary;
  const title = kind === null ? 'Request' : `${kind} of ${stacks.map(code).join(', ')}`;
  const hasEnded = summary.isFinished && items.length > 0;
  return joinBlocks([
    `### ${title}: ${decideRequestVerdict(summary, isMerged).headline}`,
    explainState(view),
    ...warnings.map((warning) => `**Warning:** ${text(warning)}`),
    table(['Request', code(id)], listRows(view)),
    formatLosses(summary),
    hasEnded
      ? `**Results**\n\n${list(items.map((item) => `${code(formatItemName(item.item))} ${text(item.state)}`))}`
      : null,
    state === 'awaitingApprovals' ? formatCommands(summary) : null,
  ]);
}

function explainState({ summary, isMerged }: RequestView): string | null {
  const { id, state, reason, detail, snapshot } = summary;
  if (['awaitingApprovals', 'ready', 'claimed', 'executing'].includes(state)) return null;
  if (reason === 'delay-running' && !isMerged)
    return "It runs when the policy's `minDelay` has passed after the merge.";
  // The free space in the detail changes at every poll.
  if (reason === WAITING_REASON && snapshot?.waitCode) return `It waits for free space (${code(snapshot.waitCode)}).`;
  const isExplained = state !== 'succeeded' && Object.hasOwn(AUTHORISATION_CODES, reason);
  const help = isExplained ? text(getRequestHelp(reason as AuthorisationCode, id)) : null;
  const cause = [state === 'succeeded' ? '' : code(reason), text(detail)].filter(Boolean).join(': ');
  return joinBlocks([cause, help]);
}

function listRows(view: RequestView): readonly (readonly string[])[] {
  const { justification, archive, requester, approvedBy, missing, mayStillSign, expires, subject, isFinished } =
    view.summary;
  const names = (people: readonly string[]): string => people.map(code).join(', ');
  const rows: (readonly [string, string | null])[] = [
    ['Reason', text(justification)],
    ...view.fields.map(([name, value]) => [code(name), code(value)] as const),
    ...(archive ? listArchiveRows(archive, isFinished ? null : view.nowMs) : []),
    ['Requested by', requester && code(requester)],
    ['Approved by', approvedBy.length > 0 ? names(approvedBy) : isFinished ? null : 'nobody yet'],
    ['Must still sign', missing > 0 ? `${missing} of ${names(mayStillSign)}` : null],
    ['Expires', expires !== null && !isFinished ? code(expires) : null],
    ['File hash', subject && code(subject.slice(0, 16))],
  ];
  return rows.flatMap(([name, value]) => (value ? [[name, value]] : []));
}

function listArchiveRows(archive: RequestedArchive, nowMs: number | null): (readonly [string, string])[] {
  const { id, stacks, madeAtMs, sizeBytes, uncovered, drilledAtMs } = archive;
  const age = nowMs === null ? '' : ` (${formatRoughAge(nowMs - madeAtMs)} old)`;
  return [
    ['Archive', `${code(id)} of ${stacks.map(code).join(', ')}`],
    ['Created', `${formatUtcMinute(madeAtMs)} UTC${age}`],
    ['Size', formatSize(sizeBytes)],
    ['Coverage', uncovered.length === 0 ? 'complete' : `**partial:** ${text(uncovered.join('; '))}`],
    ['Last drill', drilledAtMs === null ? 'never passed one' : `passed ${formatUtcMinute(drilledAtMs)} UTC`],
  ];
}

function formatRoughAge(ms: number): string {
  if (ms < HOUR_MS) return 'less than an hour';
  return ms < DAY_MS ? 'less than a day' : plural(Math.floor(ms / DAY_MS), 'day');
}

function formatLosses({ discards, storage, state, isFinished, kind }: RequestSummary): string | null {
  if (kind === null || (isFinished && state !== 'succeeded')) return null;
  if (isFinished)
    return discards?.length
      ? `**What was lost**\n\n${list(discards.map((lost) => text(formatDiscarded(lost))))}`
      : null;
  if (storage?.length) return `**What happens to the data**\n\n${list(storage.map(text))}`;
  if (kind === 'Move' && !storage) return '**What happens to the data** is not reported.';
  if (discards === null) return '**What will be lost** is unknown.';
  if (discards.length === 0) return 'No existing data will be lost.';
  const roundUp = (bytes: number | null) => (bytes === null ? null : 2 ** Math.max(20, Math.ceil(Math.log2(bytes))));
  const lines = discards.map((lost) => formatDiscard({ ...lost, sizeBytesAtMost: roundUp(lost.sizeBytesAtMost) }));
  return `**What will be lost**\n\n${list(lines.map(text))}`;
}

const formatCommands = (summary: RequestSummary): string =>
  joinBlocks([
    'Sign in your own clone. A review on this page does not count.',
    codeBlock(formatApproveCommand(summary), 'sh'),
    `To stop the request, run ${code(formatRejectCommand(summary.id))}.`,
  ]);
