// Combines the policy rules that apply to a request: its requesters, approvers and maximum lifetime.
import type { Policy } from '../../spec/kinds/policy.ts';
import { getRuledOperation, listAffectedStacks, type Request } from '../../spec/kinds/request.ts';
import { findPolicyRule, getMaxLifetimeMs, type MatchingRule } from '../policy/policy-rule.ts';

export interface RequestRules {
  /** The distinct matching rules, in policy order. */
  readonly matching: readonly MatchingRule[];
  /** The affected stacks that no rule matches. If there are any, the request is refused. */
  readonly unmatchedStacks: readonly string[];
  /** The principals that every matching rule allows as requesters. */
  readonly requesters: readonly string[];
  /** The principals that at least one matching rule allows as approvers. */
  readonly approvers: readonly string[];
  /** The maximum lifetime, measured from the date of the request statement. */
  readonly maxLifetimeMs: number;
}

export function findRequestRules(
  request: Request,
  { policy }: { readonly policy: Pick<Policy, 'rules'> },
  maxLifetimeMs: number,
): RequestRules {
  const stackRules = listAffectedStacks(request).map((stack) => ({
    stack,
    rule: findPolicyRule(policy, getRuledOperation(request), stack),
  }));
  const byIndex = new Map(stackRules.flatMap(({ rule }) => (rule === null ? [] : [[rule.index, rule] as const])));
  const matching = [...byIndex.values()].sort((a, b) => a.index - b.index);
  const [first] = matching;
  return {
    matching,
    unmatchedStacks: stackRules.flatMap(({ stack, rule }) => (rule === null ? [stack] : [])),
    requesters: (first?.rule.requesters ?? []).filter((name) =>
      matching.every(({ rule }) => rule.requesters.includes(name)),
    ),
    approvers: [...new Set(matching.flatMap(({ rule }) => rule.approvers ?? []))],
    maxLifetimeMs: Math.min(maxLifetimeMs, ...matching.map(({ rule }) => getMaxLifetimeMs(rule, maxLifetimeMs))),
  };
}
