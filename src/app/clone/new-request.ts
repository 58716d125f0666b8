// Drafts a new request, checks it against the policy, and commits it with a signature.

import { formatInstant, getRequestOperation } from '../../core/spec/kinds/request.ts';
import { stringifyDocument } from '../../core/spec/yaml.ts';
import { type AuthorisationCode, getTrustHelp } from '../../core/trust/authorisation-codes.ts';
import { getMinDelayMs } from '../../core/trust/policy/policy-rule.ts';
import { parseRequestPath, type RequestFile, readRequest, requestPath } from '../../core/trust/request/request-file.ts';
import { findRequestRules, type RequestRules } from '../../core/trust/request/request-rules.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { CloneAuthority } from './authority.ts';
import type { CloneService, Signer } from './clone-service.ts';
import type { SignedStatement } from './sign-request.ts';

const DEFAULT_LIFETIME_MS = 7 * 24 * 3_600_000;

export interface RequestOptions {
  readonly id: string | undefined;
  readonly notBefore: number | undefined;
  readonly expiresMs: number | undefined;
}

export interface RequestDraft {
  readonly file: RequestFile;
  readonly bytes: Uint8Array;
  readonly rules: RequestRules;
}

export async function buildRequestFile(
  service: CloneService,
  authority: CloneAuthority,
  document: Readonly<Record<string, unknown>>,
  options: RequestOptions,
): Promise<RequestDraft> {
  const { notBefore, expiresMs: explicitExpiryMs } = options;
  const nowMs = service.nowMs();
  const id = options.id ?? generateRequestId(service, document, nowMs);
  const path = requestPath(id);
  if (parseRequestPath(path) === null)
    throw new UsageError(`--id ${id} is not a valid ID: use at most 63 lower-case letters, digits, - and _`);
  const serialize = (expiresMs: number) => {
    const bytes = Buffer.from(
      stringifyDocument({
        ...document,
        ...(notBefore === undefined ? {} : { notBefore: formatInstant(notBefore) }),
        expires: formatInstant(expiresMs),
      }),
    );
    const { file, diagnostics } = readRequest(path, bytes);
    if (file === null) throw Object.assign(new Error('the request is not valid'), { diagnostics });
    return { file, bytes, rules: findRequestRules(file.request, authority.policy, authority.anchor.maxLifetimeMs) };
  };
  let draft = serialize(explicitExpiryMs ?? nowMs + DEFAULT_LIFETIME_MS);
  // The default expiry is shortened to fit the policy. An explicit --expires is never changed.
  if (
    explicitExpiryMs === undefined &&
    draft.rules.maxLifetimeMs < DEFAULT_LIFETIME_MS &&
    draft.rules.maxLifetimeMs >= 1000
  )
    draft = serialize(nowMs + Math.floor(draft.rules.maxLifetimeMs / 1000) * 1000);
  const exists =
    (await service.clone.file(authority.commit, path)) !== null ||
    (await service.clone.readWorktreeFile(path)) !== null;
  if (exists)
    throw new UsageError(`${path} already exists, and requests cannot be changed\n  help     choose another --id`);
  // Signatures identify a request by its content, so of two identical files (created in the same second) neither runs.
  const duplicate = (await service.clone.files(authority.commit, 'requests')).find(
    (file) => parseRequestPath(file.path) !== null && Buffer.compare(file.bytes, draft.bytes) === 0,
  );
  if (duplicate !== undefined)
    throw new UsageError(
      `${duplicate.path} has identical content, and neither of two identical requests would run\n  help     see windlass requests ${parseRequestPath(duplicate.path)}; to create a second request, change --reason`,
    );
  return draft;
}

function generateRequestId(service: CloneService, document: Readonly<Record<string, unknown>>, nowMs: number): string {
  const stack = typeof document['stack'] === 'string' ? document['stack'] : 'group';
  const kind = String(document['kind']).toLowerCase();
  const suffix = `${new Date(nowMs).toISOString().slice(0, 10).replaceAll('-', '')}-${service.generateSuffix()}`;
  return `${kind}-${stack
    .toLowerCase()
    .replace(/[^a-z0-9_-]/g, '-')
    .slice(0, 62 - kind.length - suffix.length - 1)}-${suffix}`;
}

