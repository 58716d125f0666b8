// `windlass approve|reject|withdraw` and `request sign`: sign a statement about a request, and publish it.

import { findEarlierSignature } from '../../../app/clone/earlier-signature.ts';
import { formatTitle, type RequestAction, signCommittedRequest } from '../../../app/clone/sign-request.ts';
import { listWarnings } from '../../../app/clone/signing-warnings.ts';
import { readPublishedStatus } from '../../../app/published/read-status.ts';
import { oneLine } from '../../../core/escape-text.ts';
import { formatSigningCommand } from '../../../core/request/commands.ts';
import { AUTHORISATION_CODES } from '../../../core/trust/authorisation-codes.ts';
import { decodeUtf8, hashFileBytes } from '../../../core/trust/policy/policy-file.ts';
import type { RequestEvaluation } from '../../../core/trust/request/request-evaluation.ts';
import { parseRequestPath, requestPath } from '../../../core/trust/request/request-file.ts';
import { findRequestRules } from '../../../core/trust/request/request-rules.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { type Command, type CommandContext, textFlag, verboseFlag } from '../../command.ts';
import { requireConfirmation } from '../../confirm.ts';
import { EXIT } from '../../exit-codes.ts';
import type { Painter } from '../../io.ts';
import { formatPublication, openPushRemote, type Publication, publish, publishFlags } from '../../publish.ts';
import {
  formatSigner,
  instantFlag,
  nameSigner,
  openCloneService,
  requireBranch,
  requireSigner,
  singleLineFlag,
} from '../../signing.ts';
import {
  formatAccount,
  formatApprovalRules,
  formatApprovals,
  formatDetailRow,
  formatStatementResult,
  quoteFileText,
} from '../../views/approval.ts';
import { describePublishedRequest } from '../../views/request-facts.ts';
import { formatOtherSettings, formatSigning } from '../../views/request-review.ts';
import { locateInHead, locateOnRemote } from './locate-request.ts';
import { knowsRequest, readAccount } from './read-account.ts';
import { readSharedData, warnOfClients, warnOfFailedDrills, warnOfSecrets, warnOfSharedData } from './shared-data.ts';

const isCancellation = (action: RequestAction): boolean => action === 'reject' || action === 'withdraw';

const defineSigningCommand = (
  action: RequestAction,
  path: readonly string[],
  summary: string,
  details: string,
): Command => ({
  path,
  summary,
  details: `${details} With --push, finds the request in any branch or pull request and publishes a signed tag; your checkout stays as it is. Without it, creates an empty signed commit and a signed tag in your clone.`,
  usage: 'ID',
  example: `windlass ${path.join(' ')} purge-shop-20261201-4f2a --push`,
  arity: [1, 1],
  flags: {
    ...publishFlags,
    sha256: { type: 'string', value: 'HEX', help: 'sign only the request file whose SHA-256 starts with these digits' },
    tag: {
      type: 'boolean',
      help: 'create only the tag, and no commit',
    },
    expires: {
      type: 'string',
      value: 'WHEN',
      help: isCancellation(action)
        ? 'recorded only: a rejection or withdrawal never expires'
        : 'when the signature expires; default: with the request',
    },
    reason: { type: 'string', value: 'TEXT', help: 'a comment for the other signers' },
    verbose: verboseFlag("the request's file, and the full digests"),
    yes: { type: 'boolean', short: 'y', help: 'skip the confirmation prompt' },
  },
  run: (context) => signStatement(context, action),
});

export const approve = defineSigningCommand(
  'approve',
  ['approve'],
  'approve a request',
  'Shows what would be lost before you sign.',
);
export const reject = defineSigningCommand(
  'reject',
  ['reject'],
  'reject a request',
  'You must be one of its approvers.',
);
export const withdraw = defineSigningCommand(
  'withdraw',
  ['withdraw'],
  'withdraw your own request or approval',
  'A withdrawal never expires.',
);
export const signRequest = defineSigningCommand(
  'request',
  ['request', 'sign'],
  'sign an already committed request again',
  'Use it for a request that was committed manually, or whose signature no longer counts.',
);

