// Lists the authorisation codes for requests, policies and statements, each with its scope and help text.
import { type ReasonCode, SIGNATURE_REASONS } from './signature/signature-reasons.ts';

/**
 * `state` codes describe a request's progress. The others explain a refused `request`, an ignored `statement` or a
 * `policy` version that is not in effect. Signature codes are in `SIGNATURE_REASONS`.
 */
export type AuthorisationScope = 'state' | 'request' | 'statement' | 'policy';

interface CodeDefinition {
  readonly scope: AuthorisationScope;
  readonly help: string;
}

const state = (help: string) => ({ scope: 'state', help }) as const;
const request = (help: string) => ({ scope: 'request', help }) as const;
const statement = (help: string) => ({ scope: 'statement', help }) as const;
const policy = (help: string) => ({ scope: 'policy', help }) as const;

export const AUTHORISATION_CODES = {
  // The progress of a request.
  authorised: state('The request meets the policy and is ready to run.'),
  'approvals-missing': state('The request needs more approvals; the listed approvers can run `windlass approve ID`.'),
  'delay-running': state(
    "The request is waiting for the rule's `minDelay`, which started at the last required approval.",
  ),
  'dated-ahead': state(
    "A signer's clock was ahead of the controller's; the request runs once the signature date is reached.",
  ),
  'not-before': state('The request is waiting for its `notBefore` time.'),
  'rejected-by-approver': state('An approver rejected the request; resolve the objection and create a new request.'),
  'withdrawn-by-requester': state('The requester withdrew the request.'),
  'left-the-branch': state(
    'The request file was removed from the branch, which cancels it; if the file returns, its old signatures do not count.',
  ),
  'outcome-unknown': state(
    'No controller has used this state directory, so it does not record whether the request ran; run `windlass requests ID` on the controller.',
  ),
  'request-overtaken': state(
    'A later request changed the same data while this one waited, so it will not run; check that data, and create a new request if you still need one.',
  ),
  'target-holds-data': state(
    'The target was not deployed when the request was made, and now holds data that its signers did not know of; create a new request to replace that data, or choose another target.',
  ),
  'request-expired': state('The request expired; create a new request.'),

  // Why a request is refused.
  'policy-absent': request('No policy is in effect, so nothing is authorised; see `windlass trust status`.'),
  'fleet-mismatch': request(
    'The policy in effect and the trust anchor name different fleets; see `windlass trust status`.',
  ),
  'clock-unusable': request("The current time is not a valid date; correct the controller's clock."),
  'request-path': request(
    'Name the request file requests/ID.yaml, using only lower-case letters, digits, - and _ in the ID.',
  ),
  'request-not-regular': request('A request must be a regular file, not a symlink, directory or submodule.'),
  'request-too-large': request('A request file must not exceed 1 MiB.'),
  'request-invalid': request('The request file is invalid; fix the reported errors and sign it again.'),
  'tip-not-from-genesis': request(
    'The genesis commit of the trust anchor is not in the history of the branch. Check that `sources` names the right repository. If a squash or rebase replaced that commit, set `trust.anchor.genesis` in windlass.yaml to the output of `git log -1 --diff-filter=A --format=%H -- trust/policy/v0001.yaml` on the deployed branch, and restart the controller.',
  ),
  'history-rewritten': request(
    'The branch tip does not descend from the last accepted commit; check who rewrote the branch, then run `windlass trust accept TIP`.',
  ),
  'request-claimed': request('This request ID was already used; each ID runs at most once.'),
  'request-replayed': request(
    'An identical request was already claimed under another ID, and the same content runs at most once. Check its outcome, and create a new request only to repeat the operation.',
  ),
  'request-copied': request(
    'Another request file has identical content, and signatures cover content, not file names. Remove the later copies from the branch; until then none of them runs. Removing the original cancels them all.',
  ),
  'request-cancelled': request(
    'The request file was removed or renamed after it was signed, which cancelled it. Create a new request, or pull the branch and sign again: first `windlass request sign ID`, then `windlass approve ID`.',
  ),
  'request-unsigned': request(
    'The current content of the file has no valid requester signature. Run `git fetch --tags` in case one exists. An ordinary signed commit does not count: the requester must run `windlass request sign ID --tag --push`, or sign with git alone as docs/guides/sign-with-plain-git.md shows.',
  ),
  'request-altered': request(
    'The request was changed after it was signed, and the new content has no valid requester signature. Review the change (`git log --all -p -- requests/ID.yaml`) and restore the exact file to make the signatures valid again. If the change is intended, the requester must run `windlass request sign ID --tag`.',
  ),
  'nonce-replayed': request('The request statement uses a nonce that was already consumed; sign the request again.'),
  'request-predates-ledger': request(
    "The request was signed before this controller's ledger was created, so it may already have run. Check whether it did. Only if it never ran, the requester and approvers should sign it again on top of the newest commit of the branch.",
  ),
  'rule-absent': request(
    'No policy rule allows this operation on this stack; add one with `windlass trust policy new`.',
  ),
  'rule-empty': request(
    'The matching policy rule has no requesters or no approvers; fix it with `windlass trust policy new`.',
  ),
  'requester-not-allowed': request('The policy does not allow the signer to request this operation on this stack.'),
  'lifetime-too-long': request(
    'The request is valid for longer than the rule or the trust anchor allows; set an earlier `expires`.',
  ),
  'too-many-statements': request(
    'Too many commits and tags refer to this request to rule out a rejection; create a new request with a different ID.',
  ),
  'authority-error': request(
    'The request is refused because of an internal evaluation error; please report this as a bug.',
  ),

  // Why a policy version has no effect.
  'policy-file-absent': policy(
    'trust/policy/v0001.yaml is missing; commit the file that `windlass trust init` created.',
  ),
  'policy-not-anchored': policy(
    'Policy version 1 does not match the SHA-256 in the trust anchor; restore the original file.',
  ),
  'policy-invalid': policy('The policy file is invalid; fix the reported errors before it is signed.'),
  'policy-other-fleet': policy('The policy and the trust anchor name different fleets.'),
  'policy-number': policy('The `version` field does not match the number in the file name.'),
  'policy-back-hash': policy('The `previous` field does not match the SHA-256 of the previous policy version.'),
  'policy-gap': policy('An earlier policy version is missing; version numbers must be consecutive.'),
  'policy-altered': policy(
    'The policy version in effect was modified in git; restore the file and put changes in a new version.',
  ),
  'policy-rolled-back': policy('The policy version in effect was removed from git; restore the file.'),
  'policy-unsigned': policy(
    'This policy version needs more admin signatures; the listed admins can run `windlass trust policy sign --push`. If they have signed, their tags are missing: push them, or run `git fetch --tags` in a clone.',
  ),
  'policy-missing': policy(
    'A policy version that enough admins signed is missing or modified, and this controller has no stored policy, so none is in effect. Restore the exact file or merge it (`git log --all -- trust/policy/` shows who changed it). To return to older rules, sign a new version that follows it.',
  ),
  'policy-signatures-expired': policy(
    'The signatures of this policy version have expired, and this controller has no stored policy. It does not fall back to the previous version, which may have been superseded; sign this version again: `windlass trust policy sign VERSION --push`.',
  ),
  'policy-below-minimum': policy(
    'The newest policy version with enough signatures is older than `trust.minPolicyVersion`, so none is in effect. Push the missing tags below refs/tags/windlass/policy/ from a clone that has them, or sign again: `windlass trust policy sign VERSION --push`.',
  ),
  'policy-memory-damaged': policy('The stored copy of the policy in effect is corrupt; restore the state directory.'),
  'policy-error': policy(
    'The policy version is ignored because of an internal evaluation error; please report this as a bug.',
  ),

  // Why a statement does not count.
  'message-form': statement(
    "A statement's message must be UTF-8 without control characters and end with one line break.",
  ),
  'trailers-not-last': statement(
    'The Windlass trailers must all be in the last paragraph of the message, below a title.',
  ),
  'trailer-missing': statement(
    'A Windlass trailer is missing; create statements with `windlass request`, `approve` or `reject`.',
  ),
  'trailer-duplicated': statement('A Windlass trailer appears twice, which makes its value ambiguous.'),
  'trailer-unknown': statement(
    'The statement has an unknown Windlass trailer; only the eight defined trailers are allowed.',
  ),
  'trailer-malformed': statement('A Windlass trailer is malformed.'),
  'signer-unnamed': statement('The signing key does not belong to any principal of the policy in effect.'),
  'judged-elsewhere': statement('The signature was verified against a policy that is not in effect; verify it again.'),
  'judged-stale': statement('The verification result is out of date; verify the signature again.'),
  'nobody-asks': statement(
    'No signed request statement was found for this file. The requester must sign and push one (`windlass request sign ID --tag`); then run `git fetch --tags`. The approval then counts, unless it predates the request by more than the allowed clock skew.',
  ),
  'other-fleet': statement('The statement was signed for a different fleet.'),
  'other-ref': statement('The statement was signed for a different ref.'),
  'other-environment': statement('The statement was signed for a different environment.'),
  'other-policy': statement(
    'The statement refers to a policy version that is not in effect; sign again under the current policy.',
  ),
  'predates-ledger': statement(
    "The statement was signed before this controller's ledger was created and may already have been used; sign a new one on top of the newest commit of the branch.",
  ),
  'predates-removal': statement(
    'The request file was removed after the statement was signed; sign a new one on top of the commit that brought the file back.',
  ),
  'statement-expired': statement('The statement has expired; sign a new one.'),
  'statement-lifetime': statement(
    'The statement is valid for longer than the rule or the trust anchor allows; sign one that expires earlier.',
  ),
  'not-seen': statement(
    'The ledger has no first-seen time for the statement, so its delay and lifetime cannot be checked.',
  ),
  'seen-in-future': statement(
    "The statement's first-seen time is in the future; check whether the controller's clock was set back.",
  ),
  'seen-too-late': statement('The controller first saw the statement after it or the request had expired.'),
  'dated-after-seen': statement(
    "The statement was dated in the future when the controller first saw it; check the signer's clock.",
  ),
  'dated-before-request': statement(
    'The approval predates the request by more than the allowed clock skew; approve again.',
  ),
  'nonce-spent': statement("An earlier request already consumed this statement's nonce; sign a new statement."),
  'nonce-duplicated': statement('An earlier statement uses the same nonce; sign a new statement.'),
  'statement-repeated': statement('The same signed statement exists under another commit ID and counts only once.'),
  'same-person': statement(
    'The same principal signed earlier, and each principal counts once. This statement is used only if the earlier one is ignored, for example by a controller with a newer ledger.',
  ),
  'not-an-approver': statement('The signer is not an approver in the matching rule.'),
  'not-the-requester': statement('The signer is not the requester; a different request statement is used.'),
  'requester-may-not-approve': statement('The signer is a requester, and the rule does not allow self-approval.'),
  'approval-withdrawn': statement('The signer withdrew this approval.'),
  'nothing-to-withdraw': statement('The signer has no request or approval to withdraw.'),
  'not-about-requests': statement('The statement signs a policy version, not a request.'),
} as const satisfies Record<string, CodeDefinition>;

