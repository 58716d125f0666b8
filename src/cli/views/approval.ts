// Formats what a signer reviews: the data at risk, the approval rules, and whether a new signature counts.

import type { CloneAuthority } from '../../app/clone/authority.ts';
import type { StatementResult } from '../../app/clone/clone-service.ts';
import { escapeInvisible, oneLine } from '../../core/escape-text.ts';
import { formatInstant } from '../../core/spec/kinds/request.ts';
import { describePolicyRule, type PolicyChange } from '../../core/trust/policy/describe-policy.ts';
import type { RequestEvaluation } from '../../core/trust/request/request-evaluation.ts';
import type { RequestRules } from '../../core/trust/request/request-rules.ts';
import type { Painter } from '../io.ts';
import { LABEL_WIDTH } from './fault.ts';

export const formatDetailRow = (key: string, text: string): string => `  ${key.padEnd(LABEL_WIDTH)} ${text}`;

/** Formats the lines of a request's account, and any further ones about the data at risk. */
export const formatAccount = (lines: readonly string[]): readonly string[] => [
  'what would be lost:',
  ...[...new Set(lines)].map((line) => `  ${oneLine(line)}`),
];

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

export function formatPolicyChanges(io: Painter, changes: readonly PolicyChange[]): readonly string[] {
  const colors = { '+': 'green', '-': 'red', '~': 'yellow' } as const;
  const lines = changes.map(({ sign, text }) => `  ${io.paint(colors[sign], sign)} ${text}`);
  return ['what it changes:', ...(lines.length === 0 ? ['  no functional changes'] : lines)];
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
      `${io.paint('yellow', `${label} is signed by ${principal} and does not count yet`)}: no requester has signed the request`,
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