async function signStatement(context: CommandContext, action: RequestAction): Promise<number> {
  const { io, flags, json } = context;
  const id = context.args[0] ?? '';
  if (parseRequestPath(requestPath(id)) === null)
    throw new UsageError(`${id} is not a valid request ID; \`windlass requests\` lists them`);
  const local = await openCloneService(context);
  const remote = await openPushRemote(local, flags);
  const asTag = flags['tag'] === true || remote !== null;
  const located =
    remote === null ? await locateInHead(context, local, id) : await locateOnRemote(context, local, remote, id);
  const { service, authority, evaluation: before } = located;
  const branch = asTag ? null : requireBranch(authority, 'pass --tag or --push').replace('refs/heads/', '');
  if (before.request === null)
    throw Object.assign(new Error('the request is not valid'), { diagnostics: before.diagnostics });
  const signer = await requireSigner(service, authority);
  const { request } = before;
  const rules = findRequestRules(request, authority.policy, authority.anchor.maxLifetimeMs);
  const subject = hashFileBytes(before.bytes);
  const reason = singleLineFlag(flags, 'reason');
  const earlier =
    remote && (await findEarlierSignature(service, authority, before, { type: action, principal: signer.principal }));
  const reading = await readPublishedStatus(service.clone, Date.now(), authority.commit, textFlag(flags, 'remote'));
  const published = describePublishedRequest(reading, { id, subject, request }, service.nowMs());
  const isLocal = !published.account && (await knowsRequest(context, authority.hint.fleet, request));
  // A plan would open the secret references in someone else's `vars` before the signer has read them.
  const plans = !isCancellation(action) && before.requester !== null && !('vars' in request);
  const account = published.account ?? (await readAccount(context, request, { isLocal, plans })).account;
  const source = reading.kind === 'verified' && !isLocal ? reading.document : null;
  const warnings = [
    ...located.warnings,
    ...published.warnings.map(oneLine),
    ...(await warnOfFailedDrills(context, request, reading)),
    ...(published.isSummarised
      ? []
      : [
          ...warnOfSharedData(request, await readSharedData(context, reading)),
          ...warnOfClients(request, source),
          ...(await warnOfSecrets(context, request, isLocal)).lines,
        ]),
    ...(earlier ? [] : listWarnings({ action, signer, rules, before })),
  ];

  const content = flags['verbose'] ? [quoteFileText(decodeUtf8(before.bytes) ?? '')] : formatOtherSettings(request);
  const signing = flags['verbose']
    ? ['approval rules:', ...formatApprovalRules(authority, rules), formatDetailRow('you', formatSigner(signer))]
    : formatSigning(authority, rules, { signer: nameSigner(signer), isSufficient: false });
  io.log(
    [
      `${requestPath(id)} ${located.place}`,
      ...content,
      formatDetailRow('sha256', flags['verbose'] ? subject : subject.slice(0, 16)),
      formatDetailRow('fleet', authority.hint.fleet),
      ...published.facts,
      ...formatAccount([...account.lines, ...published.losses]),
      ...signing,
      ...formatApprovals(before),
      ...[...new Set(warnings)].map((line) => `${io.stderrPainter.paint('yellow', 'warning')}: ${line}`),
    ].join('\n'),
  );
  if (isBlocked(action, before)) return reportBlocked(context, id, before);
  if (earlier) io.log('you have already signed this, so it is only pushed');
  await requireConfirmation(context, `${formatTitle(action, id)}?`);

  const expiresMs = instantFlag(flags, 'expires', service.nowMs());
  const { result, details } = await signCommittedRequest(service, authority, {
    action,
    id,
    subject,
    request,
    rules,
    asTag,
    reason,
    expiresMs,
    earlier,
  });
  const { statement, evaluation: after } = details;
  const { lacks, principal } = statement;
  // A signature is published if it counts or may count later. A rejection or withdrawal never expires, so it also stops
  // a request that is refused now and signed properly later.
  const mayCount =
    lacks === null ||
    lacks.untilMs !== undefined ||
    (isCancellation(action) && after.state === 'refused' && principal !== null && rules.approvers.includes(principal));
  const publication = await publish(mayCount ? remote : null, {
    tags: result.tags,
    ...(branch === null ? {} : { branch: { name: branch, commit: statement.oid } }),
  });
  // A rejection or withdrawal has its effect wherever the request is. Any other signature needs the request beside it.
  const lacksRequest = publication.state === 'published' && located.isUnpublished && !isCancellation(action);
  if (json) io.json({ ...result, published: publication.state === 'published' && !lacksRequest });
  else io.print(statement.tag ?? statement.oid);
  const outcome = lacksRequest
    ? formatMissingRequest(io.stderrPainter, id, publication.remote, authority.hint.ref.replace('refs/heads/', ''))
    : formatPublication(io.stderrPainter, publication, adviseOnPush(action, id, publication));
  io.log(
    [
      ...formatStatementResult(io.stderrPainter, statement),
      ...(lacks === null && !lacksRequest ? formatState(after) : []),
      ...(mayCount ? outcome : ['not published']),
      ...(isCancellation(action) && mayCount && publication.state !== 'published'
        ? [formatDetailRow('warning', 'the request can still run until this is published')]
        : []),
    ].join('\n'),
  );
  if (publication.state === 'failed' || (lacksRequest && lacks === null)) return EXIT.failed;
  return lacks === null ? EXIT.done : EXIT.refused;
}

