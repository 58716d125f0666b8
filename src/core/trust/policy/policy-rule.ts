// Finds the policy rule that applies to an operation on a stack.
import { parseDuration } from '../../spec/duration.ts';
import { matchGlobs } from '../../spec/glob.ts';
import type { Policy, PolicyRule, RuledOperation } from '../../spec/kinds/policy.ts';
import { getNodeName, getProjectName } from '../../state/stack-id.ts';

export interface MatchingRule {
  /** The rule's zero-based position in the policy. */
  readonly index: number;
  readonly rule: PolicyRule;
}

/** A glob without a node matches on every node, so that no stack escapes its rule by running elsewhere. */
const coversStack = ({ stacks }: PolicyRule, stack: string): boolean =>
  matchGlobs(
    stacks.map((glob) => (glob.includes('@') ? glob : `${glob}@*`)),
    `${getProjectName(stack)}@${getNodeName(stack)}`,
  );

/** Returns the first rule that matches the operation and stack. Without one, the operation must be refused. */
export function findPolicyRule(
  policy: Pick<Policy, 'rules'>,
  operation: RuledOperation,
  stack: string,
): MatchingRule | null {
  const index = policy.rules.findIndex((rule) => rule.operation === operation && coversStack(rule, stack));
  const rule = policy.rules[index];
  return rule === undefined ? null : { index, rule };
}

/** Whether the approval of every possible requester counts. For any other requester, `request --approve` fails. */
export const countsOwnApproval = (
  policy: Pick<Policy, 'rules'>,
  operation: RuledOperation,
  stacks: readonly string[],
): boolean =>
  stacks.every((stack) => {
    const rule = findPolicyRule(policy, operation, stack)?.rule;
    return rule?.requesterMayApprove === true && rule.requesters.every((name) => rule.approvers?.includes(name));
  });

/** Lists the principals who may deploy a stack. The list is empty if no rule matches. */
export const listDeploySigners = (policy: Policy, stack: string): readonly string[] =>
  findPolicyRule(policy, 'deploy', stack)?.rule.requesters ?? [];

/** Returns the rule's `maxLifetime`, capped at `limitMs`. An unparsable value fails closed as 0. */
export const getMaxLifetimeMs = (rule: PolicyRule, limitMs: number): number =>
  Math.min(limitMs, rule.maxLifetime === undefined ? limitMs : (parseDuration(rule.maxLifetime) ?? 0));

/** Returns the rule's `minDelay`. An unparsable value fails closed as an infinite delay. */
export const getMinDelayMs = (rule: PolicyRule): number =>
  rule.minDelay === undefined ? 0 : (parseDuration(rule.minDelay) ?? Number.POSITIVE_INFINITY);
