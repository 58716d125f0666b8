// Creates a request: builds its file, shows what would be lost and who must approve, and makes a signed commit.

import type { CloneAuthority } from '../../../app/clone/authority.ts';
import type { CloneService } from '../../../app/clone/clone-service.ts';
import type { DeclaredVolumes } from '../../../app/clone/declared-volumes.ts';
import { buildRequestFile, commitRequest, listWarnings } from '../../../app/clone/new-request.ts';
import { getRequestOperation, type Purge } from '../../../core/spec/kinds/request.ts';
import { AUTHORISATION_CODES } from '../../../core/trust/authorisation-codes.ts';
import { decodeUtf8 } from '../../../core/trust/policy/policy-file.ts';
import { requestPath } from '../../../core/trust/request/request-file.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { type CommandContext, type Flags, textFlag } from '../../command.ts';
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

type DocumentBuilder = (args: readonly string[], flags: Flags) => Readonly<Record<string, unknown>>;

export async function createRequest(context: CommandContext, buildDocument: DocumentBuilder): Promise<number> {
  const { io, json, args, flags } = context;
  const reason = singleLineFlag(flags, 'reason');
  if (reason === undefined)
    throw new UsageError('--reason is missing; approvers need to know why you are making this request');
  const document = buildDocument(args, flags);
  const service = await openCloneService(context);
  const authority = await service.readAuthority();
  const branch = await chooseBranch(service, authority, flags);
  const signer = await requireSigner(service, authority);
  const draft = await buildRequestFile(
    service,
    authority,
    { ...document, reason },
    {
      id: textFlag(flags, 'id'),
      notBefore: instantFlag(flags, 'not-before', service.nowMs()),
      expiresMs: instantFlag(flags, 'expires', service.nowMs()),
    },
  );
  const { file, bytes, rules } = draft;
  const path = requestPath(file.id);

  const { request } = file;
  const declared = request.kind === 'Purge' ? await service.readDeclaredVolumes(authority.commit, request.stack) : null;
  const warnings = listWarnings(rules, signer, file.expiresMs - service.nowMs());
  io.log(
    [
      `${path}  sha256:${file.sha256}`,
      quoteFileText(decodeUtf8(bytes) ?? ''),
      'what would be lost:',
      ...describeDataLoss(request).map((line) => `  ${line}`),
      ...(request.kind === 'Purge' ? describeVolumes(request, declared).map((line) => `  ${line}`) : []),
      'approval rules:',
      ...formatApprovalRules(authority, rules),
      formatDetailRow('you', formatSigner(signer)),
      ...warnings.map((line) => `${io.stderrPainter.paint('yellow', 'warning')}: ${line}`),
    ].join('\n'),
  );
  if (rules.unmatchedStacks.length > 0) return reportRefusal(context, 'rule-absent', rules.unmatchedStacks.join(', '));
  if (file.expiresMs - service.nowMs() > rules.maxLifetimeMs)
    return reportRefusal(context, 'lifetime-too-long', `at most ${rules.maxLifetimeMs / 3_600_000} h`);
  await requireConfirmation(context, `Request this ${getRequestOperation(request)}?`);

  const { result, details } = await commitRequest(service, authority, draft, { reason, branch });
  const { statement, evaluation } = details;
  if (json) io.json(result);
  else io.print(file.id);
  io.log(
    [
      ...formatStatementResult(io.stderrPainter, statement),
      ...(statement.lacks === null ? formatApprovals(evaluation) : []),
    ].join('\n'),
  );
  if (statement.lacks !== null) return EXIT.refused;
  const { missing, mayStillSign } = evaluation;
  const sourceBranch = branch ?? (authority.branch ?? '').replace('refs/heads/', '');
  const targetBranch = authority.hint.ref.replace('refs/heads/', '');
  io.log(
    [
      formatDetailRow('next', `git push -u origin ${sourceBranch}`),
      ...(sourceBranch === targetBranch
        ? []
        : [
            formatDetailRow(
              '',
              `then open a pull request into ${targetBranch}; use a merge commit or fast-forward, because a squash loses the signatures`,
            ),
          ]),
      ...(missing === 0
        ? []
        : [formatDetailRow('then', `windlass approve ${file.id}, by ${missing} of ${mayStillSign.join(', ')}`)]),
    ].join('\n'),
  );
  return EXIT.done;
}

/**
 * Describes the volumes that a purge selects, based on the Compose file. Only the controller sees the engine's volumes,
 * and it keeps the request pending if a name does not exist there.
 */
function describeVolumes({ stack, volumes }: Purge, declared: DeclaredVolumes | null): readonly string[] {
  const { names, isInHead } = declared ?? { names: new Map<string, string>(), isInHead: true };
  const requested = volumes === 'all' ? [...names.keys()] : volumes;
  const engineNames = new Set(names.values());
  const mappings = requested.flatMap((name) =>
    names.has(name) ? [`${name} is ${names.get(name)} on the engine`] : [],
  );
  const undeclared = declared === null ? [] : requested.filter((name) => !names.has(name) && !engineNames.has(name));
  return [
    ...(mappings.length === 0 ? [] : [`${mappings.join(', ')}; older and restored generations are deleted too.`]),
    ...undeclared.map(
      (name) =>
        `The Compose file of ${stack} declares no volume ${name}. If the engine has none either, the request stays pending.`,
    ),
    ...(isInHead
      ? [`Remove the stack ${stack} from the fleet first: the request stays pending while a container uses a volume.`]
      : []),
  ];
}

/** Returns the branch to create, or null to commit on the current branch. */
async function chooseBranch(service: CloneService, authority: CloneAuthority, flags: Flags): Promise<string | null> {
  const name = textFlag(flags, 'branch');
  if (name === undefined) {
    requireBranch(authority, 'pass --branch NAME');
    return null;
  }
  if (!(await service.clone.canBranch(name)))
    throw new UsageError(`--branch ${name} already exists or is not a valid branch name`);
  return name;
}

function reportRefusal(
  { io, json }: CommandContext,
  reason: 'rule-absent' | 'lifetime-too-long',
  detail: string,
): number {
  const { help } = AUTHORISATION_CODES[reason];
  if (json) io.json({ refused: reason, detail, help });
  io.log([`${io.stderrPainter.paint('red', `error[${reason}]`)}: ${detail}`, formatDetailRow('help', help)].join('\n'));
  return EXIT.refused;
}
