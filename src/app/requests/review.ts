// Describes requests as their pull request comments do, including those that are not merged yet.
import { Fault } from '../../core/fault.ts';
import { decideRequestVerdict, isRequestBlocked, isRequestLive } from '../../core/markdown/request.ts';
import type { RequestActivity } from '../../core/request/activity.ts';
import {
  formatApproveCommand,
  formatRejectCommand,
  formatSigningCommand,
  getHelpForAnyClone,
} from '../../core/request/commands.ts';
import { listRequestFields, type RequestField } from '../../core/request/fields.ts';
import { hasRun } from '../../core/request/lifecycle.ts';
import type { RequestSummary } from '../../core/request/summary.ts';
import { AUTHORISATION_CODES, type AuthorisationCode } from '../../core/trust/authorisation-codes.ts';
import type { IgnoredStatement } from '../../core/trust/request/request-evaluation.ts';
import type { OperationContext } from '../../operations/context.ts';
import { listOpenPullRequests } from '../../operations/pull-requests/follow.ts';
import { readReceiptRequest } from '../../operations/requests/read-receipt.ts';
import { listRequestProgress } from '../../operations/requests/request-progress.ts';
import { selectRequests } from '../../operations/requests/select-requests.ts';
import { createSummaryCache, type Summarise } from '../../operations/requests/summary-cache.ts';
import { loadAcceptedTrust } from '../../operations/trust/accepted-trust.ts';
import { listSignerComments, type SignerComment } from '../../operations/trust/signer-comments.ts';
import type { Call } from '../call.ts';
import { findRequestActivity } from './activity.ts';

/** How long a request's summary is cached. It includes the sizes of the data that the request would replace. */
const SUMMARY_TTL_MS = 60_000;
const MAX_IGNORED_STATEMENTS = 20;

export interface RequestReview extends RequestSummary {
  /** The state in a few words, such as `Needs 1 more approval`. */
  readonly headline: string;
  /** Present while the controller is checking or running the request. */
  readonly activity?: RequestActivity;
  /** The next step for a request that was refused or is blocked. */
  readonly help: string | null;
  /** The other fields of the request file that decide what it does. */
  readonly fields: readonly RequestField[];
  /** The signatures that do not count. They are only known for a pending request on the tracked branch. */
  readonly ignored: readonly IgnoredStatement[];
  /** Set while this version of the request is only in an open pull request. */
  readonly pullRequest: { readonly number: number; readonly url: string | null } | null;
  /** What an approver runs in their own clone. Null unless the request lacks approvals, and could run with them. */
  readonly commands: { readonly approve: string; readonly reject: string } | null;
  /** Whether something other than signatures or its time keeps the request from starting. */
  readonly isBlocked: boolean;
  /** What the requester runs in their own clone to withdraw it. Null once the request has started or ended. */
  readonly withdrawCommand: string | null;
  /** Set if a signer has ended the request. In a query by ID, `detail` also has their reason. */
  readonly cancellation?: { readonly type: 'reject' | 'withdraw'; readonly principal: string };
}

export interface RequestReviews {
  /** Without a trust anchor, the controller runs no request. */
  readonly hasAnchor: boolean;
  /** The requests in open pull requests, then the open ones on the tracked branch, then the most recently finished. */
  readonly requests: readonly RequestReview[];
  /** The number of requests beyond the limits of the list. */
  readonly omitted: number;
  /** Why requests may be missing from the list. */
  readonly problems: readonly string[];
}

const caches = new WeakMap<OperationContext, Summarise>();

