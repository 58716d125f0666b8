// Formats what a signer reviews: the data at risk, the approval rules, and whether a new signature counts.

import type { CloneAuthority } from '../../app/clone/authority.ts';
import type { StatementResult } from '../../app/clone/clone-service.ts';
import { dropDigest } from '../../core/databases/upgrade.ts';
import { escapeInvisible } from '../../core/escape-text.ts';
import { describeAftermath } from '../../core/request/aftermath.ts';
import {
  formatInstant,
  getRequestTarget,
  listReplacedStacks,
  listRequestArchives,
  listRequestTargets,
  type Request,
} from '../../core/spec/kinds/request.ts';
import { describePolicyRule } from '../../core/trust/policy/describe-policy.ts';
import type { RequestEvaluation } from '../../core/trust/request/request-evaluation.ts';
import type { RequestRules } from '../../core/trust/request/request-rules.ts';
import type { Painter } from '../io.ts';
import { LABEL_WIDTH } from './fault.ts';

export const formatDetailRow = (key: string, text: string): string => `  ${key.padEnd(LABEL_WIDTH)} ${text}`;

const shortenId = (archive: string): string => archive.slice(0, 12);

/** Describes what the operation would permanently delete or replace, and the state that it leaves. */
export const describeDataLoss = (request: Request): readonly string[] => [
  ...describeOperation(request),
  ...describeAftermath(request),
];

function describeOperation(request: Request): readonly string[] {
  switch (request.kind) {
    case 'Purge':
      return [
        request.volumes === 'all'
          ? `Every volume of ${request.stack} is permanently deleted, with all its data.`
          : `The volumes ${request.volumes.join(', ')} of ${request.stack} are permanently deleted, with all their data.`,
        'No backup is taken first: data that is not in an existing archive cannot be recovered.',
        'Folders such as ./data, external volumes and the archives are not deleted.',
      ];
    case 'Upgrade':
      return [
        `Database ${request.service} of ${request.stack} is down while it is dumped and replayed under ${dropDigest(request.image)}.`,
        'Its files are replaced once all rows are counted, and the old ones are kept for 7 days.',
        request.safety === 'none'
          ? 'The stack is not backed up first (safety: none).'
          : 'The stack is backed up first, so it can be restored.',
      ];
    case 'Restore':
      return [
        request.only
          ? `Only the data of ${escapeInvisible(request.only.join(', '))} in ${request.stack} is replaced with archive ${shortenId(request.archive)}, which lacks anything written since that backup.`
          : `The data of ${getRequestTarget(request)} is replaced with archive ${shortenId(request.archive)}, which lacks anything written since that backup.`,
        request.safety === 'none'
          ? 'The live data is not backed up first (safety: none) and is permanently lost.'
          : 'The live data is backed up first, so it can be restored.',
      ];
    case 'Recover': {
      const names = listRequestTargets(request);
      return [
        `The data of ${names.join(', ')} is replaced with archive ${listRequestArchives(request).map(shortenId).join(', ')}, in dependency order.`,
        ...Object.entries(request.from ?? {}).map(
          ([name, { stack, archive }]) =>
            `${name} gets the data and secrets of ${stack}, from archive ${shortenId(archive)}.`,
        ),
        ...listReplacedStacks(request).map(
          (stack) => `${stack} is replaced: it is stopped as soon as its node answers, and its data is kept there.`,
        ),
        request.safety === 'none'
          ? 'The live data is not backed up first (safety: none) and is permanently lost.'
          : 'The live data is backed up first, so it can be restored.',
      ];
    }
    case 'Clone':
      return [
        `${request.stack} is copied to ${getRequestTarget(request)}; ${request.stack} itself loses nothing.`,
        request.secrets === 'copy'
          ? `Its secrets are copied, so ${getRequestTarget(request)} gets the same access as ${request.stack}.`
          : `${getRequestTarget(request)} gets newly generated secrets.`,
      ];
    case 'Move':
      return [
        `${request.stack} moves to ${[request.target, request.node && `node ${request.node}`].filter(Boolean).join(' on ')}; it is stopped during the move and restarted if the move fails.`,
        ...(request.archive === undefined
          ? []
          : [
              `The data comes from archive ${shortenId(request.archive)}; anything written since that backup is not moved.`,
            ]),
        ...(request.leave ? [`It leaves this data behind: ${escapeInvisible(request.leave.join(', '))}.`] : []),
        `The controller checks each mount, and waits while the move would leave ${request.leave ? 'other ' : ''}data behind.`,
        'The data at the old location is kept until you purge it.',
      ];
  }
}

