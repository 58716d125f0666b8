// `windlass trust policy`: drafts the next policy version, or signs it as an admin.

import type { CloneAuthority } from '../../../app/clone/authority.ts';
import {
  loadPolicyToSign,
  type PolicySelection,
  type PolicyToSign,
  signPolicyVersion,
} from '../../../app/clone/next-policy.ts';
import { isPolicyPublished } from '../../../app/clone/proposed-policy.ts';
import { toSafeLine } from '../../../core/escape-text.ts';
import { describePolicyRule, diffPolicies } from '../../../core/trust/policy/describe-policy.ts';
import { type PolicyVersion, policyPath, readPolicy } from '../../../core/trust/policy/policy-file.ts';
import { loadPolicySigners } from '../../../core/trust/policy/policy-signers.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { type Command, type CommandContext, type Flags, textFlag } from '../../command.ts';
import { requireConfirmation } from '../../confirm.ts';
import { EXIT } from '../../exit-codes.ts';
import { formatSigner, instantFlag, openCloneService, requireBranch, requireSigner } from '../../signing.ts';
import { formatDetailRow, formatPolicyChanges, formatStatementResult } from '../../views/approval.ts';
import { DRAFT_FLAGS, draftPolicy } from './draft-policy.ts';
import { openTrustRemote, publishTrustChange, shortenBranch, trustPublishFlags } from './publish-trust.ts';

export const policy: Command = {
  path: ['trust', 'policy'],
  summary: 'draft or sign the next policy version',
  details:
    '`new` writes a draft of the next version in your clone, with the changes that --admin and --threshold ask for. `sign` signs it as an admin. With --push, it also finds a version that is only on the remote.',
  usage: 'new | sign [VERSION]',
  example: 'windlass trust policy new --admin bert=bert.pub --threshold 2',
  arity: [1, 2],
  flags: {
    ...DRAFT_FLAGS,
    yes: { type: 'boolean', short: 'y', help: 'skip the confirmation prompt' },
    tag: { type: 'boolean', help: "sign with only a tag on the policy's commit, instead of a commit and a tag" },
    sha256: {
      type: 'string',
      value: 'DIGEST',
      help: 'sign only the file whose SHA-256 starts with these 16 to 64 digits',
    },
    ...trustPublishFlags,
    expires: {
      type: 'string',
      value: 'WHEN',
      help: 'when the signature expires if the version has not taken effect; default 90d',
    },
  },
  async run(context) {
    const [action, version] = context.args;
    if (action === 'new' && version === undefined) {
      refuseFlags(context.flags, [...Object.keys(trustPublishFlags), 'sha256'], 'windlass trust policy sign');
      return draftPolicy(context);
    }
    if (action === 'sign') {
      refuseFlags(context.flags, Object.keys(DRAFT_FLAGS), 'windlass trust policy new');
      return signPolicy(context, version);
    }
    throw new UsageError('expected `windlass trust policy new` or `windlass trust policy sign [VERSION]`');
  },
};

function refuseFlags(flags: Flags, names: readonly string[], command: string): void {
  const misplaced = names.find((name) => flags[name] !== undefined);
  if (misplaced !== undefined) throw new UsageError(`--${misplaced} only applies to \`${command}\``);
}

async function signPolicy(context: CommandContext, versionArg: string | undefined): Promise<number> {
  const { io, json, flags } = context;
  if (versionArg !== undefined && !/^[1-9][0-9]{0,5}$/.test(versionArg))
    throw new UsageError(`the policy version must be a positive whole number, not ${versionArg}`);
  const sha256 = readDigestFlag(flags);
  const checkout = await openCloneService(context);
  const expiresMs = instantFlag(flags, 'expires', checkout.nowMs());
  const remote = await openTrustRemote(checkout, flags);
  const remoteRefs = await remote?.fetch();
  const toSign = await loadPolicyToSign(checkout, {
    number: versionArg === undefined ? undefined : Number(versionArg),
    sha256,
    mayRenew: flags['tag'] === true || remote !== null,
    remoteRefs,
  });
  const { service, authority, version, isCommitted, from } = toSign;
  const number = version.version;
  if (flags['tag'] === true && !isCommitted)
    throw new UsageError('--tag needs the policy file to be committed; sign without --tag');
  // A committed policy is signed with only a tag when it is pushed, so that several admins cannot conflict on the
  // branch.
  const tag = isCommitted && (flags['tag'] === true || remote !== null);
  const wantsPullRequest = flags['pr'] === true;
  const base = shortenBranch(authority.hint.ref);
  let branch: string | null = null;
  // Whether the draft is committed only for the new branch on the remote, without a change to the checked-out one.
  let commitsAside = false;
  if (wantsPullRequest && from !== undefined) {
    // An earlier run may have pushed the branch without opening its pull request.
    if (from.kind !== 'branch' || from.name === base)
      throw new UsageError(
        `version ${number} is already on the remote\n  help     sign it with --push instead of --pr`,
      );
    branch = from.name;
  } else if (wantsPullRequest && [null, authority.hint.ref].includes(authority.branch)) {
    branch = `trust/policy-${number}-${service.generateSuffix()}`;
    commitsAside = !isCommitted;
  } else if (!tag || wantsPullRequest || (await isUnpublished(toSign, remoteRefs)))
    branch = shortenBranch(requireBranch(authority, 'pass --tag'));
  await reviewPolicy(context, toSign, tag);

  const signing = commitsAside ? { ...toSign, service: await service.at(authority.commit) } : toSign;
  const { result, details: drift } = await signPolicyVersion(signing, { tag, expiresMs });
  if (!json) io.print(result.oid);
  io.log(formatStatementResult(io.stderrPainter, result).join('\n'));
  if (result.lacks !== null) {
    if (json) io.json({ ...result, published: false });
    return EXIT.refused;
  }
  const signCommand = `windlass trust policy sign ${number} --sha256 ${version.sha256.slice(0, 16)} --push`;
  const commit = tag ? (from?.commit ?? authority.commit) : result.oid;
  const published = await publishTrustChange(context, remote, {
    tags: [result.tag ?? result.twinTag ?? []].flat(),
    ...(branch === null ? {} : { branch: { name: branch, commit } }),
    ...(commitsAside && { retry: 'run the same command again' }),
    base,
    title: `Publish policy version ${number}`,
    body: `Admins sign it in any clone with:\n\n    ${signCommand}\n\nReviews do not count as signatures. Any merge method works.`,
  });
  if (commitsAside && published.fields.published) {
    // Git would refuse to pull the merged version over the untracked draft.
    await service.clone.replaceDraft(policyPath(number), null);
    io.log(formatDetailRow('branch', `${branch}; the draft has moved there from this checkout`));
  }
  if (json) io.json({ ...result, ...published.fields });
  if (result.inEffect)
    io.log(`version ${number} has all signatures; it takes effect once merged into ${authority.hint.ref}`);
  else if (drift?.reason === 'policy-unsigned')
    io.log(`version ${number} needs ${drift.missing} more of ${drift.mayStillSign.join(', ')} to sign: ${signCommand}`);
  return published.hasFailed ? EXIT.failed : EXIT.done;
}

