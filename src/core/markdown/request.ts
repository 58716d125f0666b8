// Describes a request in a pull request comment. Values that change all the time, such as ages and the size of live
// data, are rounded, because each change edits the comment.

import { plural } from '../plural.ts';
import { formatSigningCommand, getHelpForAnyClone } from '../request/commands.ts';
import { formatDiscard, formatDiscarded, formatUtcMinute } from '../request/discard.ts';
import { formatItemName } from '../request/item-name.ts';
import { WAITING_REASON } from '../request/lifecycle.ts';
import { type RequestedArchive, type RequestSummary, reachesData } from '../request/summary.ts';
import { formatRequestTitle, getAccountTitle } from '../request/title.ts';
import { formatSize } from '../size.ts';
import { AUTHORISATION_CODES, type AuthorisationCode } from '../trust/authorisation-codes.ts';
import type { IgnoredStatement } from '../trust/request/request-evaluation.ts';
import type { StatementType } from '../trust/statement.ts';
import { code, codeBlock, joinBlocks, list, table, text } from './markdown.ts';

export interface RequestView {
  readonly summary: RequestSummary;
  /** Whether this content of the file has reached the tracked branch. */
  readonly isMerged: boolean;
  /** The other fields of the request file that decide what it does, such as the target of a clone. */
  readonly fields: readonly (readonly [name: string, value: string])[];
  readonly nowMs: number;
  /** Whether the pull request was closed without a merge. */
  readonly isClosed?: boolean;
  /** The reasons that signers gave, oldest first. */
  readonly said?: readonly { readonly type: StatementType; readonly principal: string; readonly reason: string }[];
  readonly ignored?: readonly IgnoredStatement[];
}

export interface RequestVerdict {
  readonly state: 'pending' | 'success' | 'failure';
  /** Plain text without user input. */
  readonly headline: string;
}

const HOUR_MS = 3600_000;
const DAY_MS = 24 * HOUR_MS;

const MAX_LISTED = 10;
const MAX_REMARKS = 100;
/** A signature that is ignored for one of these reasons only repeats one that counts, so it is not listed. */
const REPETITIONS: ReadonlySet<string> = new Set(['same-person', 'statement-repeated']);

const SIGNER_VERBS: Readonly<Record<StatementType, string>> = {
  request: 'requested',
  approve: 'approved',
  reject: 'rejected',
  withdraw: 'withdrew',
  policy: 'signed',
};

const ENDINGS: Readonly<Record<string, string>> = {
  failed: 'Failed',
  rejected: 'Rejected',
  withdrawn: 'Withdrawn',
  expired: 'Expired',
  indeterminate: 'Interrupted, and the outcome is unknown',
  gone: 'Cancelled',
};

/** Success means that the request has its signatures and no known obstacle, so the merge can require the status. */
export function decideRequestVerdict(summary: RequestSummary, isMerged: boolean): RequestVerdict {
  const { state, reason, missing } = summary;
  if (state === 'succeeded') return { state: 'success', headline: 'Succeeded' };
  if (state === 'claimed' || state === 'executing') return { state: 'success', headline: 'Running' };
  if (summary.obstacles?.length) return { state: 'failure', headline: 'Cannot run' };
  if (isRequestBlocked(summary)) return { state: 'pending', headline: 'Approved, but blocked' };
  if (state === 'ready' || state === 'scheduled')
    return { state: 'success', headline: isMerged ? 'Approved, waiting to run' : 'Approved, ready to merge' };
  if (state === 'awaitingApprovals') return { state: 'pending', headline: `Needs ${plural(missing, 'more approval')}` };
  if (reason === 'request-unsigned') return { state: 'pending', headline: "Needs the requester's signature" };
  return { state: 'failure', headline: ENDINGS[state] ?? 'Refused' };
}

/** Whether something other than signatures or its time keeps the request from starting. */
export const isRequestBlocked = (summary: RequestSummary): boolean =>
  isRequestLive(summary) && (summary.reason === WAITING_REASON || Boolean(summary.obstacles?.length));

