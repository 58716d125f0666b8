// Signs an approval, rejection, withdrawal or renewal of a committed request.

import { formatInstant } from '../../core/spec/kinds/request.ts';
import { hashFileBytes } from '../../core/trust/policy/policy-file.ts';
import type { RequestEvaluation } from '../../core/trust/request/request-evaluation.ts';
import { requestPath } from '../../core/trust/request/request-file.ts';
import type { RequestRules } from '../../core/trust/request/request-rules.ts';
import type { Detailed } from '../call.ts';
import type { CloneAuthority } from './authority.ts';
import type { CloneRequestEvaluation, CloneService, StatementResult } from './clone-service.ts';
import type { EarlierSignature } from './earlier-signature.ts';

export type RequestAction = 'approve' | 'reject' | 'withdraw' | 'request';

const DAY_MS = 24 * 3_600_000;

export const formatTitle = (action: RequestAction, id: string): string =>
  action === 'request' ? `Ask again for ${id}` : `${action[0]?.toUpperCase()}${action.slice(1)} ${id}`;

/**
 * Returns the request's expiry, capped by the rule's maximum lifetime. For an expired request it returns one day from
 * now, so that the request can still be rejected.
 */
function chooseExpiry(expires: string, nowMs: number, maxLifetimeMs: number): number {
  const requestExpiryMs = Date.parse(expires);
  const latestMs = nowMs + Math.floor(maxLifetimeMs / 1000) * 1000;
  return requestExpiryMs > nowMs ? Math.min(requestExpiryMs, latestMs) : nowMs + DAY_MS;
}

/** Finds the commit that introduced HEAD's version of the request file. */
async function findRequestCommit(service: CloneService, id: string, subject: string): Promise<string> {
  const { commit } = await service.requireHead();
  const [lastChange] = await service.clone.listFileCommits(requestPath(id));
  if (lastChange === undefined) return commit;
  const file = await service.clone.file(lastChange, requestPath(id));
  return file !== null && hashFileBytes(file.bytes) === subject ? lastChange : commit;
}

export interface SignRequestInput {
  readonly action: RequestAction;
  readonly id: string;
  /** The SHA-256 of the request file that the signer reviewed. */
  readonly subject: string;
  readonly request: NonNullable<RequestEvaluation['request']>;
  readonly rules: RequestRules;
  readonly asTag: boolean;
  readonly reason: string | undefined;
  /** By default, the signature expires with the request. */
  readonly expiresMs: number | undefined;
  /** The signer's earlier tag, which is used instead of signing again. */
  readonly earlier?: EarlierSignature | null;
}

export interface SignRequestResult
  extends Omit<StatementResult, 'tag'>,
    Pick<RequestEvaluation, 'state' | 'missing' | 'mayStillSign'> {
  readonly id: string;
  readonly sha256: string;
  readonly commit?: string;
  readonly tag?: string;
  /** The tags to push. */
  readonly tags: readonly string[];
  readonly expires: string;
  readonly counts: boolean;
}

export interface SignedStatement {
  readonly statement: StatementResult;
  /** The request's state with the new signature. */
  readonly evaluation: CloneRequestEvaluation;
}

export async function signCommittedRequest(
  service: CloneService,
  authority: CloneAuthority,
  input: SignRequestInput,
): Promise<Detailed<SignRequestResult, SignedStatement>> {
  const { action, id, subject, request, rules, reason, earlier } = input;
  const expiresMs =
    earlier?.expiresMs ?? input.expiresMs ?? chooseExpiry(request.expires, service.nowMs(), rules.maxLifetimeMs);
  const name = earlier?.tag ?? service.generateTagName(action, id);
  const asTag = input.asTag || Boolean(earlier);
  const { oid } =
    earlier ??
    (await service.signStatement(authority, {
      type: action,
      subject,
      policy: authority.policy.sha256,
      expiresMs,
      title: formatTitle(action, id),
      ...(reason === undefined ? {} : { body: `Reason: ${reason}` }),
      ...(asTag ? { tag: { name, commit: await findRequestCommit(service, id, subject) } } : { twinTag: name }),
    }));
  const after = await service.evaluate(authority, id);
  if (after === null) throw new Error(`${requestPath(id)} is not in HEAD`);
  const statement = {
    ...(await service.verifyRequestStatement(authority, action, oid, after)),
    ...(asTag ? { tag: name } : { tag: null, twinTag: name }),
  };

  return {
    result: {
      id,
      sha256: subject,
      ...(asTag ? { tag: name } : { commit: oid }),
      tags: [name],
      oid,
      principal: statement.principal,
      expires: formatInstant(expiresMs),
      counts: statement.lacks === null,
      lacks: statement.lacks,
      state: after.state,
      missing: after.missing,
      mayStillSign: after.mayStillSign,
    },
    details: { statement, evaluation: after },
  };
}
