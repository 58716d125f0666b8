// `windlass trust init`: creates a fleet's first policy and trust anchor in the user's clone.
import { readFile } from 'node:fs/promises';
import {
  ANCHOR_PATH,
  ANCHOR_PATTERNS,
  type AnchorHint,
  formatAnchorBlock,
  formatAnchorHint,
} from '../../../core/trust/anchor-hint.ts';
import { policyPath, readPolicy } from '../../../core/trust/policy/policy-file.ts';
import {
  generateStarterPolicy,
  needsSelfApproval,
  parsePublicKeyFile,
  type StarterAdmin,
} from '../../../core/trust/policy/starter-policy.ts';
import { type Command, countFlag, type Flags, listFlag, textFlag, UsageError } from '../../command.ts';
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
    let ref = refName.startsWith('refs/') ? refName : `refs/heads/${refName}`;
    if (!ANCHOR_PATTERNS.ref.test(ref)) throw new UsageError(`--ref ${refName} is not a valid branch`);
    if (!ANCHOR_PATTERNS.environment.test(environment))
      throw new UsageError('--environment takes 1 to 100 printable characters');

    const service = await openCloneService({ ...(clone ? { clone } : {}) });
    const head = await service.requireHead();
    requireBranch(head, 'git switch -c BRANCH');
    const hasBranch = async (name: string): Promise<boolean> => !(await service.clone.canBranch(name));
    if (flags['ref'] === undefined && !(await hasBranch('main')) && (await hasBranch('master')))
      ref = 'refs/heads/master';
    const path = policyPath(1);
    const policyFiles = await service.clone.files(head.commit, 'trust/policy');
    const [first] = policyFiles.map((file) => file.path);
    if (first !== undefined)
      throw new UsageError(
        `the fleet already has a policy: ${first}\n  help     change it with: windlass trust policy new`,
      );
    const uncommitted = await service.clone.listDirtyPaths(['trust']);
    if (uncommitted.length > 0)
      throw new UsageError(`${uncommitted.join(', ')} differs from HEAD\n  help     commit or remove it first`);

    const fleet = (await import('../../../app/clone/clone-service.ts')).CloneService.generateFleetId();
    const text = Buffer.from(generateStarterPolicy({ fleet, admins, threshold }));
    const { version, diagnostics } = readPolicy({ path, bytes: text });
    if (version === null) throw Object.assign(new Error('the policy would not be valid'), { diagnostics });
    const hint: AnchorHint = { fleet, ref, environment, genesis: head.commit, policy: version.sha256 };
    const signing = await service.clone.signing();
    const sign = signing.isWanted && signing.hasKey && (signing.format === 'ssh' || signing.format === 'openpgp');
    const commit = await service.clone.commit({
      message: `Begin the trust policy\n\nVersion 1 has the SHA-256 ${version.sha256}.\n`,
      files: [
        { path, bytes: text },
        { path: ANCHOR_PATH, bytes: Buffer.from(formatAnchorHint(hint)) },
      ],
      sign,
    });

    if (json) io.json({ commit, signed: sign, files: [path, ANCHOR_PATH], trust: { deploy: 'none', anchor: hint } });
    else io.print(formatAnchorBlock(hint).trimEnd());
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
