// Creates a request: resolves its archive to a full ID, has the requester review it, signs it, publishes it and may
// wait for its result.

import type { CloneAuthority } from '../../../app/clone/authority.ts';
import type { CloneService } from '../../../app/clone/clone-service.ts';
import { findEarlierSignature } from '../../../app/clone/earlier-signature.ts';
import {
  buildRequestFile,
  canApproveAlone,
  commitRequest,
  findKeyRefusal,
  type RequestDraft,
  type SignedRequest,
} from '../../../app/clone/new-request.ts';
import {
  chooseDestination,
  type Destination,
  findPendingRequest,
  markPending,
} from '../../../app/clone/publish-request.ts';
import { fetchFleet, getFetchedRef, type RemoteFleet } from '../../../app/clone/remote-fleet.ts';
import { signCommittedRequest } from '../../../app/clone/sign-request.ts';
import type { RequestAccount } from '../../../core/request/account.ts';
import { getRequestOperation, type Request } from '../../../core/spec/kinds/request.ts';
import { requestPath } from '../../../core/trust/request/request-file.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { type CommandContext, type Flags, textFlag } from '../../command.ts';
import { requireConfirmation } from '../../confirm.ts';
import { EXIT } from '../../exit-codes.ts';
import { formatPublication, publish } from '../../publish.ts';
import { instantFlag, openCloneService, requireBranch, requireSigner, singleLineFlag } from '../../signing.ts';
import { formatApprovals, formatDetailRow, formatStatementResult } from '../../views/approval.ts';
import type { RequestDocument } from './build-document.ts';
import { checkRouteFlags, chooseRoute, type Route } from './choose-route.ts';
import { followRequest } from './follow-request.ts';
import { pinArchive } from './pin-archive.ts';
import { pushRequest } from './push-request.ts';
import { knowsRequest, readAccount } from './read-account.ts';
import { reportRefusal, reviewRequest } from './review-request.ts';

type DocumentBuilder = (args: readonly string[], flags: Flags) => RequestDocument;

export async function createRequest(context: CommandContext, buildDocument: DocumentBuilder): Promise<number> {
  const { io, args, flags } = context;
  const isPullRequest = flags['pr'] === true;
  const reason = readReasonFlag(context);
  checkRouteFlags(context);
  // Only the check of a pull request reads `allowBlocked`, and --wait opens none.
  const given: RequestDocument = {
    ...buildDocument(args, flags),
    ...(flags['allow-blocked'] && !flags['wait'] ? { allowBlocked: true } : {}),
  };
  const local = await openCloneService(context);
  const route = await chooseRoute(context, local, given['kind']);
  const fleet = route.remote && (await fetchFleet(local, route.remote));
  const service = fleet?.service ?? local;
  const authority = fleet?.authority ?? (await local.readAuthority());
  const localBranch = fleet === null ? await chooseLocalBranch(local, authority, flags) : null;
  const signer = await requireSigner(service, authority);
  const keyRefusal = findKeyRefusal(signer);
  if (keyRefusal !== null) {
    reportRefusal(context, keyRefusal);
    return EXIT.refused;
  }
  const options = {
    id: textFlag(flags, 'id'),
    notBefore: instantFlag(flags, 'not-before', service.nowMs()),
    expiresMs: instantFlag(flags, 'expires', service.nowMs()),
  };

  const completed = await completeUpgrade(context, service, fleet ? getFetchedRef(fleet) : 'HEAD', given);
  const {
    document,
    facts,
    warnings,
    failedDrills = [],
  } = await pinArchive(context, service, authority.commit, completed);
  const pending =
    fleet &&
    (await findPendingRequest(fleet, reason === undefined ? document : { ...document, reason }, {
      ...options,
      principal: signer.principal,
      skipsMerged: isPullRequest,
    }));
  const draft =
    pending?.draft ??
    (await buildRequestFile(
      service,
      authority,
      { ...document, reason: reason ?? (await askReason(context)) },
      options,
    ));
  const { id, request } = draft.file;
  const newBranch = textFlag(flags, 'branch') ?? (isPullRequest ? `request/${id}` : undefined);
  const destination =
    fleet &&
    (route.isDirect
      ? { branch: fleet.branch, parent: authority.commit }
      : await chooseDestination(local, fleet, { id, bytes: draft.bytes, newBranch }));
  const isAlone = canApproveAlone(draft.rules, signer.principal);
  const approves =
    flags['approve'] === true || ((fleet !== null || route.isWatched) && !flags['no-approve'] && isAlone);

  const isLocal = route.checks || (await knowsRequest(context, authority.hint.fleet, request));
  const { account, obstacle } = await readAccount(context, request, { isLocal, plans: true });
  const review = {
    draft,
    signer,
    facts,
    account,
    warnings: [...failedDrills, ...warnings],
    obstacle: route.checks ? obstacle : null,
    isSufficient: approves && isAlone,
  };
  if (!(await reviewRequest(context, service, authority, review))) return EXIT.refused;
  if (pending) io.log(`resuming ${id}, which an earlier run signed`);
  await requireConfirmation(context, formatQuestion(request, route, approves, review.isSufficient));

  const base = destination === null ? local : await local.at(destination.parent);
  const signed = pending?.signed ?? (await commitRequest(base, authority, draft, localBranch));
  if (fleet !== null && signed.statement.lacks === null) await markPending(local, id, signed.statement.oid);
  if (flags['verbose'] || signed.statement.lacks !== null)
    io.log(formatStatementResult(io.stderrPainter, signed.statement, fleet === null).join('\n'));
  const approval =
    approves && signed.statement.lacks === null ? await approveOwnRequest(context, authority, draft, signed) : null;
  const target = fleet && destination ? { fleet, destination } : (localBranch ?? authority.branch ?? '');
  return publishRequest(context, { local, authority, draft, signed, approval, target, route, account, failedDrills });
}

