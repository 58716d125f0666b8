// `windlass trust init`: creates a fleet's first policy and trust anchor in the user's clone.
import { readFile } from 'node:fs/promises';
import { commitFirstPolicy } from '../../../app/clone/first-policy.ts';
import { ANCHOR_PATH, ANCHOR_PATTERNS, formatAnchorBlock } from '../../../core/trust/anchor-hint.ts';
import { policyPath } from '../../../core/trust/policy/policy-file.ts';
import { needsSelfApproval, parsePublicKeyFile, type StarterAdmin } from '../../../core/trust/policy/starter-policy.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { type Command, countFlag, type Flags, listFlag, textFlag } from '../../command.ts';
import { EXIT } from '../../exit-codes.ts';
import { openCloneService, requireBranch } from '../../signing.ts';
import { formatDetailRow } from '../../views/approval.ts';

const MAX_KEY_BYTES = 256 * 1024;
const ADMIN_NAME = /^[a-z0-9][a-z0-9._@+-]{0,99}$/;

export const init: Command = {
  path: ['trust', 'init'],
  summary: 'create the first trust policy and the trust anchor',
  details: "Commits the policy in your clone and prints the anchor for the controller's windlass.yaml.",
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
  },
  async run({ io, json, flags, clone }) {
    const admins = await readAdmins(flags);
    const threshold = countFlag(flags, 'threshold', Math.min(2, admins.length));
    if (threshold < 1 || threshold > admins.length)
      throw new UsageError(`--threshold takes 1 to ${admins.length}, the number of admins, not ${threshold}`);
    const environment = textFlag(flags, 'environment') ?? 'production';
    const refName = textFlag(flags, 'ref') ?? 'main';
    const ref = refName.startsWith('refs/') ? refName : `refs/heads/${refName}`;
    if (!ANCHOR_PATTERNS.ref.test(ref)) throw new UsageError(`--ref ${refName} is not a valid branch`);
    if (!ANCHOR_PATTERNS.environment.test(environment))
      throw new UsageError('--environment takes 1 to 100 printable characters');

    const service = await openCloneService({ ...(clone ? { clone } : {}) });
    requireBranch(await service.requireHead(), 'git switch -c BRANCH');
    const result = await commitFirstPolicy(service, {
      admins,
      threshold,
      environment,
      ref: flags['ref'] === undefined ? undefined : ref,
    });
    const { commit, signed: sign } = result;
    const path = policyPath(1);
    if (json) io.json(result);
    else io.print(formatAnchorBlock(result.trust.anchor).trimEnd());
    io.log(`${path} and ${ANCHOR_PATH} are committed as ${commit.slice(0, 12)}${sign ? ', signed' : ', not signed'}`);
    if (needsSelfApproval(admins.length, threshold))
      io.log('with this few admins, requesters may approve their own requests; add more admins to prevent that');
    io.log(
      [
        formatDetailRow('next', `review ${path}, then push`),
        formatDetailRow(
          'then',
          "add the block above to windlass.yaml on the controller's host, never to this repository",
        ),
        formatDetailRow(
          '',
          'start the controller before the first request: signatures made before it accepts a commit do not count',
        ),
        formatDetailRow(
          'why',
          'the controller trusts only the anchor in its own configuration; trust/anchor.yaml is a hint for the CLI',
        ),
      ].join('\n'),
    );
    return EXIT.done;
  },
};

async function readAdmins(flags: Flags): Promise<readonly StarterAdmin[]> {
  const admins = new Map<string, StarterAdmin>();
  for (const input of listFlag(flags, 'admin')) {
    const [, name = '', file = ''] = /^([^=]*)=(.+)$/.exec(input) ?? [];
    if (!ADMIN_NAME.test(name))
      throw new UsageError(`--admin takes NAME=KEY-FILE with a name such as anna or anna@example.org, not ${input}`);
    let text: string;
    try {
      const bytes = await readFile(file);
      if (bytes.length > MAX_KEY_BYTES) throw new UsageError(`${file} is too large for a public key`);
      text = bytes.toString('utf8');
    } catch (error) {
      if (error instanceof UsageError) throw error;
      throw new UsageError(`${file} cannot be read: ${(error as NodeJS.ErrnoException).code ?? String(error)}`);
    }
    const parsed = parsePublicKeyFile(text);
    if ('error' in parsed)
      throw new UsageError(
        `${file} is not a public key: ${parsed.error}\n  help     SSH: the .pub file; OpenPGP: gpg --armor --export FINGERPRINT > ${name}.asc`,
      );
    admins.set(name, { name, keys: [...(admins.get(name)?.keys ?? []), parsed.key] });
  }
  if (admins.size === 0)
    throw new UsageError(
      'specify at least one admin\n  example  windlass trust init --admin anna=anna.pub --admin bert=bert.pub --threshold 2',
    );
  return [...admins.values()];
}
