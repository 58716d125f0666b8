// `windlass trust policy`: drafts the next policy version, or signs it as an admin.

import type { CloneAuthority } from '../../../app/clone/authority.ts';
import type { CloneService } from '../../../app/clone/clone-service.ts';
import { describePolicyRule, diffPolicies, type PolicyChange } from '../../../core/trust/policy/describe-policy.ts';
import { draftNextPolicy } from '../../../core/trust/policy/next-policy.ts';
import { type PolicyVersion, policyPath, readPolicy } from '../../../core/trust/policy/policy-file.ts';
import { loadPolicySigners } from '../../../core/trust/policy/policy-signers.ts';
import { type Command, type CommandContext, UsageError } from '../../command.ts';
import { requireConfirmation } from '../../confirm.ts';
import { EXIT } from '../../exit-codes.ts';
import type { Painter } from '../../io.ts';
import { formatSigner, instantFlag, openCloneService, requireBranch, requireSigner } from '../../signing.ts';
import { formatDetailRow, formatStatementResult } from '../../views/approval.ts';

const DEFAULT_LIFETIME_MS = 90 * 24 * 3_600_000;

export const policy: Command = {
  path: ['trust', 'policy'],
  summary: 'draft or sign the next policy version',
  details: '`new` writes a draft of the next version in your clone. `sign` signs it as an admin.',
  usage: 'new | sign [VERSION]',
  example: 'windlass trust policy sign 2',
  arity: [1, 2],
  flags: {
    yes: { type: 'boolean', short: 'y', help: 'skip the confirmation prompt' },
    tag: { type: 'boolean', help: "sign with a tag on the policy's commit; use it when a merge dropped the signature" },
    expires: {
      type: 'string',
      value: 'WHEN',
      help: 'when the signature expires if the version has not taken effect; default 90d',
    },
  },
  async run(context) {
    const [action, version] = context.args;
    if (action === 'new' && version === undefined) return draftPolicy(context);
    if (action === 'sign') return signPolicy(context, version);
    throw new UsageError('expected `windlass trust policy new` or `windlass trust policy sign [VERSION]`');
  },
};

async function draftPolicy(context: CommandContext): Promise<number> {
  const { io, json } = context;
  const service = await openCloneService(context);
  const authority = await service.readAuthority();
  const newest = await findNewestVersion(authority);
  if (newest.version > authority.policy.version)
    throw new UsageError(
      `version ${newest.version} already exists and is not in effect yet\n  help     edit ${policyPath(newest.version)} if nobody has signed it, then: windlass trust policy sign ${newest.version}`,
    );
  const path = policyPath(newest.version + 1);
  const text = draftNextPolicy(newest);
  await service.clone.write(path, Buffer.from(text));
  if (json) io.json({ path, version: newest.version + 1, previous: newest.sha256 });
  else io.print(path);
  io.log(
    [
      formatDetailRow('next', `edit ${path}: principals, admins, rules; leave version, previous and fleet as they are`),
      formatDetailRow(
        'then',
        `windlass trust policy sign ${newest.version + 1}, by ${authority.policy.policy.admins.threshold} of ${authority.policy.policy.admins.members.join(', ')}`,
      ),
    ].join('\n'),
  );
  return EXIT.done;
}

async function findNewestVersion({ policyFiles, policy: effective }: CloneAuthority): Promise<PolicyVersion> {
  const versions = policyFiles.flatMap((file) => readPolicy(file).version ?? []);
  return versions.reduce((a, b) => (b.version > a.version ? b : a), effective);
}

interface PolicyToSign {
  readonly version: PolicyVersion;
  readonly isCommitted: boolean;
}