function readReasonFlag({ io, flags }: CommandContext): string | undefined {
  const reason = singleLineFlag(flags, 'reason');
  const mayOmitReason = flags['pr'] === true || flags['push'] || flags['wait'] || (io.interactive && !flags['yes']);
  if (reason === undefined && !mayOmitReason)
    throw new UsageError('--reason is missing; approvers need to know why you are making this request');
  return reason;
}

function formatQuestion(request: Request, route: Route, approves: boolean, isSufficient: boolean): string {
  const operation = getRequestOperation(request);
  if ((route.isDirect || route.isWatched) && isSufficient) return `Sign this ${operation} and run it now?`;
  return `Request${approves ? ' and approve' : ''} this ${operation}${route.isDirect ? ', and push it' : ''}?`;
}

/** Reads the service, image and mounts of an upgrade from the request's base commit, unless flags gave them. */
async function completeUpgrade(
  { open, call }: CommandContext,
  { clone }: CloneService,
  ref: string,
  given: RequestDocument,
): Promise<RequestDocument> {
  if (given['kind'] !== 'Upgrade' || (given['service'] && given['image'] && given['mounts'])) return given;
  const { app } = await open('snapshot', { source: clone.folder, ref, state: undefined });
  return { ...given, ...(await app.stacks.upgradeTarget({ ...given, stack: String(given['stack']) }, call)) };
}

interface CreatedRequest {
  readonly local: CloneService;
  readonly route: Route;
  readonly account: RequestAccount;
  readonly failedDrills: readonly string[];
  readonly authority: CloneAuthority;
  readonly draft: RequestDraft;
  readonly signed: SignedRequest;
  readonly approval: Awaited<ReturnType<typeof signCommittedRequest>> | null;
  /** Where to push the request, or the local branch that has it. */
  readonly target: { readonly fleet: RemoteFleet; readonly destination: Destination } | string;
}

