// Lists requests with their state and signatures.

import { ignoreFault } from '../../core/fault.ts';
import type { RequestAccount } from '../../core/request/account.ts';
import type { RequestActivity } from '../../core/request/activity.ts';
import type { Discard } from '../../core/request/discard.ts';
import { hasRun, isTerminal, type RequestSnapshot } from '../../core/request/lifecycle.ts';
import type { Request as SignedRequest } from '../../core/spec/kinds/request.ts';
import type { RequestEvaluation } from '../../core/trust/request/request-evaluation.ts';
import type { OperationContext } from '../../operations/context.ts';
import { listProposedRequests } from '../../operations/pull-requests/follow.ts';
import { withEndedRollbacks } from '../../operations/requests/ended-rollbacks.ts';
import {
  type RecordedSignature,
  readReceiptRequest,
  readReceiptSignatures,
} from '../../operations/requests/read-receipt.ts';
import type { PartialArchive, RequestOmissions } from '../../operations/requests/request-omissions.ts';
import { listRequestProgress, type RequestProgressItem } from '../../operations/requests/request-progress.ts';
import { listSignerComments, type SignerComment } from '../../operations/trust/signer-comments.ts';
import type { TrustSnapshot } from '../../operations/trust/trust-snapshot.ts';
import type { Call } from '../call.ts';
import { noteSlowFetch } from '../source.ts';
import { loadTrust } from '../trust/status.ts';
import { findRequestActivity } from './activity.ts';

export interface RequestView {
  readonly id: string;
  /** Null until a controller has seen the request. */
  readonly snapshot: RequestSnapshot | null;
  /** Null if the request is not in the newest commit. */
  readonly evaluation: RequestEvaluation | null;
  /**
   * The request as the controller recorded it when it began to run it (the claim), or null before that. Signatures are
   * only included when the request is queried by ID.
   */
  readonly claimed: {
    readonly request: SignedRequest | null;
    readonly signatures: readonly RecordedSignature[];
  } | null;
  /**
   * The live data that the request would replace or remove; for a claimed request, as of the claim. Null if this is
   * unknown or the request was not queried by ID.
   */
  readonly discards: readonly Discard[] | null;
  /** The request's archives that leave out data. Only present if there are any and it is queried by ID. */
  readonly partial?: readonly PartialArchive[];
  /** What a pending request cannot bring back, each with its cure. Only present if there is any and it is queried by ID. */
  readonly caveats?: readonly string[];
  /** What a pending move or clone will do with each mount, or why it waits. Only present if it is queried by ID. */
  readonly storage?: readonly string[];
  /** The request's effects; for a claimed request, those of the plan that ran. Only present if it is queried by ID. */
  readonly account?: RequestAccount;
  /** Present while the controller is checking or running the request, or other work delays it. */
  readonly activity?: RequestActivity;
  /** The results of the request's work so far. */
  readonly items: readonly RequestProgressItem[];
  /** The reasons that the signers gave. They are only included when the request is queried by ID. */
  readonly said: readonly SignerComment[];
  /** Set if the file has not reached the deployed branch, so that it cannot run whatever its state. */
  readonly isUnmerged?: true;
  /** In the list of all requests, the number of the open pull request in which it waits. */
  readonly pullRequest?: number;
}

/**
 * Evaluates the requests of the newest commit and adds those in the ledger and in open pull requests, sorted by ID. A
 * query by ID finds any signed request that is not merged yet.
 */
