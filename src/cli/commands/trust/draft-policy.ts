// `windlass trust policy new`: drafts the next policy version, and shows what its flags have changed.
import { isDeepStrictEqual } from 'node:util';
import { hasUnmergedVersion, writePolicyDraft } from '../../../app/clone/next-policy.ts';
import type { Policy } from '../../../core/spec/kinds/policy.ts';
import { countPeople, describePolicyRule, diffPolicies } from '../../../core/trust/policy/describe-policy.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { type CommandContext, countFlag, type Flag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { openCloneService } from '../../signing.ts';
import { formatDetailRow, formatPolicyChanges } from '../../views/approval.ts';
import { readAdmins } from './init.ts';

export const DRAFT_FLAGS: Readonly<Record<string, Flag>> = {
  admin: {
    type: 'string',
    multiple: true,
    value: 'NAME=FILE',
    help: 'add an admin, or another key of one, from an SSH or armored OpenPGP public key; may be repeated',
  },
  threshold: { type: 'string', value: 'N', help: 'the number of signatures or approvals to require; default: as now' },
};

export async function draftPolicy(context: CommandContext): Promise<number> {
  const { io, json, flags } = context;
  const admins = await readAdmins(flags);
  const threshold = flags['threshold'] === undefined ? undefined : countFlag(flags, 'threshold', 0);
  if (threshold === 0) throw new UsageError('--threshold takes 1 or more, not 0');
  const service = await openCloneService(context);
  const authority = await service.readAuthority();
  const amendment = admins.length === 0 && threshold === undefined ? null : { admins, threshold };
  const { result, details } = await writePolicyDraft(service, authority, amendment);
  const { path, version } = result;
  if (json) io.json(result);
  else io.print(path);
  const current = authority.policy.policy;
  const next = details?.draft.policy ?? current;
  const lines = details
    ? [
        ...formatPolicyChanges(io.stderrPainter, diffPolicies(current, next)),
        ...describeResult(current, next),
        ...details.notes.map((note) => formatDetailRow('note', note)),
      ]
    : [
        formatDetailRow(
          'next',
          `edit ${path}: principals, admins, rules; leave version, previous and fleet as they are`,
        ),
      ];
  const quorums = new Set([current, next].map(({ admins }) => `${admins.threshold} of ${admins.members.join(', ')}`));
  const sign = `windlass trust policy sign ${version}, by ${[...quorums].join(' and by ')}`;
  const warnings = listWeakenedRules(current, next);
  if (await hasUnmergedVersion(service, authority, version))
    warnings.push(
      `another version ${version} has been signed, and this draft lacks its changes; unless you have given that one up, delete ${path}, merge that version, and run \`git pull\` first`,
    );
  const warned = warnings.map((warning) => `${io.stderrPainter.paint('yellow', 'warning')}: ${warning}`);
  io.log([...lines, ...warned, formatDetailRow('then', `${sign}; add --pr to open a pull request`)].join('\n'));
  return EXIT.done;
}

function listWeakenedRules(current: Policy, next: Policy): string[] {
  return next.rules.flatMap((rule, index) => {
    const former = current.rules.find(
      ({ operation, stacks }) => operation === rule.operation && isDeepStrictEqual(stacks, rule.stacks),
    );
    if (!former || countPeople(rule) >= countPeople(former)) return [];
    return `rule ${index + 1} needs fewer people than now: ${countPeople(rule)} instead of ${countPeople(former)}`;
  });
}

/** Lists the rules that stay while others change, and says how many people a request needs. */
function describeResult(current: Policy, { rules, admins }: Policy): readonly string[] {
  const numbered = rules.map((rule, index) => ({ rule, number: index + 1 }));
  const requests = numbered.filter(({ rule }) => rule.operation !== 'deploy');
  const kept = isDeepStrictEqual(current.admins, admins)
    ? []
    : requests.filter(({ rule }) => current.rules.some((former) => isDeepStrictEqual(former, rule)));
  const lines = kept.map(({ rule, number }) => `rule ${number} stays as it is: ${describePolicyRule(rule)}`);
  const groups = Map.groupBy(requests, ({ rule }) => countPeople(rule));
  for (const [people, group] of groups) {
    const scope = groups.size === 1 ? '' : ` under rule ${group.map(({ number }) => number).join(', ')}`;
    lines.push(`each request${scope} needs ${people === 1 ? 'only 1 person' : `${people} people`}`);
  }
  if (admins.threshold > 1 && admins.threshold === admins.members.length)
    lines.push(
      'an admin who loses their only key blocks all policy changes; add a spare with another --admin NAME=FILE',
    );
  return lines;
}
