// Predicts why a signature on a committed request might not count.

import { AUTHORISATION_CODES } from '../../core/trust/authorisation-codes.ts';
import type { RequestEvaluation } from '../../core/trust/request/request-evaluation.ts';
import type { RequestRules } from '../../core/trust/request/request-rules.ts';
import type { CloneRequestEvaluation, Signer } from './clone-service.ts';
import type { RequestAction } from './sign-request.ts';

export function listWarnings(input: {
  readonly action: RequestAction;
  readonly signer: Signer;
  readonly rules: RequestRules;
  readonly before: CloneRequestEvaluation;
}): readonly string[] {
  const { action, signer, rules, before } = input;
  return [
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
