// Formats a request's state, its signatures, and how to fix the signatures that do not count.

import type { RequestView } from '../../app/requests/list.ts';
import { oneLine } from '../../core/escape-text.ts';
import { formatRequestActivity } from '../../core/request/activity.ts';
import { formatSigningCommand } from '../../core/request/commands.ts';
import { formatDiscard, formatDiscarded } from '../../core/request/discard.ts';
import { formatItemName } from '../../core/request/item-name.ts';
import { hasRun, WAITING_REASON } from '../../core/request/lifecycle.ts';
import { resolveRequestStatus } from '../../core/request/resolve-status.ts';
import { getRequestHelp, type IgnoredCode } from '../../core/trust/authorisation-codes.ts';
import type { RequestEvaluation } from '../../core/trust/request/request-evaluation.ts';
import type { Painter } from '../io.ts';
import { formatTable } from './table.ts';

/** In these states, the request may have been executed partly or completely. */
const UNFINISHED_CLAIM_STATES = new Set<string>(['claimed', 'executing', 'indeterminate']);

const resolveStatus = ({ snapshot, evaluation }: RequestView) => resolveRequestStatus(snapshot, evaluation);

/**
 * Returns the request as it was when the controller claimed it for execution, or else as it is in the latest commit.
 */
const getRequest = ({ evaluation, claimed }: RequestView) => claimed?.request ?? evaluation?.request ?? null;

/** Limits column padding, because anyone with push access can add a request file with a very long name. */
const MAX_PADDING = 40;

export function formatRequestTable(views: readonly RequestView[], width: number): string {
  const table = formatTable(['ID', 'KIND', 'STATE', 'WHY'], views.map(formatRequestRow), width, undefined, MAX_PADDING);
  // The progress goes below the table, which would cut off the time left.
  const notes = views.flatMap(({ id, activity }) =>
    activity ? oneLine(`${id}: ${formatRequestActivity(activity)}`) : [],
  );
  return notes.length === 0 ? table : [table, '', ...notes].join('\n');
}

const formatRequestRow = (view: RequestView): string[] => {
  const { state, reason, detail } = resolveStatus(view);
  return [
    oneLine(view.id),
    getRequest(view)?.kind ?? '-',
    state,
    oneLine(
      [view.pullRequest === undefined ? '' : `in pull request ${view.pullRequest}`, reason, detail]
        .filter((part) => part !== '')
        .join(': '),
    ),
  ];
};

type Cure = 'sign-again' | 'use-unrevoked-key' | 'use-policy-key' | 'fix-revocation-list';

/** Groups the reasons for ignoring a signed commit or tag by their cure, which is printed once per request. */
const IGNORED_CAUSES: readonly {
  readonly reasons: ReadonlySet<IgnoredCode>;
  readonly key: string;
  readonly message: string;
  readonly cure: Cure;
}[] = [
  {
    reasons: new Set<IgnoredCode>(['bad-revocation-list']),
    key: 'unverified',
    message: "cannot be verified: the controller's revocation list is unreadable, so no signature counts",
    cure: 'fix-revocation-list',
  },
  {
    reasons: new Set<IgnoredCode>(['revoked', 'revoked-authority', 'revoked-certificate', 'key-retired-since']),
    key: 'revoked',
    message: 'is signed with a revoked key',
    cure: 'use-unrevoked-key',
  },
  {
    reasons: new Set<IgnoredCode>(['unknown-key', 'unknown-authority', 'signer-unnamed']),
    key: 'untrusted',
    message: 'is signed with a key that is not in the current policy',
    cure: 'use-policy-key',
  },
  {
    reasons: new Set<IgnoredCode>(['no-signature']),
    key: 'unsigned',
    message: 'has an unsigned statement about this request: a squash or rebase drops signatures',
    cure: 'sign-again',
  },
  {
    reasons: new Set<IgnoredCode>(['trailers-not-last', 'trailer-duplicated']),
    key: 'altered',
    message: 'has an altered statement about this request: its commit message was squashed or edited',
    cure: 'sign-again',
  },
];