/** Whether the version is committed in the checkout, and the remote, if it was fetched, lacks it. */
async function isUnpublished(
  { service, authority, version, from }: PolicyToSign,
  remoteRefs: PolicySelection['remoteRefs'],
): Promise<boolean> {
  if (remoteRefs === undefined || from !== undefined) return false;
  return !(await isPolicyPublished(service, remoteRefs, authority.commit, version.version));
}

function readDigestFlag(flags: Flags): string | undefined {
  const digest = textFlag(flags, 'sha256')?.replace(/^sha256:/, '');
  if (digest === undefined || /^[0-9a-f]{16,64}$/.test(digest)) return digest;
  throw new UsageError(`--sha256 takes 16 to 64 lower-case hex digits, not ${digest}`);
}

/** Shows what the version changes and asks for confirmation. */
async function reviewPolicy(
  context: CommandContext,
  { service, authority, version, from }: PolicyToSign,
  isTagOnly: boolean,
): Promise<void> {
  const { io } = context;
  const current = authority.policy;
  const number = version.version;
  // An admin may sign with a key that only the next version lists, but a current key is preferred.
  const nextSigners = await loadPolicySigners(version, new Uint8Array());
  const isListed = (await service.identifySigner(authority, true)).principal !== null;
  const signers = isListed ? authority.signers : nextSigners;
  const signer = await requireSigner(service, { signers }, { keepsConfiguredKey: true });
  const warn = (message: string): void => io.log(`${io.stderrPainter.paint('yellow', 'warning')}: ${message}`);
  const changes = diffPolicies(current.policy, version.policy);
  io.log(
    [
      `${policyPath(number)}  sha256:${version.sha256}`,
      ...(from === undefined ? [] : [formatDetailRow('from', `${from.kind} ${toSafeLine(from.name)}`)]),
      formatDetailRow('after', `version ${current.version}, sha256:${current.sha256}`),
      formatDetailRow(
        'for',
        `environment ${authority.hint.environment}, fleet ${authority.hint.fleet}, ${authority.hint.ref}`,
      ),
      formatDetailRow('signer', formatSigner(signer)),
      ...formatPolicyChanges(io.stderrPainter, changes),
      'resulting rules (the first match applies):',
      ...version.policy.rules.map((rule, index) => formatDetailRow(`rule ${index + 1}`, describePolicyRule(rule))),
    ].join('\n'),
  );
  for (const { summary, place } of readPolicy({ path: policyPath(number), bytes: version.bytes }).diagnostics)
    warn(`${place ? `${place.file}:${place.line}: ` : ''}${summary}`);
  const { fingerprint } = signer.signing;
  warnIfNotAdmin(context, authority, version, fingerprint, signer.principal);
  // The signature would count, but the new policy would then refuse to deploy the commit that carries it.
  if (!isTagOnly && isListed && fingerprint !== null && nextSigners.principals.get(fingerprint) !== signer.principal)
    warn(
      `version ${number} removes your key, so this commit will not be deployed if \`trust.deploy\` is head or all; pass --tag, or sign with a key that remains`,
    );
  await requireConfirmation(context, `Sign version ${number}?`);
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
  const problem =
    principal === null
      ? `your key is in neither version ${current.version} nor version ${next.version}`
      : `${principal} is not an admin`;
  io.log(`${io.stderrPainter.paint('yellow', 'warning')}: ${problem}; this signature will not count`);
}