export function formatApprovalRules(
  authority: Pick<CloneAuthority, 'hint' | 'hintChangedBy' | 'policy' | 'drift'>,
  rules: RequestRules,
): readonly string[] {
  const { hint, policy } = authority;
  return [
    formatDetailRow('for', `environment ${hint.environment}, fleet ${hint.fleet}, ${hint.ref}`),
    formatDetailRow('policy', `version ${policy.version}, sha256:${policy.sha256}`),
    ...formatPolicyDoubts(authority),
    ...formatRuleRows(rules),
  ];
}

/** Lists the signs that the controller may follow another policy than the signer expects. */
export function formatPolicyDoubts({
  hintChangedBy,
  drift,
}: Pick<CloneAuthority, 'hintChangedBy' | 'drift'>): readonly string[] {
  const doubts: string[] = [];
  if (hintChangedBy !== null)
    doubts.push(
      `trust/anchor.yaml was changed by ${hintChangedBy.slice(0, 12)}; compare it with the controller's trust.anchor`,
    );
  if (drift !== null)
    doubts.push(`policy version ${drift.version} is not in effect: ${drift.reason} ${drift.detail}`.trimEnd());
  return doubts.map((doubt) => formatDetailRow('', doubt));
}

export const formatRuleRows = ({ matching }: RequestRules): readonly string[] =>
  matching.map(({ index, rule }) => formatDetailRow(`rule ${index + 1}`, describePolicyRule(rule)));

/** Formats the requester and the approvals that this clone can see. */
export function formatApprovals(evaluation: RequestEvaluation): readonly string[] {
  const { requester, approvals, missing, mayStillSign } = evaluation;
  return [
    formatDetailRow('from', requester?.principal ?? 'no requester with a valid signature'),
    formatDetailRow('approved', approvals.map(({ principal }) => principal).join(', ') || 'by nobody yet'),
    ...(missing === 0 ? [] : [formatDetailRow('missing', `${missing} of ${mayStillSign.join(', ') || 'nobody'}`)]),
  ];
}

/** Reports whether a newly signed commit or tag counts and, if not, how to fix or undo it. */
export function formatStatementResult(
  io: Painter,
  { oid, tag, twinTag, principal, lacks, again: note }: StatementResult,
  isCheckedOut = true,
): readonly string[] {
  const label = tag === null ? `commit ${oid.slice(0, 12)}` : `tag ${tag}`;
  if (lacks === null && note !== undefined) return [`${label} is signed by ${principal}: ${note}`];
  if (lacks === null) return [`${label} is signed by ${principal} and counts`];
  if (lacks.untilMs !== undefined) {
    const until = formatInstant(lacks.untilMs);
    return [
      `${io.paint('yellow', `${label} is signed by ${principal} and does not count yet`)}: ${lacks.reason}`,
      formatDetailRow(
        'help',
        `it counts once the requester signs, provided that signature is dated ${until} at the latest;`,
      ),
      formatDetailRow('', `if the request is signed later, approve it again. ${lacks.help}`),
    ];
  }
  const tagName = tag ?? twinTag;
  const undo = [
    ...(tag === null && isCheckedOut ? ['git reset --keep HEAD~1'] : []),
    ...(tagName === undefined ? [] : [`git tag -d ${tagName}`]),
  ];
  return [
    `${io.paint('red', `${label} will not count`)}: ${lacks.reason}${lacks.detail === '' ? '' : ` (${lacks.detail})`}`,
    formatDetailRow('help', lacks.help),
    formatDetailRow('undo', undo.join(' && ')),
  ];
}

/** Quotes the text of a file, escaping invisible and bidirectional control characters. */
export const quoteFileText = (text: string): string =>
  text
    .trimEnd()
    .split('\n')
    .map((line) => `  | ${escapeInvisible(line)}`)
    .join('\n');
