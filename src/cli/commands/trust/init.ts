// `windlass trust init`: creates a fleet's first policy and trust anchor in the user's clone.
import { commitFirstPolicy, type FirstPolicyResult } from '../../../app/clone/first-policy.ts';
import { findRemoteBranch } from '../../../app/clone/proposed-policy.ts';
import { ANCHOR_PATH, ANCHOR_PATTERNS, formatAnchorBlock } from '../../../core/trust/anchor-hint.ts';
import { policyPath } from '../../../core/trust/policy/policy-file.ts';
import { needsSelfApproval, parsePublicKeyFile, type StarterAdmin } from '../../../core/trust/policy/starter-policy.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { type Command, countFlag, type Flags, listFlag, textFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { readBounded } from '../../read-bounded.ts';
import { openCloneService, requireBranch } from '../../signing.ts';
import { formatDetailRow } from '../../views/approval.ts';
import { openTrustRemote, publishTrustChange, shortenBranch, trustPublishFlags } from './publish-trust.ts';

const MAX_KEY_BYTES = 256 * 1024;
const NEXT_STEP =
  "add the block above to windlass.yaml on the controller's host, and restart it before the first request";
const PUSH_WARNING = 'with deploy: none, anyone who can push can bypass requests; see docs/security.md';
export const ADMIN_NAME = /^[a-z0-9][a-z0-9._@+-]{0,99}$/;

export const chooseThreshold = (admins: number): number => Math.min(2, admins);

export const init: Command = {
  path: ['trust', 'init'],
  summary: 'create the first trust policy and the trust anchor',
  details:
    "Commits the policy in your clone and prints the anchor for the controller's windlass.yaml. If it is not published yet, the same command with --push or --pr publishes it. Keep windlass.yaml out of the repository: the controller trusts only the anchor in its own configuration, and trust/anchor.yaml is a hint for the CLI. Signatures that were made before the controller accepted its first commit do not count.",
  usage: '--admin NAME=KEY-FILE…',
  example: 'windlass trust init --admin anna=anna.pub --admin bert=bert.asc --threshold 2 --environment production',
  arity: [0, 0],
  flags: {
    admin: {
      type: 'string',
      multiple: true,
      value: 'NAME=FILE',
      help: 'an admin (signs policies, requests and approves) and their SSH or armored OpenPGP public key; may be repeated',
    },
    threshold: {
      type: 'string',
      value: 'N',
      help: 'number of signatures or approvals required; default 2, or 1 with one admin',
    },
    environment: { type: 'string', value: 'NAME', help: "the fleet's environment name; default production" },
    ...trustPublishFlags,
  },
  async run(context) {
    const { io, json, flags } = context;
    const admins = await readAdmins(flags);
    if (admins.length === 0)
      throw new UsageError(
        'specify at least one admin\n  example  windlass trust init --admin anna=anna.pub --admin bert=bert.pub --threshold 2',
      );
    const threshold = countFlag(flags, 'threshold', chooseThreshold(admins.length));
    if (threshold < 1 || threshold > admins.length)
      throw new UsageError(`--threshold takes 1 to ${admins.length}, the number of admins, not ${threshold}`);
    const environment = textFlag(flags, 'environment') ?? 'production';
    const refName = textFlag(flags, 'ref') ?? 'main';
    const ref = refName.startsWith('refs/') ? refName : `refs/heads/${refName}`;
    if (!ANCHOR_PATTERNS.ref.test(ref)) throw new UsageError(`--ref ${refName} is not a valid branch`);
    if (!ANCHOR_PATTERNS.environment.test(environment))
      throw new UsageError('--environment takes 1 to 100 printable characters');

    const service = await openCloneService(context);
    const formerBranch = requireBranch(await service.clone.head(), 'git switch -c BRANCH');
    const remote = await openTrustRemote(service, flags);
    const remoteRefs = await remote?.fetch();
    const { result, details: genesis } = await commitFirstPolicy(service, {
      admins,
      threshold,
      environment,
      ref: flags['ref'] === undefined ? undefined : ref,
      remoteRefs,
      forPullRequest: flags['pr'] === true,
    });
    const { commit, signed: sign } = result;
    const { anchor } = result.trust;
    const path = policyPath(1);
    // The anchor is printed before the push, so that a failed push cannot lose it.
    if (!json) io.print(formatAnchorBlock(anchor).trimEnd());
    io.log(`${path} and ${ANCHOR_PATH} are committed as ${commit.slice(0, 12)}${sign ? ', signed' : ', not signed'}`);
    io.log(describeQuorum(result, admins.length, threshold).join('\n'));

    const branch = requireBranch(await service.clone.head(), 'git switch -c BRANCH');
    const base = shortenBranch(anchor.ref);
    // A pull request needs a base, which an empty remote lacks.
    if (flags['pr'] === true && findRemoteBranch(remoteRefs ?? [], anchor.ref) === undefined)
      await remote?.push({ tags: [], branch: { name: base, commit: genesis.commit } });
    else if (!genesis.isOnBranch)
      io.log(
        `${io.stderrPainter.paint('yellow', 'warning')}: ${base} does not exist yet; the anchor only works if it starts from the genesis commit: git push origin ${genesis.commit}:${anchor.ref}`,
      );
    const published = await publishTrustChange(context, remote, {
      tags: [],
      branch: { name: shortenBranch(branch), commit },
      base,
      title: 'Begin the trust policy',
      body: `Adds ${path}. Check that each key belongs to its owner. Any merge method works.`,
    });
    if (json) io.json({ ...result, ...published.fields });
    // The checkout stays on the new branch, where the same command finds this policy instead of creating another.
    if (branch !== formerBranch)
      io.log(formatDetailRow('branch', `you are on ${shortenBranch(branch)}; to go back: git switch ${base}`));
    io.log([formatDetailRow('then', NEXT_STEP), formatDetailRow('note', PUSH_WARNING)].join('\n'));
    return published.hasFailed ? EXIT.failed : EXIT.done;
  },
};