/** Why a request could never run. The fields are printed by `-o json`. */
export interface RequestRefusal {
  readonly reason: string;
  readonly detail: string;
  readonly help: string;
}

/**
 * Refuses a signing key that is not in the policy. Some keys cannot be identified until git signs with them, and those
 * are not refused.
 */
export const findKeyRefusal = ({ signing, principal }: Signer): RequestRefusal | null =>
  signing.fingerprint === null || principal !== null
    ? null
    : {
        reason: 'unknown-key',
        detail: `your key ${signing.fingerprint} is not in the policy`,
        help: getTrustHelp('unknown-key'),
      };

/** Finds what the policy has against this requester, or against the request's lifetime. */
export function findRuleRefusal(rules: RequestRules, { principal }: Signer, lifetimeMs: number): RequestRefusal | null {
  const refuse = (reason: AuthorisationCode, detail: string) => ({ reason, detail, help: getTrustHelp(reason) });
  if (rules.unmatchedStacks.length > 0) return refuse('rule-absent', rules.unmatchedStacks.join(', '));
  if (lifetimeMs > rules.maxLifetimeMs)
    return refuse('lifetime-too-long', `at most ${rules.maxLifetimeMs / 3_600_000} h`);
  if (principal !== null && !rules.requesters.includes(principal))
    return refuse('requester-not-allowed', `${principal} is not a requester under this rule`);
  for (const { index, rule } of rules.matching) {
    if (getMinDelayMs(rule) >= lifetimeMs)
      return {
        reason: 'lifetime-too-short',
        detail: `rule ${index + 1} waits ${rule.minDelay} after the last approval, but this request expires before then`,
        help: 'Pass a later --expires.',
      };
    const others = (rule.approvers ?? []).filter((name) => rule.requesterMayApprove === true || name !== principal);
    if (principal !== null && others.length < (rule.threshold ?? 0))
      return {
        reason: 'too-few-approvers',
        detail: `rule ${index + 1} requires more approvals than the other approvers can give`,
        help: 'Another requester must make this request.',
      };
  }
  return null;
}

/** Whether the principal's own approval meets every rule. */
export const canApproveAlone = ({ matching }: RequestRules, principal: string | null): boolean =>
  principal !== null &&
  matching.every(
    ({ rule }) => rule.threshold === 1 && rule.requesterMayApprove === true && rule.approvers?.includes(principal),
  );

export interface SignedRequest extends SignedStatement {
  /** A `CloneService` whose HEAD is the request's commit. */
  readonly service: CloneService;
}

/** Signs and commits the request: on the HEAD of `base` if `branch` is null, and otherwise on that new branch. */
export async function commitRequest(
  base: CloneService,
  authority: CloneAuthority,
  { file, bytes }: RequestDraft,
  branch: string | null,
): Promise<SignedRequest> {
  const twinTag = base.generateTagName('request', file.id);
  const { request } = file;
  const path = requestPath(file.id);
  const stacks = 'stack' in request ? request.stack : request.stacks.join(', ');
  const { oid } = await base.signStatement(authority, {
    type: 'request',
    subject: file.sha256,
    policy: authority.policy.sha256,
    expiresMs: file.expiresMs,
    title: `Request ${getRequestOperation(request)} of ${stacks}`.slice(0, 200),
    body: `Reason: ${request.reason}`,
    twinTag,
    files: [{ path, bytes }],
    ...(branch === null ? {} : { branch }),
  });
  const service = await base.at(oid, [authority.commit]);
  const evaluation = await service.evaluate(authority, file.id);
  if (evaluation === null) throw new Error(`${path} is not in ${oid}`);
  const verified = await service.verifyRequestStatement(authority, 'request', oid, evaluation);
  return { service, statement: { ...verified, tag: null, twinTag }, evaluation };
}
