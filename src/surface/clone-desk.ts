// Signs statements in the user's clone with their git signing key, and evaluates them as a controller would.
import { randomBytes } from 'node:crypto';
import { Fault } from '../core/fault.ts';
import { parseDocument } from '../core/spec/document.ts';
import { ANCHOR_PATH, type AnchorHint, readAnchorHint } from '../core/state/trust/anchor-hint.ts';
import { type AuthorityCode, helpOf } from '../core/state/trust/authority.ts';
import { evaluateRequest } from '../core/state/trust/evaluate-request.ts';
import type { RawGitObject } from '../core/state/trust/judge.ts';
import { effectivePolicy, type PolicyDrift, type PolicyMemory } from '../core/state/trust/policy-chain.ts';
import { decodeUtf8, type PolicyFile, type PolicyVersion, policyPath } from '../core/state/trust/policy-file.ts';
import { type PolicySigners, signersOf } from '../core/state/trust/policy-signers.ts';
import type { ReasonCode } from '../core/state/trust/reason.ts';
import type { RequestEvaluation } from '../core/state/trust/request-evaluation.ts';
import { requestPath } from '../core/state/trust/request-file.ts';
import { rulesFor } from '../core/state/trust/request-rules.ts';
import {
  formatStatement,
  parseStatement,
  type StatementClaims,
  type StatementReading,
  type StatementType,
  verifyStatement,
} from '../core/state/trust/statement.ts';
import type { TrustAnchor } from '../core/state/trust/trust-anchor.ts';
import { additions, breaches, changedPaths, type TrustChange, trustFiles } from '../operations/trust/clone-changes.ts';
import { type Echoes, echoesOf } from '../operations/trust/clone-echoes.ts';
import type { Clone, CloneFile, FileChange, SigningSetUp } from '../ports/clone.ts';

export type { Clone, CloneFile, SigningSetUp } from '../ports/clone.ts';

/** These two limits are the controller's defaults, because a clone cannot see its configuration. */
const CLOCK_SKEW_MS = 5 * 60_000;
export const MAX_LIFETIME_MS = 30 * 24 * 3_600_000;
const POLICY_FOLDER = 'trust/policy';
const NONCE_BYTES = 16;
const COMPOSE_FILES = ['compose.yaml', 'compose.yml', 'docker-compose.yaml', 'docker-compose.yml'];

export interface CloneAuthority {
  readonly commit: string;
  /** The full ref of the checked-out branch, or null if HEAD is detached. */
  readonly branch: string | null;
  readonly hint: AnchorHint;
  /**
   * The last commit that modified the anchor hint, or null if it was never modified. Signers are warned, because a pull
   * request could edit the hint to make them sign for another fleet.
   */
  readonly hintChangedBy: string | null;
  readonly anchor: TrustAnchor;
  /** The policy version in effect according to this clone. */
  readonly policy: PolicyVersion;
  readonly signers: PolicySigners;
  /** Explains why a newer policy version is not in effect, if there is one. */
  readonly drift: PolicyDrift | null;
  readonly policyFiles: readonly PolicyFile[];
}

export interface DeclaredVolumes {
  /** Maps Compose volume keys to Docker volume names. A restore may since have created a newer generation. */
  readonly names: ReadonlyMap<string, string>;
  /** False if the stack has been removed from git. */
  readonly isInHead: boolean;
}

export interface Signer {
  readonly setUp: SigningSetUp;
  /** The key's owner in the current policy. Null if the key is not listed or cannot be identified before signing. */
  readonly principal: string | null;
}

/** The result of verifying a newly signed statement. Its fields are printed by `-o json`. */
export interface Made {
  /** The object ID of the commit or tag. */
  readonly oid: string;
  readonly tag: string | null;
  readonly principal: string | null;
  /** The reason why the statement does not count, or null if it counts. */
  readonly lacks: {
    readonly reason: AuthorityCode | ReasonCode;
    readonly detail: string;
    readonly help: string;
    /** If set, the approval will count once the requester signs, provided that happens by this time. */
    readonly untilMs?: number;
  } | null;
  /** A note on a valid statement, for example that the same person has already signed. */
  readonly again?: string;
}

/** A request's evaluation, plus the duplicates and signs of earlier use found in the clone's history. */
export interface RequestHere extends RequestEvaluation, Echoes {
  readonly bytes: Uint8Array;
}

