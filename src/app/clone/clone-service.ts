// Signs statements in the user's clone with their git signing key, and evaluates them as a controller would. A
// statement is a signed commit or tag that makes, approves, rejects or withdraws a request, or that signs a policy
// version.
import { randomBytes } from 'node:crypto';
import { Fault } from '../../core/fault.ts';
import { ANCHOR_PATH } from '../../core/trust/anchor-hint.ts';
import { type AuthorisationCode, getTrustHelp } from '../../core/trust/authorisation-codes.ts';
import type { PolicyVersion } from '../../core/trust/policy/policy-file.ts';
import { loadPolicySigners } from '../../core/trust/policy/policy-signers.ts';
import type { RequestEvaluation } from '../../core/trust/request/request-evaluation.ts';
import { findRequestRules } from '../../core/trust/request/request-rules.ts';
import type { ReasonCode } from '../../core/trust/signature/signature-reasons.ts';
import {
  formatStatement,
  type StatementClaims,
  type StatementType,
  verifyStatement,
} from '../../core/trust/statement.ts';
import type { Clone, CloneFile, SigningConfig } from '../../ports/clone.ts';
import { type CloneAuthority, readTrustAtCommit } from './authority.ts';
import { type DeclaredVolumes, readDeclaredVolumes } from './declared-volumes.ts';
import { type CloneRequestEvaluation, evaluateInClone } from './evaluate-in-clone.ts';
import { listTrustChanges, type TrustChanges } from './trust-changes.ts';

export type { Clone, CloneFile, SigningConfig } from '../../ports/clone.ts';
export type { CloneRemote, PushInput } from '../../ports/clone-remote.ts';
export type { CloneRequestEvaluation } from './evaluate-in-clone.ts';

const NONCE_BYTES = 16;

export interface Signer {
  readonly signing: SigningConfig;
  /** The key's owner in the current policy. Null if the key is not listed or cannot be identified before signing. */
  readonly principal: string | null;
}

/** The result of verifying a newly signed statement. Its fields are printed by `-o json`. */
export interface StatementResult {
  /** The object ID of the commit or tag. */
  readonly oid: string;
  readonly tag: string | null;
  /** The tag that repeats the statement of a signed commit, so that it survives a squash or rebase. */
  readonly twinTag?: string;
  readonly principal: string | null;
  /** The reason why the statement does not count, or null if it counts. */
  readonly lacks: {
    readonly reason: AuthorisationCode | ReasonCode;
    readonly detail: string;
    readonly help: string;
    /** If set, the approval will count once the requester signs, provided that happens by this time. */
    readonly untilMs?: number;
  } | null;
  /** A note on a valid statement, for example that the same person has already signed. */
  readonly again?: string;
}

export interface StatementInput {
  readonly type: StatementType;
  /** The SHA-256 of the request or policy file, in hex. */
  readonly subject: string;
  readonly policy: string;
  readonly expiresMs: number;
  readonly title: string;
  readonly body?: string;
  /** Files to include in the signed commit. */
  readonly files?: readonly CloneFile[];
  readonly branch?: string;
  /** The name of a tag on the new commit that repeats the statement, so that it survives a squash or rebase. */
  readonly twinTag?: string;
  /** If set, the statement is a tag on the given commit instead of a new commit. */
  readonly tag?: { readonly name: string; readonly commit: string };
}

export class CloneService {
  readonly clone: Clone;
  readonly #nowMs: () => number;

  constructor(clone: Clone, nowMs: () => number = Date.now) {
    this.clone = clone;
    this.#nowMs = nowMs;
  }