function adviseOnPush(action: RequestAction, id: string, { state, command }: Publication): string {
  if (state !== 'local') return 'run the same command again; it will not sign twice';
  return `${formatSigningCommand(action === 'request' ? 'request sign' : action, { id, subject: null })}, or: ${command}`;
}

function formatMissingRequest(painter: Painter, id: string, remote: string, branch: string): readonly string[] {
  // A rebase drops the signature of the request's commit, so its tags must go along.
  const tags = ['request', 'approve'].map((type) => `'refs/tags/windlass/${type}/${id}/*'`).join(' ');
  return [
    `${painter.paint('red', 'not published')}: ${remote} has your signature, but no branch or pull request has the request`,
    formatDetailRow('next', `git pull --rebase ${remote} ${branch} && git push --atomic ${remote} HEAD ${tags}`),
    formatDetailRow('', 'in the clone that has the request; your signature then counts'),
  ];
}

/** A clone cannot tell which of two identical request files already ran, so signing is blocked until one is removed. */
const isBlocked = (action: RequestAction, { isFinal, reason }: RequestEvaluation): boolean =>
  !isCancellation(action) &&
  (isFinal || reason === 'request-copied' || (action === 'approve' && reason === 'request-cancelled'));

function reportBlocked({ io, json }: CommandContext, id: string, { state, reason, detail }: RequestEvaluation): number {
  const { help } = AUTHORISATION_CODES[reason];
  const headline = `${io.stderrPainter.paint('red', `error[${reason}]`)}: ${state} ${detail}`.trimEnd();
  io.log(`${headline}\n${formatDetailRow('help', help)}`);
  if (json) io.json({ id, refused: reason, detail, help });
  return EXIT.refused;
}

function formatState(evaluation: RequestEvaluation): readonly string[] {
  const { state, missing, mayStillSign } = evaluation;
  if (state === 'awaitingApprovals')
    return [formatDetailRow('missing', `${missing} of ${mayStillSign.join(', ') || 'nobody'}`)];
  return [
    formatDetailRow('state', `${state}, according to this clone: ${AUTHORISATION_CODES[evaluation.reason].help}`),
  ];
}