/** Whether a requester has signed it, and it could still run. */
export const isRequestLive = ({ requester, isFinished, state }: RequestSummary): boolean =>
  requester !== null && !isFinished && !['claimed', 'executing', 'gone'].includes(state);

export function formatRequest(view: RequestView): string {
  const { summary, isMerged } = view;
  const { id, state, warnings, items } = summary;
  const title = formatRequestTitle(summary, code);
  const hasEnded = summary.isFinished && items.length > 0;
  const isAbandoned = view.isClosed === true && !isMerged && isRequestLive(summary);
  return joinBlocks([
    `### ${title}: ${isAbandoned ? 'Closed, but still live' : decideRequestVerdict(summary, isMerged).headline}`,
    isAbandoned ? formatWithdrawal(summary) : null,
    !isMerged && state === 'succeeded' ? 'This request has already run. The merge only records it.' : null,
    explainState(view),
    formatList('Why it cannot run', (summary.obstacles ?? []).map(text)),
    ...warnings.map((warning) => `**Warning:** ${text(warning)}`),
    table(['Request', code(id)], listRows(view)),
    formatSignerReasons(view),
    formatIgnored(view),
    formatLosses(summary),
    formatList(getAccountTitle(summary), (summary.account?.lines ?? []).map(text)),
    hasEnded
      ? `**Results**\n\n${list(items.map((item) => `${code(formatItemName(item.item))} ${text(item.state)}`))}`
      : null,
    isAbandoned ? null : formatCommands(summary),
  ]);
}

function explainState({ summary, isMerged }: RequestView): string | null {
  const { state, reason, detail, snapshot } = summary;
  if (['awaitingApprovals', 'ready', 'claimed', 'executing'].includes(state)) return null;
  if (reason === 'delay-running' && !isMerged)
    return "It runs when the policy's `minDelay` has passed after the merge.";
  // The free space in the detail changes at every poll.
  if (reason === WAITING_REASON && snapshot?.waitCode) return `It waits for free space (${code(snapshot.waitCode)}).`;
  const isExplained = state !== 'succeeded' && Object.hasOwn(AUTHORISATION_CODES, reason);
  const help = isExplained ? text(getHelpForAnyClone(reason as AuthorisationCode, summary)) : null;
  // `text` shortens a long line, and the command that leads out of a failure comes last.
  const remarks = detail
    .split(/(?<=;) /, MAX_REMARKS)
    .map(text)
    .join(' ');
  const cause = [state === 'succeeded' ? '' : code(reason), remarks].filter(Boolean).join(': ');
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
  const { id, stacks, madeAtMs, sizeBytes, uncovered, drilledAtMs, failedDrill } = archive;
  const passed = drilledAtMs === null ? 'never passed one' : `passed ${formatUtcMinute(drilledAtMs)} UTC`;
  const scope = archive.only ? text(`only ${archive.only.join(', ')}`) : 'complete';
  const age = nowMs === null ? '' : ` (${formatRoughAge(nowMs - madeAtMs)} old)`;
  return [
    ['Archive', `${code(id)} of ${stacks.map(code).join(', ')}`],
    ['Created', `${formatUtcMinute(madeAtMs)} UTC${age}`],
    ['Size', `${formatSize(sizeBytes)} of data and configuration`],
    ['Coverage', uncovered.length === 0 ? scope : `**partial:** ${text(uncovered.join('; '))}`],
    ['Last drill', failedDrill ? `**failed** ${formatUtcMinute(failedDrill.atMs)} UTC` : passed],
  ];
}

function formatRoughAge(ms: number): string {
  if (ms < HOUR_MS) return 'less than an hour';
  return ms < DAY_MS ? 'less than a day' : plural(Math.floor(ms / DAY_MS), 'day');
}