export async function listRequests(
  ctx: OperationContext,
  { id: only }: { readonly id?: string | undefined } = {},
  call?: Call,
): Promise<readonly RequestView[]> {
  const merged = await noteSlowFetch(ctx, call, loadTrust(ctx));
  const unmerged = only === undefined ? null : await findUnmerged(ctx, merged, only);
  const trust = unmerged ?? merged;
  const views = new Map<string, RequestView>();
  const add = async (id: string, evaluation: RequestEvaluation | null): Promise<void> => {
    const receipt = trust.ledger.receipt(id);
    const claimed = receipt && {
      request: readReceiptRequest(receipt),
      signatures: only === undefined ? [] : await readReceiptSignatures(receipt, trust.anchor.clockSkewMs),
    };
    const reasons = only === undefined ? [] : await listSignerComments(trust, id);
    const items = listRequestProgress(ctx.deps, id, { namesTables: only !== undefined });
    const stored = trust.ledger.snapshot(id);
    const snapshot = stored && withEndedRollbacks(ctx.deps, stored);
    const activity = findRequestActivity(ctx.deps, id, evaluation?.state === 'ready' && !unmerged);
    const unclaimed = only === undefined || claimed !== null || hasRun(snapshot) ? null : (evaluation?.request ?? null);
    const discards = unclaimed
      ? await findDiscards(ctx, unclaimed)
      : only === undefined
        ? null
        : await readStoredDiscards(ctx, id);
    const request = only === undefined ? null : (claimed?.request ?? evaluation?.request);
    const { partial = [], caveats = [] } = (request && (await findOmissions(ctx, request))) ?? {};
    const storage = unclaimed && !evaluation?.isFinal ? await findStorage(ctx, unclaimed) : [];
    const warnings = unclaimed
      ? [...caveats, ...(evaluation?.isFinal ? [] : await findSecretWarnings(ctx, unclaimed))]
      : [];
    const view = {
      id,
      snapshot,
      evaluation,
      claimed,
      discards,
      ...(storage.length > 0 && { storage }),
      ...(warnings.length > 0 && { caveats: warnings }),
      ...(activity && { activity }),
      items,
      said: reasons,
      ...(unmerged && { isUnmerged: true as const }),
    };
    views.set(id, partial.length > 0 ? { ...view, partial } : view);
  };
  const evaluations = new Map(trust.requests.map(({ id, evaluation }) => [id, evaluation]));
  for (const id of new Set([...trust.ledger.snapshots().map((request) => request.id), ...evaluations.keys()]))
    if (only === undefined || only === id) await add(id, evaluations.get(id) ?? null);
  for (const { id, evaluation } of trust.misnamed)
    if (only === undefined || only === id) views.set(id, toBareView(id, evaluation));
  for (const { id, pullRequest } of only === undefined ? listProposedRequests(ctx.deps) : []) {
    const evaluation = (await findUnmerged(ctx, merged, id))?.requests[0]?.evaluation;
    if (evaluation) views.set(id, { ...toBareView(id, evaluation), isUnmerged: true, pullRequest });
  }
  const queried = only === undefined ? undefined : views.get(only);
  const account = queried && (await findAccount(ctx, queried));
  if (queried && account) return [{ ...queried, account }];
  return [...views.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
}

async function findAccount(ctx: OperationContext, view: RequestView): Promise<RequestAccount | undefined> {
  const { id, claimed, snapshot, evaluation, storage, discards } = view;
  if (claimed) return ctx.deps.state.request.discards.get(id)?.account;
  if (!evaluation?.request || evaluation.isFinal || (snapshot && isTerminal(snapshot.state))) return undefined;
  const { foreseeAccount } = await import('../../operations/requests/request-account.ts');
  return foreseeAccount(ctx, evaluation.request, { details: storage, discards }, new AbortController().signal);
}

async function findUnmerged(ctx: OperationContext, trust: TrustSnapshot, id: string): Promise<TrustSnapshot | null> {
  if (trust.presentIds.has(id) || trust.ledger.snapshot(id) !== null) return null;
  const { findUnmergedRequest } = await import('../../operations/trust/unmerged-requests.ts');
  return findUnmergedRequest(ctx.deps, trust, id);
}

async function findDiscards(ctx: OperationContext, request: SignedRequest): Promise<readonly Discard[] | null> {
  const { listRequestDiscards } = await import('../../operations/requests/request-discards.ts');
  return listRequestDiscards(ctx, request, new AbortController().signal).catch(ignoreFault);
}

async function findSecretWarnings(ctx: OperationContext, request: SignedRequest): Promise<readonly string[]> {
  const { reviewRequestSecrets } = await import('../../operations/requests/request-secrets.ts');
  return (await reviewRequestSecrets(ctx, request, new AbortController().signal).catch(ignoreFault))?.lines ?? [];
}

async function findStorage(ctx: OperationContext, request: SignedRequest): Promise<readonly string[]> {
  const { checkRequestStorage } = await import('../../operations/requests/request-storage.ts');
  const storage = await checkRequestStorage(ctx, request, new AbortController().signal).catch(ignoreFault);
  return storage ? [...storage.lines, ...storage.obstacles] : [];
}

/**
 * Lists what the request's archives do not bring back. Errors are ignored, because the archive of a finished request may
 * have been removed, and for a pending request `discards` reports the failure.
 */
async function findOmissions(ctx: OperationContext, request: SignedRequest): Promise<RequestOmissions | null> {
  const { findRequestOmissions } = await import('../../operations/requests/request-omissions.ts');
  return findRequestOmissions(ctx.deps, request).catch(ignoreFault);
}

async function readStoredDiscards(ctx: OperationContext, id: string): Promise<readonly Discard[] | null> {
  const { getStoredDiscards } = await import('../../operations/requests/request-discards.ts');
  return getStoredDiscards(ctx.deps, id);
}

function toBareView(id: string, evaluation: RequestEvaluation): RequestView {
  return { id, snapshot: null, evaluation, claimed: null, discards: null, items: [], said: [] };
}