function describeQuorum({ peoplePerRequest }: FirstPolicyResult, admins: number, threshold: number): readonly string[] {
  const allowsSelfApproval = needsSelfApproval(admins, threshold);
  const approvers = allowsSelfApproval ? threshold - 1 : threshold;
  const people =
    peoplePerRequest === 1
      ? '1 person'
      : `${peoplePerRequest} people: the requester and ${approvers} other approver${approvers === 1 ? '' : 's'}`;
  const lines = [`each request needs ${people}`];
  if (admins > 1) lines.push(`each policy change needs ${threshold} of ${admins} admins`);
  if (allowsSelfApproval) lines.push('with this few admins, requesters may approve their own requests');
  if (peoplePerRequest === admins) {
    const blocked = threshold === admins ? 'requests and policy changes' : 'requests';
    lines.push(`one lost key blocks all ${blocked}; list a spare key with a second --admin NAME=FILE`);
  }
  return lines;
}

export async function readAdmins(flags: Flags): Promise<readonly StarterAdmin[]> {
  const admins = new Map<string, StarterAdmin>();
  for (const input of listFlag(flags, 'admin')) {
    const [, name = '', file = ''] = /^([^=]*)=(.+)$/.exec(input) ?? [];
    if (!ADMIN_NAME.test(name))
      throw new UsageError(`--admin takes NAME=KEY-FILE with a name such as anna or anna@example.org, not ${input}`);
    const text = (await readBounded(file, MAX_KEY_BYTES, 'a public key')).toString('utf8');
    const parsed = parsePublicKeyFile(text);
    if ('error' in parsed)
      throw new UsageError(
        `${file} is not a public key: ${parsed.error}\n  help     SSH: the .pub file; OpenPGP: gpg --armor --export FINGERPRINT > ${name}.asc`,
      );
    admins.set(name, { name, keys: [...(admins.get(name)?.keys ?? []), parsed.key] });
  }
  return [...admins.values()];
}
