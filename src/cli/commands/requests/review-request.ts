// Shows a requester what they are about to sign, and refuses a request that the policy can never allow.

import type { CloneAuthority } from '../../../app/clone/authority.ts';
import type { CloneService, Signer } from '../../../app/clone/clone-service.ts';
import type { DeclaredVolumes } from '../../../app/clone/declared-volumes.ts';
import { listWarnings, type RequestDraft } from '../../../app/clone/new-request.ts';
import type { Purge } from '../../../core/spec/kinds/request.ts';
import { AUTHORISATION_CODES } from '../../../core/trust/authorisation-codes.ts';
import { decodeUtf8 } from '../../../core/trust/policy/policy-file.ts';
import { requestPath } from '../../../core/trust/request/request-file.ts';
import type { CommandContext } from '../../command.ts';
import { formatSigner } from '../../signing.ts';
import { describeDataLoss, formatApprovalRules, formatDetailRow, quoteFileText } from '../../views/approval.ts';

export interface RequestReview {
  readonly draft: RequestDraft;
  readonly signer: Signer;
  /** What the controller knows about the request's archive. */
  readonly facts: readonly string[];
  readonly warnings: readonly string[];
}

/** Returns false if the request was refused. */
export async function reviewRequest(
  context: CommandContext,
  service: CloneService,
  authority: CloneAuthority,
  { draft: { file, bytes, rules }, signer, facts, warnings }: RequestReview,
): Promise<boolean> {
  const { io } = context;
  const { request } = file;
  const declared = request.kind === 'Purge' ? await service.readDeclaredVolumes(authority.commit, request.stack) : null;
  const lifetimeMs = file.expiresMs - service.nowMs();
  io.log(
    [
      `${requestPath(file.id)}  sha256:${file.sha256}`,
      quoteFileText(decodeUtf8(bytes) ?? ''),
      ...facts,
      'what would be lost:',
      ...describeDataLoss(request).map((line) => `  ${line}`),
      ...(request.kind === 'Purge' ? describeVolumes(request, declared).map((line) => `  ${line}`) : []),
      'approval rules:',
      ...formatApprovalRules(authority, rules),
      formatDetailRow('you', formatSigner(signer)),
      ...[...warnings, ...listWarnings(rules, signer, lifetimeMs)].map(
        (line) => `${io.stderrPainter.paint('yellow', 'warning')}: ${line}`,
      ),
    ].join('\n'),
  );
  if (rules.unmatchedStacks.length > 0) return reportRefusal(context, 'rule-absent', rules.unmatchedStacks.join(', '));
  if (lifetimeMs > rules.maxLifetimeMs)
    return reportRefusal(context, 'lifetime-too-long', `at most ${rules.maxLifetimeMs / 3_600_000} h`);
  return true;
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

function reportRefusal(
  { io, json }: CommandContext,
  reason: 'rule-absent' | 'lifetime-too-long',
  detail: string,
): false {
  const { help } = AUTHORISATION_CODES[reason];
  if (json) io.json({ refused: reason, detail, help });
  io.log([`${io.stderrPainter.paint('red', `error[${reason}]`)}: ${detail}`, formatDetailRow('help', help)].join('\n'));
  return false;
}
