// Describes policy rules and the differences between two policy versions for display.
import type { Policy, PolicyRule } from '../../spec/kinds/policy.ts';
import { fingerprintV4, readKeyring } from '../openpgp/openpgp-packet.ts';
import { parseKeyLine } from '../ssh/allowed-signers.ts';
import { listOpenPgpKeys } from './policy-file.ts';
import type { PublicKey } from './starter-policy.ts';

export interface PolicyChange {
  readonly sign: '+' | '-' | '~';
  readonly text: string;
}

/** Formats a rule, for example `restore of *: requested by anna; approved by 2 of bert, cleo; valid for at most 7d`. */
export function describePolicyRule(rule: PolicyRule): string {
  const { operation, stacks, requesters, approvers = [], threshold = 0 } = rule;
  const scope = `${operation} of ${stacks.join(', ')}`;
  if (operation === 'deploy') return `${scope}: signed by one of ${requesters.join(', ')}`;
  return [
    `${scope}: requested by ${requesters.join(', ')}`,
    `approved by ${threshold} of ${approvers.join(', ')}${rule.requesterMayApprove === true ? ', self-approval allowed' : ''}`,
    ...(rule.maxLifetime === undefined ? [] : [`valid for at most ${rule.maxLifetime}`]),
    ...(rule.minDelay === undefined ? [] : [`runs ${rule.minDelay} after the last approval`]),
  ].join('; ');
}

/** Names a valid key as `ssh SHA256:…` or `openpgp FINGERPRINT`. */
export function describeKey(key: PublicKey): string {
  if (key.kind === 'ssh') return `ssh ${parseKeyLine(key.line).fingerprint}`;
  const { blocks } = readKeyring(Buffer.from(key.armored, 'latin1'));
  return blocks.map(({ primary }) => `openpgp ${fingerprintV4(primary).toUpperCase()}`).join(', ');
}

export const describePrincipalKeys = (policy: Policy, principal: string): readonly string[] => [
  ...(policy.principals[principal]?.ssh ?? []).map((line) => describeKey({ kind: 'ssh', line })),
  ...listOpenPgpKeys(policy, principal).map((armored) => describeKey({ kind: 'openpgp', armored })),
];

/** Counts the fewest different people who can make and approve a request under a rule. */
export function countPeople({ requesters, approvers = [], threshold = 0, requesterMayApprove }: PolicyRule): number {
  const countsRequester = requesterMayApprove === true && requesters.some((name) => approvers.includes(name));
  return countsRequester ? threshold : threshold + 1;
}

/** Lists the changes in file order. The list is empty if only comments differ. */
export function diffPolicies(before: Policy, after: Policy): readonly PolicyChange[] {
  return [
    ...diffPrincipals(before, after),
    ...diffAdmins(before, after),
    ...diffStatusKeys(before, after),
    ...diffRules(before, after),
  ];
}

function diffPrincipals(before: Policy, after: Policy): PolicyChange[] {
  const names = [...new Set([...Object.keys(before.principals), ...Object.keys(after.principals)])].sort();
  return names.flatMap((name): PolicyChange[] => {
    const oldKeys = Object.hasOwn(before.principals, name) ? describePrincipalKeys(before, name) : null;
    const newKeys = Object.hasOwn(after.principals, name) ? describePrincipalKeys(after, name) : null;
    if (oldKeys === null) return [{ sign: '+', text: `principal ${name} with ${(newKeys ?? []).join(', ')}` }];
    if (newKeys === null) return [{ sign: '-', text: `principal ${name} with ${oldKeys.join(', ')}` }];
    return [
      ...findAdded(oldKeys, newKeys).map((key) => ({ sign: '+' as const, text: `key of ${name}: ${key}` })),
      ...findAdded(newKeys, oldKeys).map((key) => ({ sign: '-' as const, text: `key of ${name}: ${key}` })),
    ];
  });
}

function diffAdmins({ admins: before }: Policy, { admins: after }: Policy): PolicyChange[] {
  return [
    ...findAdded(before.members, after.members).map((name) => ({ sign: '+' as const, text: `admin ${name}` })),
    ...findAdded(after.members, before.members).map((name) => ({ sign: '-' as const, text: `admin ${name}` })),
    ...(before.threshold === after.threshold
      ? []
      : [{ sign: '~' as const, text: `admin threshold: ${before.threshold} → ${after.threshold}` }]),
  ];
}

function diffStatusKeys({ statusKeys: before = [] }: Policy, { statusKeys: after = [] }: Policy): PolicyChange[] {
  return [
    ...findAdded(before, after).map((key) => ({ sign: '+' as const, text: `status key ${key}` })),
    ...findAdded(after, before).map((key) => ({ sign: '-' as const, text: `status key ${key}` })),
  ];
}

function diffRules(before: Policy, after: Policy): PolicyChange[] {
  const oldRules = before.rules.map(describePolicyRule);
  const newRules = after.rules.map(describePolicyRule);
  const joinShared = (list: readonly string[], other: readonly string[]) =>
    list.filter((entry) => other.includes(entry)).join('\n');
  return [
    ...findAdded(oldRules, newRules).map((text) => ({
      sign: '+' as const,
      text: `rule ${newRules.indexOf(text) + 1}: ${text}`,
    })),
    ...findAdded(newRules, oldRules).map((text) => ({
      sign: '-' as const,
      text: `rule ${oldRules.indexOf(text) + 1}: ${text}`,
    })),
    ...(joinShared(oldRules, newRules) === joinShared(newRules, oldRules)
      ? []
      : [{ sign: '~' as const, text: 'rule order (the first matching rule applies)' }]),
  ];
}

/** Returns the entries of `list` that are not in `base`. */
const findAdded = (base: readonly string[], list: readonly string[]): string[] =>
  list.filter((entry) => !base.includes(entry));
