// Shows a requester what they are about to sign, and refuses a request that is known not to run.

import type { CloneAuthority } from '../../../app/clone/authority.ts';
import type { CloneService, Signer } from '../../../app/clone/clone-service.ts';
import type { DeclaredVolumes } from '../../../app/clone/declared-volumes.ts';
import { findRuleRefusal, type RequestDraft, type RequestRefusal } from '../../../app/clone/new-request.ts';
import type { RequestObstacle } from '../../../app/requests/check.ts';
import { oneLine } from '../../../core/escape-text.ts';
import type { RequestAccount } from '../../../core/request/account.ts';
import type { Purge } from '../../../core/spec/kinds/request.ts';
import { decodeUtf8 } from '../../../core/trust/policy/policy-file.ts';
import { requestPath } from '../../../core/trust/request/request-file.ts';
import type { CommandContext } from '../../command.ts';
import { formatSigner, nameSigner } from '../../signing.ts';
import { formatAccount, formatApprovalRules, formatDetailRow, quoteFileText } from '../../views/approval.ts';
import { formatOtherSettings, formatSigning } from '../../views/request-review.ts';

export interface RequestReview {
  readonly draft: RequestDraft;
  readonly signer: Signer;
  /** What the controller knows about the request's archive. */
  readonly facts: readonly string[];
  readonly account: RequestAccount;
  readonly warnings: readonly string[];
  /** Why this host's controller could not run the request now. */
  readonly obstacle: RequestObstacle | null;
  /** Whether the requester approves too, and nobody else has to. */
  readonly isSufficient: boolean;
}

/** Returns false if the request was refused. */
export async function reviewRequest(
  context: CommandContext,
  service: CloneService,
  authority: CloneAuthority,
  { draft: { file, bytes, rules }, signer, facts, account, warnings, obstacle, isSufficient }: RequestReview,
): Promise<boolean> {
  const { io, flags } = context;
  const warn = (line: string): string => `${io.stderrPainter.paint('yellow', 'warning')}: ${line}`;
  const { request } = file;
  const declared = request.kind === 'Purge' ? await service.readDeclaredVolumes(authority.commit, request.stack) : null;
  const lifetimeMs = file.expiresMs - service.nowMs();
  const content = flags['verbose']
    ? [`${requestPath(file.id)}  sha256:${file.sha256}`, quoteFileText(decodeUtf8(bytes) ?? '')]
    : formatOtherSettings(request, [
        'reason',
        'expires',
        'stays',
        ...(flags['archived-secret'] ? [] : ['archivedSecrets']),
      ]);
  const signing = flags['verbose']
    ? ['approval rules:', ...formatApprovalRules(authority, rules), formatDetailRow('you', formatSigner(signer))]
    : formatSigning(authority, rules, { signer: nameSigner(signer), isSufficient });
  io.log(
    [
      ...content,
      ...facts,
      ...formatAccount([...account.lines, ...(request.kind === 'Purge' ? describeVolumes(request, declared) : [])]),
      ...signing,
      ...warnings.map(warn),
    ].join('\n'),
  );
  const refusal = findRuleRefusal(rules, signer, lifetimeMs);
  if (refusal !== null) return reportRefusal(context, refusal);
  if (obstacle === null) return true;
  if (obstacle.isCertain && !context.flags['allow-blocked'])
    return reportRefusal(context, {
      reason: 'request-blocked',
      detail: obstacle.why,
      help: 'The controller could not run this request now. To sign it anyway and let it wait, pass --allow-blocked.',
    });
  io.log(warn(`the request may have to wait: ${oneLine(obstacle.why)}`));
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

export function reportRefusal({ io, json }: CommandContext, { reason, detail, help }: RequestRefusal): false {
  if (json) io.json({ refused: reason, detail, help, counts: false });
  const headline = `${io.stderrPainter.paint('red', `error[${reason}]`)}: ${oneLine(detail)}`;
  io.log([headline, formatDetailRow('help', help), 'nothing was signed'].join('\n'));
  return false;
}