/** Reads the accepted commit. The requests in pull requests are as the controller last reported them to the forge. */
export async function reviewRequests(
  ctx: OperationContext,
  { id: only }: { readonly id?: string | undefined },
  { signal }: Call,
): Promise<RequestReviews> {
  const { deps } = ctx;
  const { anchor, ledger } = deps.trust ?? {};
  if (!anchor || !ledger) return { hasAnchor: Boolean(anchor), requests: [], omitted: 0, problems: [] };
  const problems: string[] = [];
  const trust = await loadAcceptedTrust(deps, () => deps.source.fetch()).catch((error: unknown) => {
    if (!(error instanceof Fault) || signal.aborted) throw error;
    problems.push(`cannot read the pending requests: ${error.message}`);
    return null;
  });
  if (only === undefined) for (const { evaluation } of trust?.misnamed ?? []) problems.push(evaluation.detail);

  const summarise = caches.get(ctx) ?? createSummaryCache(SUMMARY_TTL_MS);
  caches.set(ctx, summarise);
  const { selected, omitted } = selectRequests(ledger, trust, only);
  const merged: RequestReview[] = [];
  for (const { id, evaluation } of selected) {
    signal.throwIfAborted();
    const summary = await summarise(ctx, { id, evaluation, isMerged: true }, signal);
    const receipt = ledger.receipt(id);
    const fields = listRequestFields(receipt ? readReceiptRequest(receipt) : evaluation?.request);
    const ignored =
      receipt || hasRun(summary.snapshot) ? [] : (evaluation?.ignored.slice(0, MAX_IGNORED_STATEMENTS) ?? []);
    const items = listRequestProgress(deps, id).map(({ item, state }) => ({ item, state }));
    const said = only !== undefined && trust && findCancellation(summary) ? await listSignerComments(trust, id) : [];
    const review = toReview({ ...summary, items }, { fields, ignored, pullRequest: null }, said);
    const activity = findRequestActivity(deps, id, evaluation?.state === 'ready');
    merged.push(activity ? { ...review, activity } : review);
  }

  // The controller can accept a merge before it has asked the forge about the pull request again.
  const isMerged = ({ id, subject }: RequestSummary): boolean =>
    merged.some((request) => request.id === id && request.subject === subject && request.state !== 'gone');
  const unmerged = listOpenPullRequests(deps).flatMap(({ number, url = null, requests = [] }) =>
    requests
      .filter(({ summary }) => summary.id === (only ?? summary.id) && !isMerged(summary))
      .map(({ summary, fields }) => toReview(summary, { fields, ignored: [], pullRequest: { number, url } })),
  );
  return { hasAnchor: true, requests: [...unmerged, ...merged], omitted, problems };
}

/** The evaluation's detail of a rejected or withdrawn request is the name of the signer who ended it. */
function findCancellation({ reason, detail: principal }: RequestSummary): RequestReview['cancellation'] {
  if (reason === 'rejected-by-approver') return { type: 'reject', principal };
  return reason === 'withdrawn-by-requester' ? { type: 'withdraw', principal } : undefined;
}

function describeCancellation(summary: RequestSummary, said: readonly SignerComment[]): Partial<RequestReview> {
  const cancellation = findCancellation(summary);
  if (!cancellation) return {};
  const { type, principal } = cancellation;
  const comment = said.findLast((one) => one.type === type && one.principal === principal);
  const outcome = `${principal} ${type === 'reject' ? 'rejected' : 'withdrew'} the request`;
  return { cancellation, detail: comment ? `${outcome}: ${comment.reason}` : outcome };
}

function toReview(
  summary: RequestSummary,
  facts: Pick<RequestReview, 'fields' | 'ignored' | 'pullRequest'>,
  said: readonly SignerComment[] = [],
): RequestReview {
  const { id, state, reason } = summary;
  const verdict = decideRequestVerdict(summary, facts.pullRequest === null);
  const lacksApprovals = state === 'awaitingApprovals';
  const needsHelp = verdict.state !== 'success' && !lacksApprovals && Object.hasOwn(AUTHORISATION_CODES, reason);
  return {
    ...summary,
    ...facts,
    ...describeCancellation(summary, said),
    headline: verdict.headline,
    isBlocked: isRequestBlocked(summary),
    withdrawCommand: isRequestLive(summary) ? formatSigningCommand('withdraw', summary) : null,
    help: needsHelp ? getHelpForAnyClone(reason as AuthorisationCode, summary) : null,
    commands:
      lacksApprovals && !summary.obstacles
        ? { approve: formatApproveCommand(summary), reject: formatRejectCommand(id, summary.subject) }
        : null,
  };
}
