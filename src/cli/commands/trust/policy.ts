// `windlass trust policy`: drafts the next policy version, or signs it as an admin.

import type { CloneAuthority } from '../../../app/clone/authority.ts';
import { loadPolicyToSign, signPolicyVersion, writePolicyDraft } from '../../../app/clone/next-policy.ts';
import { describePolicyRule, diffPolicies, type PolicyChange } from '../../../core/trust/policy/describe-policy.ts';
import { type PolicyVersion, policyPath } from '../../../core/trust/policy/policy-file.ts';
import { loadPolicySigners } from '../../../core/trust/policy/policy-signers.ts';
import { UsageError } from '../../../core/usage-error.ts';
import type { Command, CommandContext } from '../../command.ts';
import { requireConfirmation } from '../../confirm.ts';
import { EXIT } from '../../exit-codes.ts';
import type { Painter } from '../../io.ts';
import { formatSigner, instantFlag, openCloneService, requireBranch, requireSigner } from '../../signing.ts';
import { formatDetailRow, formatStatementResult } from '../../views/approval.ts';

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
  const result = await writePolicyDraft(service, authority);
  const { path } = result;
  if (json) io.json(result);
  else io.print(path);
  io.log(
    [
      formatDetailRow('next', `edit ${path}: principals, admins, rules; leave version, previous and fleet as they are`),
      formatDetailRow(
        'then',
        `windlass trust policy sign ${result.version}, by ${authority.policy.policy.admins.threshold} of ${authority.policy.policy.admins.members.join(', ')}`,
      ),
    ].join('\n'),
  );
  return EXIT.done;
}

async function signPolicy(context: CommandContext, versionArg: string | undefined): Promise<number> {
  const { io, json, flags } = context;
  if (versionArg !== undefined && !/^[1-9][0-9]{0,5}$/.test(versionArg))
    throw new UsageError(`the policy version must be a positive whole number, not ${versionArg}`);
  const service = await openCloneService(context);
  const authority = await service.readAuthority();
  const current = authority.policy;
  const number = versionArg === undefined ? current.version + 1 : Number(versionArg);
  const { version, isCommitted } = await loadPolicyToSign(service, authority, number);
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

  const expiresMs = instantFlag(flags, 'expires', service.nowMs());
  const { result: statement, details: after } = await signPolicyVersion(service, authority, {
    version,
    isCommitted,
    tag,
    expiresMs,
  });
  if (json) io.json(statement);
  else io.print(statement.oid);
  io.log(formatStatementResult(io.stderrPainter, statement).join('\n'));
  if (statement.inEffect)
    io.log(`version ${number} has all signatures; it takes effect once merged into ${authority.hint.ref}`);
  else if (after.drift?.reason === 'policy-unsigned')
    io.log(`version ${number} needs ${after.drift.missing} more of ${after.drift.mayStillSign.join(', ')} to sign`);
  if (statement.lacks === null)
    io.log(formatDetailRow('next', tag ? `git push origin refs/tags/${statement.tag}` : 'git push'));
  return statement.lacks === null ? EXIT.done : EXIT.refused;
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

function formatChange(io: Painter, { sign: mark, text }: PolicyChange): string {
  return `  ${io.paint(mark === '+' ? 'green' : mark === '-' ? 'red' : 'yellow', mark)} ${text}`;
}