/** The changes that HEAD makes to trust/, compared with one base commit. */
export interface TrustChanges {
  readonly name: string;
  /** The base branch on the remote. Null if the base is HEAD's parent, which may be in the same pull request. */
  readonly branch: string | null;
  readonly commit: string;
  readonly changes: readonly TrustChange[];
}

export interface StatementWish {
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
  /** If set, the statement is a tag on the given commit instead of a new commit. */
  readonly tag?: { readonly name: string; readonly commit: string };
}

export class CloneDesk {
  readonly clone: Clone;
  readonly #nowMs: () => number;
  #history: { readonly commit: string; readonly changes: readonly FileChange[] } | null = null;

  constructor(clone: Clone, nowMs: () => number = Date.now) {
    this.clone = clone;
    this.#nowMs = nowMs;
  }

  /** Returns the current time rounded down to a second, the precision of statement dates. */
  nowMs(): number {
    return Math.floor(this.#nowMs() / 1000) * 1000;
  }

  static fleetId(): string {
    return `fleet-${randomBytes(12).toString('hex')}`;
  }

  static shortMark(): string {
    return randomBytes(2).toString('hex');
  }

  /** Returns HEAD. Throws CLONE_REFUSED if there is no commit yet, or during a merge, rebase or cherry-pick. */
  async settledHead(): Promise<{ readonly commit: string; readonly branch: string | null }> {
    const { commit, branch, isBusy } = await this.clone.head();
    if (commit === null) throw new Fault('CLONE_REFUSED', 'the repository has no commit yet; create one first');
    if (isBusy)
      throw new Fault('CLONE_REFUSED', 'a merge, rebase or cherry-pick is in progress; finish or abort it first');
    return { commit, branch };
  }

  /** Reads the anchor and policy at HEAD. Throws CLONE_REFUSED if the hint is missing or no policy matches it. */
  async authority(): Promise<CloneAuthority> {
    if (this.clone.isShallow)
      throw new Fault('CLONE_REFUSED', 'this clone is shallow, so statements may be missing: git fetch --unshallow');
    const { commit, branch } = await this.settledHead();
    const changes = await this.clone.changes(ANCHOR_PATH);
    const hintChangedBy = changes.length > 1 ? (changes[0] ?? null) : null;
    return { commit, branch, hintChangedBy, ...(await this.#trustAt(commit)) };
  }

  async #trustAt(commit: string): Promise<Omit<CloneAuthority, 'commit' | 'branch' | 'hintChangedBy'>> {
    const file = await this.clone.file(commit, ANCHOR_PATH);
    if (file === null)
      throw new Fault(
        'CLONE_REFUSED',
        `${ANCHOR_PATH} not found in HEAD; create it with: windlass trust init --admin NAME=KEY`,
      );
    const parsed = readAnchorHint(file.bytes);
    if ('wrong' in parsed) throw new Fault('CLONE_REFUSED', `${ANCHOR_PATH}: ${parsed.wrong}`);
    const { hint } = parsed;
    const anchor: TrustAnchor = {
      fleetId: hint.fleet,
      ref: hint.ref,
      genesis: hint.genesis,
      environment: hint.environment,
      policySha256: hint.policy,
      clockSkewMs: CLOCK_SKEW_MS,
      maxLifetimeMs: MAX_LIFETIME_MS,
      // Only the controller has the revocation list.
      revoked: new Uint8Array(),
    };
    const [policyFiles, objects] = await Promise.all([
      this.clone.files(commit, POLICY_FOLDER),
      this.clone.statements(commit),
    ]);
    const { policy, drift } = await this.#inEffect(anchor, policyFiles, objects);
    if (policy === null)
      throw new Fault(
        'CLONE_REFUSED',
        `no policy is in effect in this clone: ${drift ? helpOf(drift.reason) : policyPath(1)}`,
      );
    const signers = await signersOf(policy, anchor.revoked);
    return { hint, anchor, policy, signers, drift, policyFiles };
  }

  /**
   * Compares trust/ in HEAD with each possible base branch whose own anchor names that branch. If there is none, or
   * HEAD is already merged, it compares with HEAD's parent. Returns nothing if the base has no trust policy.
   */
  async trustChanges(): Promise<readonly TrustChanges[]> {
    const { clone } = this;
    const { commit } = await clone.head();
    if (commit === null) return [];
    const results: TrustChanges[] = [];
    for (const { name, branch, commit: tip } of await clone.bases(await this.#anchoredBranches(commit))) {
      const before = await this.#trustAt(tip).catch(unlessRefused);
      if (before?.hint.ref !== branch) continue;
      const fork: string = (await clone.mergeBase(tip, commit)) ?? tip;
      if (fork !== commit) results.push(await this.#changes(commit, { name, branch, commit: tip, fork, before }));
    }
    const parent = results.length > 0 ? null : await clone.firstParent(commit);
    const before = parent === null ? null : await this.#trustAt(parent).catch(unlessRefused);
    if (parent === null || before === null) return results;
    return [
      await this.#changes(commit, { name: 'the commit before', branch: null, commit: parent, fork: parent, before }),
    ];
  }

  /** Lists the branches named by any version of the anchor hint, because HEAD could have changed the hint. */
  async #anchoredBranches(commit: string): Promise<readonly string[]> {
    const branches = new Set(['refs/heads/main']);
    for (const revision of [commit, ...(await this.clone.changes(ANCHOR_PATH))])
      for (const candidate of [revision, await this.clone.firstParent(revision)]) {
        const file = candidate === null ? null : await this.clone.file(candidate, ANCHOR_PATH);
        const parsed = file === null ? null : readAnchorHint(file.bytes);
        if (parsed !== null && 'hint' in parsed) branches.add(parsed.hint.ref);
      }
    return [...branches];
  }

  async #changes(
    head: string,
    base: {
      readonly name: string;
      readonly branch: string | null;
      readonly commit: string;
      readonly fork: string;
      readonly before: Pick<CloneAuthority, 'anchor' | 'policy'>;
    },
  ): Promise<TrustChanges> {
    const readTrustFiles = async (commit: string): Promise<readonly CloneFile[]> => [
      ...(await this.clone.files(commit, 'trust')),
      ...(await this.clone.files(commit, POLICY_FOLDER)),
    ];
    const { name, branch, commit, fork, before } = base;
    const [baseFiles, forkFiles, headFiles] = await Promise.all([
      readTrustFiles(commit),
      readTrustFiles(fork),
      readTrustFiles(head),
    ]);
    const sides = {
      base: trustFiles(baseFiles),
      fork: trustFiles(forkFiles),
      head: trustFiles(headFiles),
      inEffect: before.policy.version,
    };
    const refused = breaches(sides);
    const changed = new Set(changedPaths(sides));
    if (refused.length > 0 || changed.size === 0) return { name, branch, commit, changes: refused };
    // Simulate the merge, which also brings in the files that only the base has.
    const merged = new Map([...headFiles, ...baseFiles].map((file) => [file.path, file]));
    for (const file of headFiles) if (changed.has(file.path)) merged.set(file.path, file);
    const files = [...merged.values()].filter(({ path }) => path.startsWith(`${POLICY_FOLDER}/`));
    const objects = [...(await this.clone.statements(head)), ...(await this.clone.statements(commit))];
    const { policy, drift } = await this.#inEffect(before.anchor, files, objects);
    return { name, branch, commit, changes: additions(sides, { effective: policy, drift }) };
  }

  /**
   * Finds the effective policy without the controller's ledger. A version whose signatures have since expired still
   * counts: it took effect while they were valid, and versions never go back.
   */
  async #inEffect(
    anchor: TrustAnchor,
    files: readonly PolicyFile[],
    objects: readonly RawGitObject[],
  ): Promise<{ readonly policy: PolicyVersion | null; readonly drift: PolicyDrift | null }> {
    let last: PolicyMemory | null = null;
    for (;;) {
      const now = new Date(this.#nowMs());
      const { effective, drift }: { effective: PolicyVersion | null; drift: PolicyDrift | null } =
        await effectivePolicy({ anchor, files, last, objects, now });
      if (effective === null || drift?.reason !== 'policy-unsigned') return { policy: effective, drift };
      last = { anchor: anchor.policySha256, ...effective };
      const signedAtMs = findLastSignatureTime(objects, effective.sha256, now.getTime());
      if (signedAtMs === null) return { policy: effective, drift };
      const before = await effectivePolicy({ anchor, files, last, objects, now: new Date(signedAtMs) });
      if (before.effective === null || before.effective.version <= effective.version)
        return { policy: effective, drift };
      last = { anchor: anchor.policySha256, ...before.effective };
    }
  }

  /**
   * Reads the named volumes from a stack's Compose file, in HEAD or else in the last commit that had it. Returns null
   * if they cannot be determined, for example for an app stack or a file with `include`.
   */
  async volumesOf(commit: string, stack: string): Promise<DeclaredVolumes | null> {
    const { clone } = this;
    for (const path of COMPOSE_FILES.map((name) => `stacks/${stack}/${name}`)) {
      const current = await clone.file(commit, path);
      if (current) return parseDeclaredVolumes(stack, current, true);
      for (const change of await clone.changes(path)) {
        const previous = await clone.file(change, path);
        if (previous) return parseDeclaredVolumes(stack, previous, false);
      }
    }
    return null;
  }

  async signer({ signers }: Pick<CloneAuthority, 'signers'>): Promise<Signer> {
    const setUp = await this.clone.signing();
    return {
      setUp,
      principal: setUp.fingerprint === null ? null : (signers.principals.get(setUp.fingerprint) ?? null),
    };
  }

  /** Signs a statement and returns its object ID. Throws SIGNING_FAILED or CLONE_REFUSED. */
  async state({ hint }: Pick<CloneAuthority, 'hint'>, input: StatementWish): Promise<{ readonly oid: string }> {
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
    return {
      oid: await this.clone.commit({ message, files, sign: true, ...(branch === undefined ? {} : { branch }) }),
    };
  }

  /** Evaluates a request against the statements in this clone. Returns null if HEAD has no such request. */
  async evaluate(authority: CloneAuthority, id: string): Promise<RequestHere | null> {
    const { commit } = await this.settledHead();
    const { anchor, policy, signers } = authority;
    const file = await this.clone.file(commit, requestPath(id));
    if (file === null) return null;
    const now = new Date(this.#nowMs());
    const objects = await this.clone.statements(commit);
    const readings = await Promise.all(
      objects.map((object) => verifyStatement(object, signers, now, anchor.clockSkewMs)),
    );
    if (this.#history?.commit !== commit)
      this.#history = { commit, changes: await this.clone.history(commit, 'requests') };
    const echoes = await echoesOf(this.clone, this.#history.changes, {
      commit,
      id,
      bytes: file.bytes,
      statements: objects,
    });
    const evaluation = evaluateRequest({
      path: file.path,
      bytes: file.bytes,
      tip: {
        tip: commit,
        descendsFromGenesis: await this.clone.descends(commit, anchor.genesis),
        // Only the controller knows which commits were accepted and which requests were claimed.
        descendsFromAccepted: true,
        isRegularBlob: true,
      },
      statements: readings.map((reading, index) => ({
        reading,
        firstSeenMs: estimateFirstSeen(reading, now.getTime(), index),
        isAfterBeginning: true,
      })),
      policy,
      anchor,
      spent: {
        ids: new Set(),
        subjects: new Set(),
        nonces: new Set(),
        sinceMs: 0,
      },
      twins: echoes.twins,
      nowMs: now.getTime(),
    });
    return { ...evaluation, ...echoes, bytes: file.bytes };
  }

  /**
   * Checks whether a signature on the next policy version counts. The signer must be an admin of the current or the
   * next version, with a key listed in that same version.
   */
  async judgePolicySignature(
    { signers, anchor, policy }: CloneAuthority,
    next: PolicyVersion,
    oid: string,
  ): Promise<Omit<Made, 'tag'>> {
    const object = await this.clone.object(oid);
    if (object === null) throw new Fault('CLONE_REFUSED', `cannot read the newly signed object ${oid}`);
    const now = new Date(this.#nowMs());
    let lacks: Made['lacks'] = null;
    let principal: string | null = null;
    for (const admins of [
      { members: policy.policy.admins.members, signers, isInEffect: true },
      { members: next.policy.admins.members, signers: await signersOf(next, anchor.revoked), isInEffect: false },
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
        lacks = { reason: reading.reason, detail: reading.detail, help: helpOf(reading.reason) };
    }
    return {
      oid,
      principal,
      lacks: lacks ?? { reason: 'trailer-missing', detail: '', help: helpOf('trailer-missing') },
    };
  }

  /** Checks whether a statement about a request counts, and returns the reason if it does not. */
  async judgeMade(
    authority: CloneAuthority,
    type: StatementType,
    oid: string,
    evaluation: RequestEvaluation,
  ): Promise<Omit<Made, 'tag'>> {
    const object = await this.clone.object(oid);
    if (object === null) throw new Fault('CLONE_REFUSED', `cannot read the newly signed object ${oid}`);
    const now = new Date(this.#nowMs());
    const reading = await verifyStatement(object, authority.signers, now, authority.anchor.clockSkewMs);
    const principal = reading.kind === 'statement' ? reading.statement.principal : null;
    const refuse = (reason: AuthorityCode | ReasonCode, detail: string): Omit<Made, 'tag'> => ({
      oid,
      principal,
      lacks: { reason, detail, help: helpOf(reason) },
    });
    if (reading.kind !== 'statement')
      return reading.kind === 'refused' ? refuse(reading.reason, reading.detail) : refuse('trailer-missing', '');
    const ignored = evaluation.ignored.find((entry) => entry.oid === oid);
    if (ignored?.reason === 'nobody-asks' && evaluation.request !== null) {
      // The evaluation skips the other checks of an approval until the requester has signed. Run them here, so that an
      // approval that can never count is not reported as pending.
      const { datedMs, expiresMs } = reading.statement;
      const { approvers, mostMs } = rulesFor(evaluation.request, authority.policy, authority.anchor.maxLifetimeMs);
      if (!approvers.includes(reading.statement.principal)) return refuse('not-an-approver', '');
      if (expiresMs - datedMs > mostMs) return refuse('statement-lifetime', '');
      const result = refuse('nobody-asks', '');
      return { ...result, lacks: result.lacks && { ...result.lacks, untilMs: datedMs + authority.anchor.clockSkewMs } };
    }
    if (ignored?.reason === 'same-person') return { oid, principal, lacks: null, again: helpOf('same-person') };
    if (ignored) return refuse(ignored.reason, ignored.detail);
    const counts =
      type === 'request'
        ? evaluation.requester?.oid === oid && evaluation.state !== 'refused'
        : type === 'approve'
          ? evaluation.approvals.some((entry) => entry.oid === oid)
          : evaluation.state !== 'refused' || evaluation.reason === 'request-copied';
    return counts ? { oid, principal, lacks: null } : refuse(evaluation.reason, evaluation.detail);
  }
}

/**
 * Turns a CLONE_REFUSED for something absent into null. If the fault has a `log`, git itself failed, which proves
 * nothing about absence, so it is rethrown.
 */
export function unlessRefused(error: unknown): null {
  if (error instanceof Fault && error.code === 'CLONE_REFUSED' && !('log' in error.data)) return null;
  throw error;
}

function parseDeclaredVolumes(stack: string, { path, bytes }: CloneFile, isInHead: boolean): DeclaredVolumes | null {
  const text = decodeUtf8(bytes);
  const value = text === null ? null : parseDocument(path, text).parsed?.value;
  if (!isMap(value) || value['include'] !== undefined) return null;
  const names = new Map<string, string>();
  for (const [key, volume] of Object.entries(isMap(value['volumes']) ? value['volumes'] : {})) {
    const { name, external } = isMap(volume) ? volume : {};
    // External volumes do not belong to the stack.
    if (external !== undefined && external !== false) continue;
    if (name !== undefined && (typeof name !== 'string' || name.includes('$'))) return null;
    names.set(key, name ?? `${stack}_${key}`);
  }
  return { names, isInHead };
}

const isMap = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

/** Estimates when a controller first saw a statement: at its own date. The list, newest first, breaks ties. */
function estimateFirstSeen(reading: StatementReading, nowMs: number, index: number): number {
  const datedMs = reading.kind === 'statement' ? Math.min(reading.statement.datedMs, nowMs) : nowMs;
  return datedMs - index / 1_000;
}

/** Returns the latest past date of a statement that signs the successor of policy `previous`, or null. */
function findLastSignatureTime(objects: readonly RawGitObject[], previous: string, nowMs: number): number | null {
  const dates = objects.flatMap((object) => {
    const parse = parseStatement(object);
    if (parse.kind !== 'claims' || parse.claims.type !== 'policy' || parse.claims.policy !== previous) return [];
    return parse.datedMs < nowMs ? [parse.datedMs] : [];
  });
  return dates.length === 0 ? null : Math.max(...dates);
}
