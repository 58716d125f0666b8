// Creates a request: builds its file, shows what would be lost and who must approve, and makes a signed commit.

import type { CloneAuthority } from '../../../app/clone/authority.ts';
import type { CloneService, Signer } from '../../../app/clone/clone-service.ts';
import type { DeclaredVolumes } from '../../../app/clone/declared-volumes.ts';
import { formatInstant, getRequestOperation, type Purge } from '../../../core/spec/kinds/request.ts';
import { stringifyDocument } from '../../../core/spec/yaml.ts';
import { AUTHORISATION_CODES } from '../../../core/trust/authorisation-codes.ts';
import { decodeUtf8 } from '../../../core/trust/policy/policy-file.ts';
import { getMinDelayMs } from '../../../core/trust/policy/policy-rule.ts';
import {
  parseRequestPath,
  type RequestFile,
  readRequest,
  requestPath,
} from '../../../core/trust/request/request-file.ts';
import { findRequestRules, type RequestRules } from '../../../core/trust/request/request-rules.ts';
import { type CommandContext, type Flags, textFlag, UsageError } from '../../command.ts';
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

const DEFAULT_LIFETIME_MS = 7 * 24 * 3_600_000;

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
  const { file, bytes, rules } = await buildRequestFile(service, authority, { ...document, reason }, flags);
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

  const stacks = 'stack' in request ? request.stack : request.stacks.join(', ');
  const { oid } = await service.signStatement(authority, {
    type: 'request',
    subject: file.sha256,
    policy: authority.policy.sha256,
    expiresMs: file.expiresMs,
    title: `Ask for ${getRequestOperation(request)} of ${stacks}`.slice(0, 200),
    body: `Reason: ${reason}`,
    files: [{ path, bytes }],
    ...(branch === null ? {} : { branch }),
  });
  const evaluation = await service.evaluate(authority, file.id);
  if (evaluation === null) throw new Error(`${path} is not in HEAD`);
  const statement = { ...(await service.verifyRequestStatement(authority, 'request', oid, evaluation)), tag: null };
  if (json)
    io.json({
      id: file.id,
      path,
      sha256: file.sha256,
      commit: oid,
      principal: statement.principal,
      counts: statement.lacks === null,
      lacks: statement.lacks,
      missing: evaluation.missing,
      mayStillSign: evaluation.mayStillSign,
    });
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

async function buildRequestFile(
  service: CloneService,
  authority: CloneAuthority,
  document: Readonly<Record<string, unknown>>,
  flags: Flags,
): Promise<{ readonly file: RequestFile; readonly bytes: Uint8Array; readonly rules: RequestRules }> {
  const nowMs = service.nowMs();
  const notBefore = instantFlag(flags, 'not-before', nowMs);
  const explicitExpiryMs = instantFlag(flags, 'expires', nowMs);
  const id = textFlag(flags, 'id') ?? (await generateRequestId(document, nowMs));
  const path = requestPath(id);
  if (parseRequestPath(path) === null)
    throw new UsageError(`--id ${id} is not a valid ID: use at most 63 lower-case letters, digits, - and _`);
  const serialize = (expiresMs: number) => {
    const bytes = Buffer.from(
      stringifyDocument({
        ...document,
        ...(notBefore === undefined ? {} : { notBefore: formatInstant(notBefore) }),
        expires: formatInstant(expiresMs),
      }),
    );
    const { file, diagnostics } = readRequest(path, bytes);
    if (file === null) throw Object.assign(new Error('the request is not valid'), { diagnostics });
    return { file, bytes, rules: findRequestRules(file.request, authority.policy, authority.anchor.maxLifetimeMs) };
  };
  let draft = serialize(explicitExpiryMs ?? nowMs + DEFAULT_LIFETIME_MS);
  // The default expiry is shortened to fit the policy. An explicit --expires is never changed.
  if (
    explicitExpiryMs === undefined &&
    draft.rules.maxLifetimeMs < DEFAULT_LIFETIME_MS &&
    draft.rules.maxLifetimeMs >= 1000
  )
    draft = serialize(nowMs + Math.floor(draft.rules.maxLifetimeMs / 1000) * 1000);
  const exists =
    (await service.clone.file(authority.commit, path)) !== null ||
    (await service.clone.readWorktreeFile(path)) !== null;
  if (exists)
    throw new UsageError(`${path} already exists, and requests cannot be changed\n  help     choose another --id`);
  // Signatures identify a request by its content, so of two identical files (created in the same second) neither runs.
  const duplicate = (await service.clone.files(authority.commit, 'requests')).find(
    (file) => parseRequestPath(file.path) !== null && Buffer.compare(file.bytes, draft.bytes) === 0,
  );
  if (duplicate !== undefined)
    throw new UsageError(
      `${duplicate.path} has identical content, and neither of two identical requests would run\n  help     see windlass requests ${parseRequestPath(duplicate.path)}; to create a second request, change --reason`,
    );
  return draft;
}

async function generateRequestId(document: Readonly<Record<string, unknown>>, nowMs: number): Promise<string> {
  const { CloneService: Service } = await import('../../../app/clone/clone-service.ts');
  const stack = typeof document['stack'] === 'string' ? document['stack'] : 'group';
  const kind = String(document['kind']).toLowerCase();
  const suffix = `${new Date(nowMs).toISOString().slice(0, 10).replaceAll('-', '')}-${Service.generateSuffix()}`;
  return `${kind}-${stack
    .toLowerCase()
    .replace(/[^a-z0-9_-]/g, '-')
    .slice(0, 62 - kind.length - suffix.length - 1)}-${suffix}`;
}

function listWarnings(rules: RequestRules, { signing, principal }: Signer, lifetimeMs: number): readonly string[] {
  const tooSlow = rules.matching.filter(({ rule }) => getMinDelayMs(rule) >= lifetimeMs);
  return [
    ...tooSlow.map(
      ({ index, rule }) =>
        `rule ${index + 1} waits ${rule.minDelay} after the last approval, but this request expires before then`,
    ),
    ...(signing.fingerprint === null ? [] : listSignerWarnings(rules, principal)),
  ];
}

function listSignerWarnings(rules: RequestRules, principal: string | null): readonly string[] {
  if (principal === null) return ['your key is not in the policy; the request will be refused'];
  if (rules.unmatchedStacks.length > 0) return [];
  if (!rules.requesters.includes(principal))
    return [`${principal} is not a requester under this rule; the request will be refused`];
  const unsatisfiable = rules.matching.filter(({ rule }) => {
    const others = (rule.approvers ?? []).filter((name) => rule.requesterMayApprove === true || name !== principal);
    return others.length < (rule.threshold ?? 0);
  });
  return unsatisfiable.map(
    ({ index }) =>
      `rule ${index + 1} requires more approvals than the other approvers can give; another requester must make this request`,
  );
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
