// `windlass approve|reject|withdraw` and `request sign`: sign a statement about the request as committed in HEAD.

import type { CloneAuthority } from '../../../app/clone/authority.ts';
import type { CloneRequestEvaluation, CloneService, Signer } from '../../../app/clone/clone-service.ts';
import { formatInstant } from '../../../core/spec/kinds/request.ts';
import { AUTHORISATION_CODES } from '../../../core/trust/authorisation-codes.ts';
import { decodeUtf8, hashFileBytes } from '../../../core/trust/policy/policy-file.ts';
import type { RequestEvaluation } from '../../../core/trust/request/request-evaluation.ts';
import { parseRequestPath, requestPath } from '../../../core/trust/request/request-file.ts';
import { findRequestRules, type RequestRules } from '../../../core/trust/request/request-rules.ts';
import { type Command, type CommandContext, UsageError } from '../../command.ts';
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

type RequestAction = 'approve' | 'reject' | 'withdraw' | 'request';

const DAY_MS = 24 * 3_600_000;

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
      ...(await listWarnings(service, { word: action, id, signer, rules, before })).map(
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

  const nowMs = service.nowMs();
  const expiresMs = instantFlag(flags, 'expires', nowMs) ?? chooseExpiry(request.expires, nowMs, rules.maxLifetimeMs);
  const { CloneService: Service } = await import('../../../app/clone/clone-service.ts');
  const name = asTag ? `windlass/${action}/${id}/${Service.generateSuffix()}` : null;
  const { oid } = await service.signStatement(authority, {
    type: action,
    subject,
    policy: authority.policy.sha256,
    expiresMs,
    title: formatTitle(action, id),
    ...(reason === undefined ? {} : { body: `Reason: ${reason}` }),
    ...(name === null ? {} : { tag: { name, commit: await findRequestCommit(service, authority, id, subject) } }),
  });
  const after = await service.evaluate(authority, id);
  if (after === null) throw new Error(`${requestPath(id)} is not in HEAD`);
  const statement = { ...(await service.verifyRequestStatement(authority, action, oid, after)), tag: name };
  if (json)
    io.json({
      id,
      sha256: subject,
      [name === null ? 'commit' : 'tag']: name ?? oid,
      oid,
      principal: statement.principal,
      expires: formatInstant(expiresMs),
      counts: statement.lacks === null,
      lacks: statement.lacks,
      state: after.state,
      missing: after.missing,
      mayStillSign: after.mayStillSign,
    });
  else io.print(name ?? oid);
  io.log(
    [
      ...formatStatementResult(io.stderrPainter, statement),
      ...(statement.lacks === null ? formatState(after) : []),
      ...(statement.lacks === null || statement.lacks.untilMs !== undefined ? [formatNextStep(name)] : []),
    ].join('\n'),
  );
  return statement.lacks === null ? EXIT.done : EXIT.refused;
}

const formatTitle = (action: RequestAction, id: string): string =>
  action === 'request' ? `Ask again for ${id}` : `${action[0]?.toUpperCase()}${action.slice(1)} ${id}`;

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

/**
 * Returns the request's expiry, capped by the rule's maximum lifetime. For an expired request it returns one day from
 * now, so that the request can still be rejected.
 */
function chooseExpiry(expires: string, nowMs: number, maxLifetimeMs: number): number {
  const requestExpiryMs = Date.parse(expires);
  const latestMs = nowMs + Math.floor(maxLifetimeMs / 1000) * 1000;
  return requestExpiryMs > nowMs ? Math.min(requestExpiryMs, latestMs) : nowMs + DAY_MS;
}

/** Finds the commit that introduced HEAD's version of the request file. */
async function findRequestCommit(
  service: CloneService,
  { commit }: CloneAuthority,
  id: string,
  subject: string,
): Promise<string> {
  const [lastChange] = await service.clone.listFileCommits(requestPath(id));
  if (lastChange === undefined) return commit;
  const file = await service.clone.file(lastChange, requestPath(id));
  return file !== null && hashFileBytes(file.bytes) === subject ? lastChange : commit;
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

async function listWarnings(
  service: CloneService,
  input: {
    readonly word: RequestAction;
    readonly id: string;
    readonly signer: Signer;
    readonly rules: RequestRules;
    readonly before: CloneRequestEvaluation;
  },
): Promise<readonly string[]> {
  const { word: action, id, signer, rules, before } = input;
  const draft = await service.clone.readWorktreeFile(requestPath(id));
  const isEdited = draft === null || Buffer.compare(draft, before.bytes) !== 0;
  return [
    ...(isEdited
      ? ['the file in the work tree differs from HEAD; you are signing the committed version shown above']
      : []),
    ...(before.isFinal ? [] : before.doubts),
    ...(before.state === 'refused' ? [`${before.reason}: ${AUTHORISATION_CODES[before.reason].help}`] : []),
    ...listSignerWarnings(action, signer, rules, before),
  ];
}

function listSignerWarnings(
  action: RequestAction,
  { signing, principal }: Signer,
  { matching: matchingRules, requesters, approvers }: RequestRules,
  before: RequestEvaluation,
): readonly string[] {
  if (signing.fingerprint === null) return [];
  if (principal === null) return ['your key is not in the policy; this signature will not count'];
  const requester = before.requester?.principal;
  if (action === 'withdraw') {
    const hasSigned = principal === requester || before.approvals.some((approval) => approval.principal === principal);
    return hasSigned ? [] : [`${principal} neither made nor approved this request; this signature will not count`];
  }
  if (action === 'request') {
    if (!requesters.includes(principal))
      return [`${principal} is not a requester under this rule; this signature will not count`];
    return requester === undefined
      ? []
      : [`${requester} already signed as the requester; a second signature has no effect`];
  }
  if (!approvers.includes(principal))
    return [`${principal} is not an approver under this rule; this signature will not count`];
  const maySelfApprove = matchingRules.some(
    ({ rule }) => (rule.approvers ?? []).includes(principal) && rule.requesterMayApprove === true,
  );
  if (action === 'approve' && principal === requester && !maySelfApprove)
    return [`${principal} made this request and the rule forbids self-approval; this signature will not count`];
  if (action === 'approve' && before.approvals.some((approval) => approval.principal === principal))
    return [`${principal} already approved this request; each approver counts once`];
  return [];
}
