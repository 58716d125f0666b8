// Formats the parts of a signer's review that are shortened without --verbose: the request's file and the policy.

import type { CloneAuthority } from '../../app/clone/authority.ts';
import { escapeInvisible } from '../../core/escape-text.ts';
import { getRequestTarget, type Request } from '../../core/spec/kinds/request.ts';
import type { RequestRules } from '../../core/trust/request/request-rules.ts';
import { formatDetailRow, formatPolicyDoubts, formatRuleRows } from './approval.ts';

/** The keys whose values the request's account puts into words. */
const DESCRIBED_KEYS: Readonly<Record<Request['kind'], readonly string[]>> = {
  Purge: ['stack', 'volumes'],
  Restore: ['archive', 'only', 'hooks', 'safety', 'then'],
  Recover: ['archive', 'moreArchives', 'from', 'hooks', 'safety', 'then'],
  Clone: ['stack', 'target', 'secrets'],
  Move: ['stack', 'target', 'node', 'archive', 'leave'],
  Upgrade: ['stack', 'service', 'safety'],
};

/**
 * Lists every setting of the request that the rest of the review does not describe, so that nobody signs one unseen.
 * `known` are the keys that the signer needs no reminder of.
 */
export function formatOtherSettings(request: Request, known: readonly string[] = []): readonly string[] {
  const omitted = new Set(['apiVersion', 'kind', ...DESCRIBED_KEYS[request.kind], ...known]);
  if (request.kind === 'Restore' && getRequestTarget(request) === request.stack) omitted.add('stack');
  if (request.kind === 'Restore' && request.archivedSecrets?.length === 0) omitted.add('archivedSecrets');
  return Object.entries(request)
    .filter(([key, value]) => !omitted.has(key) && value !== undefined)
    .map(([key, value]) => formatDetailRow(key, escapeInvisible(JSON.stringify(value))));
}

/** Says who signs for which controller. The rules are left out if this signature alone makes the request run at once. */
export function formatSigning(
  authority: CloneAuthority,
  rules: RequestRules,
  { signer, isSufficient }: { readonly signer: string; readonly isSufficient: boolean },
): readonly string[] {
  const isDelayed = rules.matching.some(({ rule }) => rule.minDelay !== undefined);
  const sufficiency = isSufficient ? '; no other approval is needed' : '';
  return [
    `signing as ${signer} for environment ${authority.hint.environment}${sufficiency}`,
    ...formatPolicyDoubts(authority),
    ...(isSufficient && !isDelayed ? [] : formatRuleRows(rules)),
  ];
}