function formatLosses(summary: RequestSummary): string | null {
  const { discards, storage, state, isFinished, kind } = summary;
  if (kind === null || (isFinished && state !== 'succeeded')) return null;
  if (isFinished)
    return discards?.length
      ? `**What was lost**\n\n${list(discards.map((lost) => text(formatDiscarded(lost))))}`
      : null;
  // A move may leave data behind, which its account says.
  if (kind === 'Move') return storage ? null : '**What happens to the data** is not reported.';
  if (discards === null) return '**What will be lost** is unknown.';
  if (discards.length === 0) return reachesData(summary) ? null : 'No existing data will be lost.';
  const roundUp = (bytes: number | null) => (bytes === null ? null : 2 ** Math.max(20, Math.ceil(Math.log2(bytes))));
  const lines = discards.map((lost) => formatDiscard({ ...lost, sizeBytesAtMost: roundUp(lost.sizeBytesAtMost) }));
  return `**What will be lost**\n\n${list(lines.map(text))}`;
}

const formatList = (title: string, items: readonly string[]): string | null =>
  items.length === 0 ? null : `**${title}**\n\n${list(items)}`;

function formatSignerReasons({ summary, said = [] }: RequestView): string | null {
  const given = said.filter(({ type, reason }) => type !== 'request' || reason !== summary.justification);
  const lines = given.map(({ type, principal, reason }) => `${code(principal)} ${SIGNER_VERBS[type]}: ${text(reason)}`);
  // The reason of a rejection must not be pushed out by later approvals.
  const kept = lines.filter((_, index) => given[index]?.type === 'reject' || index >= lines.length - MAX_LISTED);
  return formatList('What the signers said', kept);
}

/**
 * Lists the signatures that do not count. The detailed errors are left out, because they can name files on the
 * controller's host.
 */
function formatIgnored({ summary, ignored = [] }: RequestView): string | null {
  if (summary.isFinished) return null;
  // Anyone who can push can add unverified statements, so those of known signers come first.
  const lines = ignored
    .filter(({ reason }) => !REPETITIONS.has(reason))
    .toSorted((a, b) => Number(a.principal === null) - Number(b.principal === null))
    .map(({ principal, oid, reason }) => {
      const signer = principal === null ? `${code(oid.slice(0, 12))}, whose signer is not verified` : code(principal);
      return `${signer} (${code(reason)}): ${text(getHelpForAnyClone(reason, summary))}`;
    });
  const unique = [...new Set(lines)];
  const rest = unique.length > MAX_LISTED ? [`and ${unique.length - MAX_LISTED} more`] : [];
  return formatList('Signatures that do not count', [...unique.slice(0, MAX_LISTED), ...rest]);
}

/** Each command has a block of its own, because a forge's copy button takes the whole block. */
const formatCommand = (action: 'approve' | 'reject' | 'withdraw', summary: RequestSummary): string =>
  codeBlock(formatSigningCommand(action, summary), 'sh');

function formatCommands(summary: RequestSummary): string | null {
  if (!isRequestLive(summary) || summary.state === 'refused') return null;
  const signing = ['Sign in your own clone. A review on this page does not count.', formatCommand('approve', summary)];
  return joinBlocks([
    ...(summary.state === 'awaitingApprovals' && !summary.obstacles ? signing : []),
    ...(isRequestBlocked(summary)
      ? [`${code(summary.requester ?? '')} can withdraw it:`, formatCommand('withdraw', summary)]
      : []),
    `To stop the request, run ${code(formatSigningCommand('reject', summary))}.`,
  ]);
}

const formatWithdrawal = (summary: RequestSummary): string =>
  joinBlocks([
    `Closing a pull request cancels no signature. Until the request expires, it runs if it has its approvals and anyone puts its file on the deployed branch. To cancel it, ${code(summary.requester ?? '')} withdraws it:`,
    formatCommand('withdraw', summary),
    'Or an approver rejects it:',
    formatCommand('reject', summary),
  ]);