export type AuthorisationCode = keyof typeof AUTHORISATION_CODES;

type Scoped<S extends AuthorisationScope> = {
  [K in AuthorisationCode]: (typeof AUTHORISATION_CODES)[K]['scope'] extends S ? K : never;
}[AuthorisationCode];

export type RequestStateCode = Scoped<'state'>;
export type RequestRefusalCode = Scoped<'request'>;
export type StatementRefusalCode = Scoped<'statement'>;
export type PolicyRefusalCode = Scoped<'policy'>;

/** Explains why a statement is ignored: either its content or its signature is invalid. */
export type IgnoredCode = StatementRefusalCode | Exclude<ReasonCode, 'ok'>;

/** Returns the help text of an authorisation or signature code. */
export const getTrustHelp = (code: AuthorisationCode | ReasonCode): string =>
  Object.hasOwn(AUTHORISATION_CODES, code)
    ? AUTHORISATION_CODES[code as AuthorisationCode].help
    : SIGNATURE_REASONS[code as ReasonCode].help;

/**
 * Like `getTrustHelp`, with the request's ID filled into the quoted commands so that they can be pasted.
 * `formatSigning` replaces the commands that sign in the checkout.
 */
export function getRequestHelp(
  code: AuthorisationCode | ReasonCode,
  id: string,
  formatSigning?: (action: 'approve' | 'request sign') => string,
): string {
  const help = getTrustHelp(code);
  // The ID comes from a file name, which must not be able to add anything to a command.
  if (!/^[a-z0-9][a-z0-9_-]*$/.test(id)) return help;
  return help.replace(/`[^`]*`/g, (command) => {
    const action = (['approve', 'request sign'] as const).find((name) => command.includes(` ${name} ID`));
    return action && formatSigning ? `\`${formatSigning(action)}\`` : command.replace(/\bID\b/g, id);
  });
}