  /** Returns the current time rounded down to a second, the precision of statement dates. */
  nowMs(): number {
    return Math.floor(this.#nowMs() / 1000) * 1000;
  }

  generateFleetId(): string {
    return `fleet-${randomBytes(12).toString('hex')}`;
  }

  generateSuffix(): string {
    return randomBytes(2).toString('hex');
  }

  /** Returns a new tag name. Its random end keeps simultaneous signers from choosing the same one. */
  generateTagName(type: StatementType, id: string): string {
    return `windlass/${type}/${id}/${randomBytes(6).toString('hex')}`;
  }

  /** Returns a service that works on `commit` and leaves the checkout alone. See `Clone.at`. */
  async at(commit: string, others: readonly string[] = []): Promise<CloneService> {
    return new CloneService(await this.clone.at(commit, others), this.#nowMs);
  }

  /** Returns HEAD. Throws CLONE_REFUSED if there is no commit yet, or during a merge, rebase or cherry-pick. */
  async requireHead(): Promise<{ readonly commit: string; readonly branch: string | null }> {
    const { commit, branch, isBusy } = await this.clone.head();
    if (commit === null) throw new Fault('CLONE_REFUSED', 'the repository has no commit yet; create one first');
    if (isBusy)
      throw new Fault('CLONE_REFUSED', 'a merge, rebase or cherry-pick is in progress; finish or abort it first');
    return { commit, branch };
  }

  /**
   * Reads the anchor and the policy at HEAD. Throws CLONE_REFUSED if the anchor's file is missing or no policy matches
   * it.
   */
  async readAuthority(): Promise<CloneAuthority> {
    if (this.clone.isShallow)
      throw new Fault('CLONE_REFUSED', 'this clone is shallow, so statements may be missing: git fetch --unshallow');
    const { commit, branch } = await this.requireHead();
    const changes = await this.clone.listFileCommits(ANCHOR_PATH);
    const hintChangedBy = changes.length > 1 ? (changes[0] ?? null) : null;
    return { commit, branch, hintChangedBy, ...(await readTrustAtCommit(this.clone, this.#nowMs(), commit)) };
  }

  listTrustChanges(): Promise<readonly TrustChanges[]> {
    return listTrustChanges(this.clone, this.#nowMs());
  }

  readDeclaredVolumes(commit: string, stack: string): Promise<DeclaredVolumes | null> {
    return readDeclaredVolumes(this.clone, commit, stack);
  }

  /**
   * Finds the user's signing key and its owner in the policy. The clone then signs with that key; see `Clone.signing`.
   */
  async identifySigner({ signers }: Pick<CloneAuthority, 'signers'>, keepsConfiguredKey = false): Promise<Signer> {
    const signing = await this.clone.signing({ principals: signers.principals, keepsConfiguredKey });
    return {
      signing,
      principal: signing.fingerprint === null ? null : (signers.principals.get(signing.fingerprint) ?? null),
    };
  }

  /** Signs a statement and returns its object ID. Throws SIGNING_FAILED or CLONE_REFUSED. */
  async signStatement(
    { hint }: Pick<CloneAuthority, 'hint'>,
    input: StatementInput,
  ): Promise<{ readonly oid: string }> {
    const claims: StatementClaims = {
      type: input.type,
      fleet: hint.fleet,
      ref: hint.ref,
      environment: hint.environment,
      subject: input.subject,
      policy: input.policy,
      expiresMs: input.expiresMs,
      nonce: randomBytes(NONCE_BYTES).toString('hex'),
    };
    const message = formatStatement({
      ...claims,
      title: input.title,
      ...(input.body === undefined ? {} : { body: input.body }),
    });
    if (input.tag !== undefined) return { oid: await this.clone.tag({ ...input.tag, message }) };
    const { files = [], branch } = input;
    const oid = await this.clone.commit({ message, files, sign: true, ...(branch === undefined ? {} : { branch }) });
    // The tag repeats the commit's message, including its nonce, so the two count as one signature.
    if (input.twinTag !== undefined)
      await this.clone.tag({ name: input.twinTag, commit: oid, message }).catch((cause: unknown) => {
        if (!(cause instanceof Fault)) throw cause;
        const outcome = `commit ${oid.slice(0, 12)} was signed, but its tag was not, so a squash would lose it`;
        throw new Fault(cause.code, `${outcome}: ${cause.message}`, { cause, data: cause.data });
      });
    return { oid };
  }

  /** Evaluates a request against the statements in this clone. Returns null if HEAD has no such request. */
  async evaluate(authority: CloneAuthority, id: string): Promise<CloneRequestEvaluation | null> {
    const { commit } = await this.requireHead();
    return evaluateInClone(this.clone, authority, { commit, id, nowMs: this.#nowMs() });
  }

  /**
   * Checks whether a signature on the next policy version counts. The signer must be an admin of the current or the
   * next version, with a key listed in that same version.
   */
  async verifyPolicySignature(
    { signers, anchor, policy }: CloneAuthority,
    next: PolicyVersion,
    oid: string,
  ): Promise<Omit<StatementResult, 'tag'>> {
    const object = await this.clone.object(oid);
    if (object === null) throw new Fault('CLONE_REFUSED', `cannot read the newly signed object ${oid}`);
    const now = new Date(this.#nowMs());
    let lacks: StatementResult['lacks'] = null;
    let principal: string | null = null;
    for (const admins of [
      { members: policy.policy.admins.members, signers, isInEffect: true },
      {
        members: next.policy.admins.members,
        signers: await loadPolicySigners(next, anchor.revoked),
        isInEffect: false,
      },
    ]) {
      const reading = await verifyStatement(object, admins.signers, now, anchor.clockSkewMs);
      if (reading.kind === 'statement') {
        principal = reading.statement.principal;
        if (admins.members.includes(principal))
          return admins.isInEffect
            ? { oid, principal, lacks: null }
            : {
                oid,
                principal,
                lacks: null,
                again: `it counts only for the admins of version ${next.version}; the admins of version ${policy.version} decide whether that takes effect`,
              };
        lacks = {
          reason: 'signer-unnamed',
          detail: principal,
          help: `${principal} is not an admin; only admins can sign policies.`,
        };
      } else if (lacks === null && reading.kind === 'refused')
        lacks = { reason: reading.reason, detail: reading.detail, help: getTrustHelp(reading.reason) };
    }
    return {
      oid,
      principal,
      lacks: lacks ?? { reason: 'trailer-missing', detail: '', help: getTrustHelp('trailer-missing') },
    };
  }

  /** Checks whether a statement about a request counts, and returns the reason if it does not. */
  async verifyRequestStatement(
    authority: CloneAuthority,
    type: StatementType,
    oid: string,
    evaluation: RequestEvaluation,
  ): Promise<Omit<StatementResult, 'tag'>> {
    const object = await this.clone.object(oid);
    if (object === null) throw new Fault('CLONE_REFUSED', `cannot read the newly signed object ${oid}`);
    const now = new Date(this.#nowMs());
    const reading = await verifyStatement(object, authority.signers, now, authority.anchor.clockSkewMs);
    const principal = reading.kind === 'statement' ? reading.statement.principal : null;
    const refuse = (reason: AuthorisationCode | ReasonCode, detail: string): Omit<StatementResult, 'tag'> => ({
      oid,
      principal,
      lacks: { reason, detail, help: getTrustHelp(reason) },
    });
    if (reading.kind !== 'statement')
      return reading.kind === 'refused' ? refuse(reading.reason, reading.detail) : refuse('trailer-missing', '');
    // A commit and its tag share a nonce, and the evaluation names only one of them.
    const { nonce } = reading.statement;
    const isCounted = [evaluation.requester, ...evaluation.approvals].some((signature) => signature?.nonce === nonce);
    const ignored = isCounted ? undefined : evaluation.ignored.find((entry) => entry.oid === oid);
    if (ignored?.reason === 'nobody-asks' && evaluation.request !== null) {
      // The evaluation skips the other checks of an approval until the requester has signed. Run them here, so that an
      // approval that can never count is not reported as pending.
      const { datedMs, expiresMs } = reading.statement;
      const { approvers, maxLifetimeMs } = findRequestRules(
        evaluation.request,
        authority.policy,
        authority.anchor.maxLifetimeMs,
      );
      if (!approvers.includes(reading.statement.principal)) return refuse('not-an-approver', '');
      if (expiresMs - datedMs > maxLifetimeMs) return refuse('statement-lifetime', '');
      const result = refuse('nobody-asks', '');
      return { ...result, lacks: result.lacks && { ...result.lacks, untilMs: datedMs + authority.anchor.clockSkewMs } };
    }
    if (ignored?.reason === 'same-person') return { oid, principal, lacks: null, again: getTrustHelp('same-person') };
    if (ignored) return refuse(ignored.reason, ignored.detail);
    const counts =
      type === 'request'
        ? isCounted && evaluation.state !== 'refused'
        : type === 'approve'
          ? isCounted
          : evaluation.state !== 'refused' || evaluation.reason === 'request-copied';
    return counts ? { oid, principal, lacks: null } : refuse(evaluation.reason, evaluation.detail);
  }
}