const MAX_IDS_SHOWN = 5;

/**
 * Explains why signed commits or tags were ignored, and how to fix that. Returns nothing if the request has enough
 * signatures or may already have run.
 */
function formatCures(id: string, { reason, requester, ignored, missing }: RequestEvaluation): readonly string[] {
  if (reason === 'request-predates-ledger' || (requester !== null && missing === 0)) return [];
  const formatRow = (key: string, text: string): string => `  ${key.padEnd(10)} ${text}`;
  const needsRequester = requester === null;
  const lines: string[] = [];
  const cures = new Set<Cure>();
  for (const { reasons, key, message, cure } of IGNORED_CAUSES) {
    const statements = ignored.filter((statement) => reasons.has(statement.reason));
    if (statements.length === 0) continue;
    cures.add(cure);
    const more = statements.length > MAX_IDS_SHOWN ? ` and ${statements.length - MAX_IDS_SHOWN} more` : '';
    const ids = statements.slice(0, MAX_IDS_SHOWN).map(({ oid }) => oid.slice(0, 12));
    lines.push(formatRow(key, `${ids.join(', ')}${more} ${message}`));
  }
  // No new signature can count until the revocation list is readable.
  if (cures.has('fix-revocation-list'))
    return [
      ...lines,
      formatRow('fix', "repair the trust.revokedFile on the controller's host; nobody needs to sign again"),
    ];
  if (cures.has('sign-again')) {
    if (needsRequester)
      lines.push(formatRow('fix', `windlass request sign ${id} --tag, by the requester, before any approval`));
    lines.push(formatRow('fix', `git fetch --tags, then windlass approve ${id} --tag, by each approver`));
  }
  const signCommand = needsRequester
    ? `windlass request sign ${id} or windlass approve ${id}`
    : `windlass approve ${id}`;
  if (cures.has('use-unrevoked-key'))
    lines.push(
      formatRow(
        'fix',
        `${signCommand} with a policy key that is not revoked; adding a key requires a new policy version`,
      ),
    );
  else if (cures.has('use-policy-key'))
    lines.push(
      formatRow('fix', `${signCommand} with a key that is in the policy; adding a key requires a new policy version`),
    );
  return lines;
}

export function formatRequest(io: Painter, view: RequestView): string {
  const { evaluation, snapshot, claimed } = view;
  const status = resolveStatus(view);
  const lines = [
    `${io.paint('bold', oneLine(view.id))}  ${getRequest(view)?.kind ?? ''}`,
    `  state      ${status.state}`,
    ...(status.reason === ''
      ? []
      : [`  why        ${status.reason}${status.detail === '' ? '' : `: ${oneLine(status.detail)}`}`]),
  ];
  const hasStarted = claimed !== null || hasRun(snapshot);
  if (view.activity) lines.push(`  step       ${oneLine(formatRequestActivity(view.activity))}`);
  if (!hasStarted && status.reason === WAITING_REASON)
    lines.push(
      `  withdraw   ${formatSigningCommand('withdraw', { id: view.id, subject: evaluation?.subject ?? null })}`,
    );
  if (hasStarted && claimed === null) lines.push('  receipt    none; it ran before the controller was restored');
  if (view.isUnmerged) lines.push('  merged     not yet; it runs only once its file is on the deployed branch');
  const subject = (claimed === null ? evaluation?.subject : null) ?? snapshot?.subject ?? '';
  const request = getRequest(view);
  if (subject) lines.push(`  file       sha256:${subject}`);
  if (request) lines.push(`  reason     ${oneLine(request.reason)}`, `  expires    ${request.expires}`);
  if (claimed !== null && evaluation?.subject != null && evaluation.subject !== snapshot?.subject)
    lines.push(
      `  changed    the file was edited (sha256:${evaluation.subject}) and will not run again; create a request with a new ID`,
    );
  // Once the controller has claimed a request for execution, show the signatures that counted at that time.
  for (const { type, principal, oid } of claimed?.signatures ?? [])
    lines.push(`  ${type === 'request' ? 'requester' : 'approved '}  ${principal} (${oid.slice(0, 12)})`);
  if (evaluation && !hasStarted) lines.push(...formatSignatures(view.id, evaluation, status === evaluation));
  for (const { type, principal, oid, reason } of view.said)
    if (type !== 'request' || reason !== request?.reason)
      lines.push(`  comment    ${principal} (${type}, ${oid.slice(0, 12)}): ${oneLine(reason)}`);
  lines.push(...formatEffects(view, status.state, hasStarted));
  for (const { item, state } of view.items)
    lines.push(`  item       ${oneLine(formatItemName(item))}: ${oneLine(state)}`);
  for (const transition of snapshot?.history ?? [])
    lines.push(
      `  ${new Date(transition.atMs).toISOString()}  ${transition.state}${transition.reason ? ` (${transition.reason})` : ''}`,
    );
  return lines.join('\n');
}