async function signPolicy(context: CommandContext, versionArg: string | undefined): Promise<number> {
  const { io, json, flags } = context;
  if (versionArg !== undefined && !/^[1-9][0-9]{0,5}$/.test(versionArg))
    throw new UsageError(`the policy version must be a positive whole number, not ${versionArg}`);
  const service = await openCloneService(context);
  const authority = await service.readAuthority();
  const current = authority.policy;
  const number = versionArg === undefined ? current.version + 1 : Number(versionArg);
  if (number <= current.version)
    throw new UsageError(
      `version ${number} ${number === 1 ? 'needs no signatures: the anchor pins it' : 'is already in effect'}`,
    );
  if (number > current.version + 1)
    throw new UsageError(`sign version ${current.version + 1} first: version ${current.version} is in effect`);
  const { version, isCommitted } = await findVersion(service, authority, number);
  if (version.policy.previous !== current.sha256)
    throw new UsageError(
      `${policyPath(number)} does not follow version ${current.version}\n  help     previous must be ${current.sha256}`,
    );
  if (version.policy.fleet !== authority.hint.fleet)
    throw new UsageError(
      `${policyPath(number)} belongs to another fleet\n  help     fleet must be ${authority.hint.fleet}`,
    );
  const tag = flags['tag'] === true;
  if (tag && !isCommitted) throw new UsageError('--tag needs the policy file to be committed; sign without --tag');
  if (!tag) requireBranch(authority, 'pass --tag');
  const signer = await requireSigner(service, authority);

  const changes = diffPolicies(current.policy, version.policy);
  io.log(
    [
      `${policyPath(number)}  sha256:${version.sha256}`,
      formatDetailRow('after', `version ${current.version}, sha256:${current.sha256}`),
      formatDetailRow(
        'for',
        `environment ${authority.hint.environment}, fleet ${authority.hint.fleet}, ${authority.hint.ref}`,
      ),
      formatDetailRow('signer', formatSigner(signer)),
      'what it changes:',
      ...(changes.length === 0
        ? ['  no functional changes']
        : changes.map((change) => formatChange(io.stderrPainter, change))),
      'resulting rules (the first match applies):',
      ...version.policy.rules.map((rule, index) => formatDetailRow(`rule ${index + 1}`, describePolicyRule(rule))),
    ].join('\n'),
  );
  warnIfNotAdmin(context, authority, version, signer.signing.fingerprint, signer.principal);
  const { fingerprint } = signer.signing;
  if (!tag && signer.principal !== null && fingerprint !== null) {
    const { principals } = await loadPolicySigners(version, new Uint8Array());
    // The statement would count, but the new policy would then refuse to deploy the commit that carries it.
    if (principals.get(fingerprint) !== signer.principal)
      io.log(
        `${io.stderrPainter.paint('yellow', 'warning')}: version ${number} removes your key, so this commit will not be deployed if \`trust.deploy\` is head or all; pass --tag, or sign with a key that remains`,
      );
  }
  await requireConfirmation(context, `Sign version ${number}?`);

  const nowMs = service.nowMs();
  const name = `windlass/policy/${number}/${(await import('../../../app/clone/clone-service.ts')).CloneService.generateSuffix()}`;
  const policyCommit = tag
    ? ((await service.clone.listFileCommits(policyPath(number)))[0] ?? authority.commit)
    : authority.commit;
  const { oid } = await service.signStatement(authority, {
    type: 'policy',
    subject: version.sha256,
    policy: current.sha256,
    expiresMs: instantFlag(flags, 'expires', nowMs) ?? nowMs + DEFAULT_LIFETIME_MS,
    title: `Sign policy version ${number}`,
    ...(isCommitted ? {} : { files: [{ path: policyPath(number), bytes: version.bytes }] }),
    ...(tag ? { tag: { name, commit: policyCommit } } : {}),
  });

  const after = await service.readAuthority();
  const isInEffect = after.policy.sha256 === version.sha256;
  const statement = await verifySignature(service, authority, version, oid, tag ? name : null);
  if (json)
    io.json({
      version: number,
      sha256: version.sha256,
      ...statement,
      inEffect: isInEffect,
      missing: isInEffect ? 0 : (after.drift?.missing ?? 0),
      mayStillSign: isInEffect ? [] : (after.drift?.mayStillSign ?? []),
    });
  else io.print(oid);
  io.log(formatStatementResult(io.stderrPainter, statement).join('\n'));
  if (isInEffect)
    io.log(`version ${number} has all signatures; it takes effect once merged into ${authority.hint.ref}`);
  else if (after.drift?.reason === 'policy-unsigned')
    io.log(`version ${number} needs ${after.drift.missing} more of ${after.drift.mayStillSign.join(', ')} to sign`);
  if (statement.lacks === null) io.log(formatDetailRow('next', tag ? `git push origin refs/tags/${name}` : 'git push'));
  return statement.lacks === null ? EXIT.done : EXIT.refused;
}

/** Reads the policy version from HEAD, or else from the work tree. A draft is committed with the signature. */
async function findVersion(service: CloneService, authority: CloneAuthority, number: number): Promise<PolicyToSign> {
  const path = policyPath(number);
  const committed = authority.policyFiles.find((file) => file.path === path);
  const drafted = await service.clone.readWorktreeFile(path);
  if (committed === undefined && drafted === null)
    throw new UsageError(
      `nothing to sign: version ${number - 1} is in effect and ${path} does not exist\n  help     windlass trust policy new`,
    );
  if (committed !== undefined && (drafted === null || Buffer.compare(committed.bytes, drafted) !== 0))
    throw new UsageError(
      `${path} has uncommitted changes, and only the committed version can be signed\n  help     git restore ${path}; or, if nobody has signed it yet, git commit ${path}`,
    );
  const { version, diagnostics } = readPolicy({ path, bytes: committed?.bytes ?? drafted ?? new Uint8Array() });
  if (version === null) throw Object.assign(new Error('the policy is not valid'), { diagnostics });
  return { version, isCommitted: committed !== undefined };
}

function warnIfNotAdmin(
  { io }: CommandContext,
  { policy: current }: CloneAuthority,
  next: PolicyVersion,
  fingerprint: string | null,
  principal: string | null,
): void {
  if (fingerprint === null) return;
  const adminLists = [current, next].map((version) => version.policy.admins.members);
  if (principal !== null && adminLists.some((members) => members.includes(principal))) return;
  // A new admin signs with a key that only the new version lists.
  if (principal === null && next.policy.admins.members.length > 0) {
    io.log(
      `${io.stderrPainter.paint('yellow', 'warning')}: your key is not in version ${current.version}; the signature counts only if version ${next.version} adds you as an admin`,
    );
    return;
  }
  io.log(`${io.stderrPainter.paint('yellow', 'warning')}: ${principal} is not an admin; this signature will not count`);
}

async function verifySignature(
  service: CloneService,
  authority: CloneAuthority,
  next: PolicyVersion,
  oid: string,
  tag: string | null,
) {
  const statement = await service.verifyPolicySignature(authority, next, oid);
  return { ...statement, tag };
}

function formatChange(io: Painter, { sign: mark, text }: PolicyChange): string {
  return `  ${io.paint(mark === '+' ? 'green' : mark === '-' ? 'red' : 'yellow', mark)} ${text}`;
}