async function publishRequest(
  context: CommandContext,
  { local, authority, draft, signed, approval, target, route, account, failedDrills }: CreatedRequest,
): Promise<number> {
  const { io, json } = context;
  const { id, sha256 } = draft.file;
  const { oid: commit, twinTag, principal, lacks } = signed.statement;
  const evaluation = approval?.details.evaluation ?? signed.evaluation;
  const { missing, mayStillSign } = evaluation;
  const tags = [...(twinTag === undefined ? [] : [twinTag]), ...(approval?.result.counts ? approval.result.tags : [])];
  const pushed =
    lacks === null && typeof target !== 'string'
      ? await pushRequest(context, local, target.fleet, {
          draft,
          commit,
          tags,
          destination: target.destination,
          warnings: failedDrills,
        })
      : null;
  const result = { id, path: requestPath(id), sha256, commit, principal, counts: lacks === null, lacks };
  const branch = typeof target === 'string' ? target.replace('refs/heads/', '') : target.destination.branch;
  const isOnMain = branch === getBranchName(authority);
  const isPublished = lacks === null && (pushed?.result.published ?? (route.isWatched && isOnMain));
  const fields = { ...result, missing, mayStillSign, tags, account, published: isPublished, ...pushed?.result };
  // With --wait, even a request that lacks approvals is followed, or a script would take it for one that has run.
  const follows =
    route.follows && isPublished && (context.flags['wait'] === true || (isOnMain && evaluation.state === 'ready'));
  if (!json) io.print(id);
  else if (!follows) io.json(fields);
  if (lacks !== null) {
    io.log('not published');
    return EXIT.refused;
  }
  const lines = [...formatApprovals(evaluation), ...(pushed?.lines ?? [])];
  if (typeof target === 'string' && !isPublished) {
    lines.push(...formatPublication(io.stderrPainter, await publish(null, { tags, branch: { name: branch, commit } })));
    const advice = isOnMain
      ? 'if this clone is behind its remote, run `git pull --rebase` first'
      : `then open a pull request into ${getBranchName(authority)}`;
    lines.push(formatDetailRow('', advice));
  }
  if (missing > 0)
    lines.push(formatDetailRow('then', `windlass approve ${id} --push, by ${missing} of ${mayStillSign.join(', ')}`));
  // The progress of a request that runs at once shows that it was approved and published.
  if (context.flags['verbose'] || !follows || evaluation.state !== 'ready') io.log(lines.join('\n'));
  if (follows) {
    const { exitCode, outcome } = await followRequest(context, id, account.lines);
    if (json) io.json({ ...fields, outcome });
    return exitCode;
  }
  if (pushed?.hasFailed || (context.flags['wait'] === true && !isPublished)) return EXIT.failed;
  return approval?.result.counts === false ? EXIT.refused : EXIT.done;
}

async function approveOwnRequest(
  { io, flags }: CommandContext,
  authority: CloneAuthority,
  { file, rules }: RequestDraft,
  { service, statement: { principal }, evaluation }: SignedRequest,
): Promise<CreatedRequest['approval']> {
  const approval = await signCommittedRequest(service, authority, {
    action: 'approve',
    id: file.id,
    subject: file.sha256,
    request: file.request,
    rules,
    asTag: true,
    reason: undefined,
    expiresMs: undefined,
    earlier: await findEarlierSignature(service, authority, evaluation, { type: 'approve', principal }),
  });
  if (flags['verbose'] || !approval.result.counts)
    io.log(formatStatementResult(io.stderrPainter, approval.details.statement).join('\n'));
  return approval;
}

const getBranchName = ({ hint }: CloneAuthority): string => hint.ref.replace('refs/heads/', '');

async function askReason({ io, flags, stop }: CommandContext): Promise<string> {
  const answer = io.interactive && !flags['yes'] ? await io.ask('Reason (optional): ', stop) : '';
  if (answer === null) throw new (await import('../../../engine/pipeline.ts')).DeclinedError();
  return singleLineFlag({ reason: answer || undefined }, 'reason') ?? 'no reason given';
}

/** Returns the branch to create, or null to commit on the current branch. */
async function chooseLocalBranch(
  service: CloneService,
  authority: CloneAuthority,
  flags: Flags,
): Promise<string | null> {
  const name = textFlag(flags, 'branch');
  if (name === undefined) {
    requireBranch(authority, 'pass --branch NAME');
    return null;
  }
  if (!(await service.clone.canBranch(name)))
    throw new UsageError(`--branch ${name} already exists or is not a valid branch name`);
  return name;
}