/** `decidesState` is set if the request's state is that of the evaluation, and not one that the controller stored. */
function formatSignatures(id: string, evaluation: RequestEvaluation, decidesState: boolean): string[] {
  const { requester, approvals, missing, mayStillSign, ignored } = evaluation;
  const lines: string[] = [];
  if (requester) lines.push(`  requester  ${requester.principal} (${requester.oid.slice(0, 12)})`);
  for (const approval of approvals) lines.push(`  approved   ${approval.principal} (${approval.oid.slice(0, 12)})`);
  if (missing > 0) lines.push(`  missing    ${missing}, of ${mayStillSign.join(', ')}`);
  const cures = formatCures(id, evaluation);
  lines.push(...cures);
  for (const statement of ignored)
    lines.push(
      `  ignored    ${statement.oid.slice(0, 12)}${statement.principal ? ` of ${statement.principal}` : ''}: ${statement.reason}${statement.detail ? `: ${oneLine(statement.detail)}` : ''}`,
      `             ${getRequestHelp(statement.reason, id)}`,
    );
  if (!decidesState) return lines;
  // Omit the generic help for an unsigned request if a specific cause was printed above.
  const isExplained = evaluation.reason === 'request-unsigned' && cures.length > 0;
  if (evaluation.state === 'refused' && !isExplained)
    lines.push(`  help       ${getRequestHelp(evaluation.reason, id)}`);
  if (evaluation.gitCommand) lines.push(`  with git   ${evaluation.gitCommand}`);
  return lines;
}

/** Says what the request does, or did, to the data. */
function formatEffects(view: RequestView, state: string, hasStarted: boolean): string[] {
  const { evaluation } = view;
  const lines: string[] = [];
  for (const discard of view.discards ?? [])
    if (!hasStarted || UNFINISHED_CLAIM_STATES.has(state))
      lines.push(`  discards   ${oneLine(formatDiscard(discard))}`);
    else if (state === 'succeeded') lines.push(`  discarded  ${oneLine(formatDiscarded(discard))}`);
    // A failed restore replaced no data, but a failed purge may have deleted some of its volumes.
    else if (discard.sinceMs === null) lines.push(`  targeted   ${oneLine(formatDiscarded(discard))}`);
  if (view.discards === null && !hasStarted && evaluation?.request)
    lines.push(
      `  discards   unknown, because its ${evaluation.request.kind === 'Purge' ? 'volumes cannot be found' : 'archive cannot be read'}`,
    );
  for (const line of view.account?.lines ?? view.storage ?? []) lines.push(`  plan       ${oneLine(line)}`);
  for (const { stack, uncovered } of view.partial ?? [])
    for (const omission of uncovered) lines.push(`  partial    not in the archive of ${stack}: ${oneLine(omission)}`);
  for (const line of view.caveats ?? []) lines.push(`  warning    ${oneLine(line)}`);
  return lines;
}
