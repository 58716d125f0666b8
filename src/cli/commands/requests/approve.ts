// `windlass approve|reject|withdraw` and `request sign`: sign a statement about the request as committed in HEAD.

import type { CloneAuthority } from '../../../app/clone/authority.ts';
import type { CloneService } from '../../../app/clone/clone-service.ts';
import { formatTitle, type RequestAction, signCommittedRequest } from '../../../app/clone/sign-request.ts';
import { listWarnings } from '../../../app/clone/signing-warnings.ts';
import { AUTHORISATION_CODES } from '../../../core/trust/authorisation-codes.ts';
import { decodeUtf8, hashFileBytes } from '../../../core/trust/policy/policy-file.ts';
import type { RequestEvaluation } from '../../../core/trust/request/request-evaluation.ts';
import { parseRequestPath, requestPath } from '../../../core/trust/request/request-file.ts';
import { findRequestRules } from '../../../core/trust/request/request-rules.ts';
import { UsageError } from '../../../core/usage-error.ts';
import type { Command, CommandContext } from '../../command.ts';
import { requireConfirmation } from '../../confirm.ts';
import { EXIT } from '../../exit-codes.ts';
import {
  formatSigner,
  instantFlag,
  openCloneService,
  requireBranch,
  requireSigner,
  singleLineFlag,
} from '../../signing.ts';
import {
  describeDataLoss,
  formatApprovalRules,
  formatApprovals,
  formatDetailRow,
  formatStatementResult,
  quoteFileText,
} from '../../views/approval.ts';

const defineSigningCommand = (
  action: RequestAction,
  path: readonly string[],
  summary: string,
  details: string,
): Command => ({
  path,
  summary,
  details: `${details} Creates an empty signed commit, or a signed tag, in your clone.`,
  usage: 'ID',
  example: `windlass ${path.join(' ')} purge-shop-20261201-4f2a`,
  arity: [1, 1],
  flags: {
    tag: {
      type: 'boolean',
      help: "sign with a tag on the request's commit; use it when a merge dropped the signature",
    },
    expires: {
      type: 'string',
      value: 'WHEN',
      help:
        action === 'reject' || action === 'withdraw'
          ? 'recorded only: a rejection or withdrawal never expires'
          : 'when the signature expires; default: with the request',
    },
    reason: { type: 'string', value: 'TEXT', help: 'a comment for the other signers' },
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
  "Use it when a squash or rebase dropped the requester's signature.",
);

async function signStatement(context: CommandContext, action: RequestAction): Promise<number> {
  const { io, json, flags } = context;
  const id = context.args[0] ?? '';
  if (parseRequestPath(requestPath(id)) === null)
    throw new UsageError(`${id} is not a valid request ID; \`windlass requests\` lists them`);
  const asTag = flags['tag'] === true;
  const service = await openCloneService(context);
  const authority = await service.readAuthority();
  if (!asTag) requireBranch(authority, 'pass --tag');
  const before = await service.evaluate(authority, id);
  if (before === null) throw new UsageError(await describeMissingRequest(service, authority, id));
  if (before.request === null)
    throw Object.assign(new Error('the request is not valid'), { diagnostics: before.diagnostics });
  const signer = await requireSigner(service, authority);
  const { request } = before;
  const rules = findRequestRules(request, authority.policy, authority.anchor.maxLifetimeMs);
  const subject = hashFileBytes(before.bytes);
  const reason = singleLineFlag(flags, 'reason');

  io.log(
    [
      `${requestPath(id)} at HEAD (${authority.commit.slice(0, 12)})`,
      quoteFileText(decodeUtf8(before.bytes) ?? ''),
      formatDetailRow('sha256', subject),
      formatDetailRow('fleet', authority.hint.fleet),
      formatDetailRow('env', authority.hint.environment),
      'what would be lost:',
      ...describeDataLoss(request).map((line) => `  ${line}`),
      'approval rules:',
      ...formatApprovalRules(authority, rules),
      ...formatApprovals(before),
      formatDetailRow('you', formatSigner(signer)),
      ...(await listWarnings(service, { action, id, signer, rules, before })).map(
        (line) => `${io.stderrPainter.paint('yellow', 'warning')}: ${line}`,
      ),
    ].join('\n'),
  );
  // A clone cannot tell which of two identical request files already ran, so signing is blocked until one is removed.
  const isBlocked = before.isFinal || before.reason === 'request-copied';
  if ((action === 'approve' || action === 'request') && isBlocked) {
    io.log(
      [
        `${io.stderrPainter.paint('red', `error[${before.reason}]`)}: ${before.state} ${before.detail}`.trimEnd(),
        formatDetailRow('help', AUTHORISATION_CODES[before.reason].help),
      ].join('\n'),
    );
    if (json)
      io.json({ id, refused: before.reason, detail: before.detail, help: AUTHORISATION_CODES[before.reason].help });
    return EXIT.refused;
  }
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
  });
  const { statement, evaluation: after } = details;
  if (json) io.json(result);
  else io.print(statement.tag ?? statement.oid);
  io.log(
    [
      ...formatStatementResult(io.stderrPainter, statement),
      ...(statement.lacks === null ? formatState(after) : []),
      ...(statement.lacks === null || statement.lacks.untilMs !== undefined ? [formatNextStep(statement.tag)] : []),
    ].join('\n'),
  );
  return statement.lacks === null ? EXIT.done : EXIT.refused;
}

const formatNextStep = (tag: string | null): string =>
  formatDetailRow('next', tag === null ? 'git push' : `git push origin refs/tags/${tag}`);

function formatState(evaluation: RequestEvaluation): readonly string[] {
  const { state, missing, mayStillSign } = evaluation;
  if (state === 'awaitingApprovals')
    return [formatDetailRow('missing', `${missing} of ${mayStillSign.join(', ') || 'nobody'}`)];
  return [
    formatDetailRow('state', `${state}, according to this clone: ${AUTHORISATION_CODES[evaluation.reason].help}`),
  ];
}

async function describeMissingRequest(
  service: CloneService,
  { commit, branch }: CloneAuthority,
  id: string,
): Promise<string> {
  const path = requestPath(id);
  const isDraft = (await service.clone.readWorktreeFile(path)) !== null;
  const knownIds = (await service.clone.files(commit, 'requests')).flatMap((file) => parseRequestPath(file.path) ?? []);
  return [
    `${path} not found in HEAD${branch === null ? '' : ` of ${branch.replace('refs/heads/', '')}`}`,
    formatDetailRow('known', knownIds.join(', ') || 'no requests'),
    formatDetailRow(
      'help',
      isDraft
        ? 'the file is in the work tree only; commit it before signing'
        : "git fetch, then git switch to the request's branch",
    ),
  ].join('\n');
}
