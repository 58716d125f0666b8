// Adds admins to a policy and sets its threshold. Only the text of the changed values is edited, and nothing is removed.
import { ignoreCodes } from '../../fault.ts';
import { editYaml, type YamlEdit } from '../../spec/edit-yaml.ts';
import type { Policy, PolicyRule } from '../../spec/kinds/policy.ts';
import { stringifyDocument } from '../../spec/yaml.ts';
import { UsageError } from '../../usage-error.ts';
import { describeKey, describePrincipalKeys } from './describe-policy.ts';
import { decodeUtf8, type PolicyVersion, policyPath, readPolicy } from './policy-file.ts';
import type { StarterAdmin } from './starter-policy.ts';

export interface Amendment {
  readonly admins: readonly StarterAdmin[];
  /** Without one, every threshold stays. */
  readonly threshold: number | undefined;
}

/** Throws UsageError if the result would not be a valid policy. `notes` say what was not done as a user may expect. */
export function amendPolicy(
  { version, bytes, policy }: PolicyVersion,
  { admins, threshold }: Amendment,
): { readonly draft: PolicyVersion; readonly notes: readonly string[] } {
  const newcomers = admins.map(({ name }) => name).filter((name) => !policy.admins.members.includes(name));
  const members = [...policy.admins.members, ...newcomers];
  if (threshold !== undefined && threshold > members.length)
    throw new UsageError(
      `a threshold of ${threshold} can never be met: each admin counts once, and there would be only ${members.join(', ')}\n  help     add another with --admin NAME=KEY-FILE, or pass --threshold ${members.length}`,
    );
  const notes: string[] = [];
  const edits: YamlEdit[] = [
    ...admins.flatMap((admin) => listKeyEdits(policy, admin, notes)),
    { path: ['admins', 'members'], value: members },
    { path: ['admins', 'threshold'], value: threshold ?? policy.admins.threshold },
    ...policy.rules.flatMap((rule, index) =>
      Object.entries(amendRule(rule, policy.admins, newcomers, threshold)).map(([field, value]) => ({
        path: ['rules', index, field],
        value,
      })),
    ),
  ];
  const path = policyPath(version);
  let text: string;
  try {
    text = editYaml(path, decodeUtf8(bytes) ?? '', edits);
  } catch (error) {
    ignoreCodes('EDIT_REFUSED')(error);
    text = editYaml(path, stringifyDocument(JSON.parse(JSON.stringify(policy))), edits);
    notes.push(
      'the draft lacks the comments and YAML anchors, because an edit in place would have changed other values',
    );
  }
  const { version: draft, diagnostics } = readPolicy({ path, bytes: Buffer.from(text) });
  if (draft !== null) return { draft, notes };
  const { summary, detail } = diagnostics.find(({ severity }) => severity === 'error')!;
  throw new UsageError(`version ${version} would not be valid: ${summary}${detail ? `\n  detail   ${detail}` : ''}`);
}

function listKeyEdits(policy: Policy, { name, keys }: StarterAdmin, notes: string[]): readonly YamlEdit[] {
  const present = Object.hasOwn(policy.principals, name) ? policy.principals[name] : undefined;
  const lists = { ssh: [...(present?.ssh ?? [])], openpgp: [...(present?.openpgp ?? [])] };
  const listed = new Set(describePrincipalKeys(policy, name));
  for (const key of keys) {
    const description = describeKey(key);
    if (listed.has(description)) notes.push(`${name} already has the key ${description}, whose entry stays as it is`);
    else lists[key.kind].push(key.kind === 'ssh' ? key.line : key.armored);
    listed.add(description);
  }
  return Object.entries(lists).flatMap(([kind, value]) =>
    value.length === 0 ? [] : { path: ['principals', name, kind], value },
  );
}

/**
 * Returns the fields to set. A rule for particular stacks and a list that leaves out an admin were chosen on purpose,
 * so they stay. So does a threshold that is stricter than both that of the admins and the new one.
 */
function amendRule(
  rule: PolicyRule,
  admins: Policy['admins'],
  newcomers: readonly string[],
  threshold: number | undefined,
): Partial<PolicyRule> {
  if (rule.stacks.join() !== '*') return {};
  const fields: Partial<PolicyRule> = {};
  for (const role of ['requesters', 'approvers'] as const) {
    const names = rule[role] ?? [];
    if (admins.members.every((admin) => names.includes(admin))) fields[role] = [...new Set([...names, ...newcomers])];
  }
  if (threshold === undefined || rule.threshold === undefined || fields.approvers === undefined) return fields;
  const isRaised = threshold > rule.threshold;
  if (isRaised || rule.threshold === admins.threshold) fields.threshold = threshold;
  // Every approver must sign then, so the requester has to count. That still needs no fewer other people than before.
  if (isRaised && threshold === fields.approvers.length) fields.requesterMayApprove = true;
  return fields;
}
