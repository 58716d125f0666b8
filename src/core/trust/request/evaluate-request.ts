// Decides whether a request may run now, given its file, the policy, the ledger and its statements. A statement is a
// signed commit or tag that requests, approves, rejects or withdraws the request.

import { toSafeLine } from '../../escape-text.ts';
import { getErrorMessage } from '../../fault.ts';
import { formatInstant } from '../../spec/kinds/request.ts';
import { MAX_TEXT_BYTES } from '../../spec/yaml.ts';
import type {
  IgnoredCode,
  RequestRefusalCode,
  RequestStateCode,
  StatementRefusalCode,
} from '../authorisation-codes.ts';
import { hashFileBytes, type PolicyVersion } from '../policy/policy-file.ts';
import { getMinDelayMs, type MatchingRule } from '../policy/policy-rule.ts';
import type { Statement, StatementVerification } from '../statement.ts';
import { formatGitCommand } from './git-command.ts';
import type {
  CountedSignature,
  EvaluateRequestInput,
  EvaluationState,
  IgnoredStatement,
  ReceivedCancellation,
  RequestEvaluation,
  SeenStatement,
} from './request-evaluation.ts';
import { parseRequestPath, type RequestFile, readRequest } from './request-file.ts';
import { findRequestRules } from './request-rules.ts';
import { mergeCopies, repeatsVerified, type VerifiedStatement } from './statement-copies.ts';

/**
 * Never throws: an internal error refuses the request. Archive contents are not checked here, so the runner must verify
 * their hash, and must evaluate the request again after claiming it.
 */
export function evaluateRequest(input: EvaluateRequestInput): RequestEvaluation {
  try {
    return new Evaluation(input).run();
  } catch (error) {
    return { ...EMPTY_EVALUATION, reason: 'authority-error', detail: getErrorMessage(error) };
  }
}

const EMPTY_EVALUATION: RequestEvaluation = {
  state: 'refused',
  reason: 'authority-error',
  detail: '',
  isFinal: false,
  untilMs: null,
  id: null,
  subject: null,
  request: null,
  diagnostics: [],
  requester: null,
  approvals: [],
  mayStillSign: [],
  missing: 0,
  rules: [],
  ignored: [],
  nonces: [],
};

/**
 * Limits the signed statements per request. Each evaluation must verify all of them, because any may be a rejection.
 */
export const MAX_STATEMENTS = 1_000;

/** Limits how many duplicate files a message lists. */
const MAX_LISTED_DUPLICATES = 5;

/** Statements about other files are irrelevant, even if they are invalid. */
const refersToSubject = (reading: StatementVerification, subject: string): boolean =>
  reading.kind === 'statement'
    ? reading.statement.subject === subject
    : reading.kind === 'refused' && reading.mentions.includes(subject);

const isCancellation = ({ type }: Statement): boolean => type === 'reject' || type === 'withdraw';

const compareFirstSeen = (a: VerifiedStatement, b: VerifiedStatement): number =>
  a.firstSeenMs - b.firstSeenMs ||
  a.statement.datedMs - b.statement.datedMs ||
  (a.statement.id < b.statement.id ? -1 : 1);

const toSignature = ({ statement, firstSeenMs }: VerifiedStatement): CountedSignature => ({
  principal: statement.principal,
  statementId: statement.id,
  oid: statement.oid,
  nonce: statement.nonce,
  datedMs: statement.datedMs,
  firstSeenMs,
});

class Evaluation {
  readonly #input: EvaluateRequestInput;
  readonly #ignored: IgnoredStatement[] = [];
  #partialResult: Partial<RequestEvaluation> = {};

  constructor(input: EvaluateRequestInput) {
    this.#input = input;
  }

  #buildResult(
    state: EvaluationState,
    reason: RequestStateCode | RequestRefusalCode,
    overrides: Partial<RequestEvaluation> = {},
  ): RequestEvaluation {
    return { ...EMPTY_EVALUATION, ...this.#partialResult, ...overrides, ignored: this.#ignored, state, reason };
  }

  #refuse(reason: RequestRefusalCode, detail = '', overrides: Partial<RequestEvaluation> = {}): RequestEvaluation {
    return this.#buildResult('refused', reason, { detail, ...overrides });
  }

  run(): RequestEvaluation {
    const { path, bytes, tip, policy, anchor, spent, nowMs } = this.#input;
    const id = parseRequestPath(path);
    this.#partialResult = { id };
    if (!Number.isFinite(nowMs)) return this.#refuse('clock-unusable');
    if (policy === null) return this.#refuse('policy-absent');
    if (policy.policy.fleet !== anchor.fleetId) return this.#refuse('fleet-mismatch', policy.policy.fleet);
    if (id === null) return this.#refuse('request-path', path);
    if (tip.isRegularBlob !== true) return this.#refuse('request-not-regular', path);
    if (bytes.length > MAX_TEXT_BYTES) return this.#refuse('request-too-large', `${bytes.length} bytes`);
    // Once the controller has claimed a request to run it, its ID stays used, whatever happens to the branch or file.
    if (spent.ids.has(id)) return this.#refuse('request-claimed', id, { isFinal: true, subject: hashFileBytes(bytes) });
    if (tip.descendsFromGenesis !== true) return this.#refuse('tip-not-from-genesis', tip.tip);
    if (tip.descendsFromAccepted !== true) return this.#refuse('history-rewritten', tip.tip);
    const { file, diagnostics } = readRequest(path, bytes);
    this.#partialResult = { id, diagnostics };
    if (file === null) return this.#refuse('request-invalid', toSafeLine(diagnostics[0]?.summary ?? ''));
    this.#partialResult = { id, diagnostics, request: file.request, subject: file.sha256 };
    if (spent.subjects.has(file.sha256))
      return this.#refuse('request-replayed', this.#input.earlierClaim ?? file.sha256, { isFinal: true });
    if (nowMs >= file.expiresMs) return this.#buildResult('expired', 'request-expired', { isFinal: true });
    const statements = this.#input.statements.filter(({ reading }) => refersToSubject(reading, file.sha256));
    if (statements.length > MAX_STATEMENTS) return this.#refuse('too-many-statements', `more than ${MAX_STATEMENTS}`);
    return this.#refuseDuplicates(this.#applyRules(file, policy, statements));
  }

  /**
   * Blocks all identical request files. Otherwise anyone with push access could run an approved request under a new ID.
   */
  #refuseDuplicates(evaluation: RequestEvaluation): RequestEvaluation {
    const duplicates = this.#input.duplicates ?? [];
    const isPending = ['awaitingApprovals', 'scheduled', 'ready'].includes(evaluation.state);
    if (duplicates.length === 0 || !isPending) return evaluation;
    const listedPaths = duplicates.slice(0, MAX_LISTED_DUPLICATES).join(', ');
    const detail = `identical to ${listedPaths}${duplicates.length > MAX_LISTED_DUPLICATES ? ` and ${duplicates.length - MAX_LISTED_DUPLICATES} more` : ''}`;
    return { ...evaluation, state: 'refused', reason: 'request-copied', detail, untilMs: null };
  }

  #applyRules(file: RequestFile, policy: PolicyVersion, statements: readonly SeenStatement[]): RequestEvaluation {
    const received = (this.#input.received ?? []).filter(({ statement }) => statement.subject === file.sha256);
    const verified = this.#selectVerified(statements, received, file, policy);
    const cancellations = verified.filter(({ statement }) => isCancellation(statement));
    const supporting = this.#selectSupporting(verified, file, policy);
    const requests = supporting.filter(({ statement }) => statement.type === 'request');
    if (requests.length === 0) {
      for (const entry of supporting) this.#ignore(entry.statement, 'nobody-asks');
      return this.#refuseUnsigned(file, policy);
    }

    const {
      matching: rules,
      unmatchedStacks,
      maxLifetimeMs,
    } = findRequestRules(file.request, policy, this.#input.anchor.maxLifetimeMs);
    if (unmatchedStacks.length > 0 || rules.length === 0)
      return this.#refuse('rule-absent', unmatchedStacks.join(', '), { requester: toSignature(requests[0]!) });
    this.#partialResult = { ...this.#partialResult, rules: rules.map(({ index }) => index) };
    if (rules.some(({ rule }) => !isCompleteRule(rule))) return this.#refuse('rule-empty');
    const allowed = (name: string) => rules.every(({ rule }) => rule.requesters.includes(name));
    const allowedRequests = requests.filter(({ statement }) => allowed(statement.principal));
    const isStatementLifetimeAllowed = ({ statement }: VerifiedStatement): boolean =>
      statement.expiresMs - statement.datedMs <= maxLifetimeMs;
    const isRequestLifetimeAllowed = ({ statement }: VerifiedStatement): boolean =>
      file.expiresMs - statement.datedMs <= maxLifetimeMs;
    // Prefer a statement within the lifetime limit, so that a requester can fix an excessive lifetime by signing again.
    const requestStatement =
      allowedRequests.find((entry) => isStatementLifetimeAllowed(entry) && isRequestLifetimeAllowed(entry)) ??
      allowedRequests[0];
    if (requestStatement === undefined)
      return this.#refuse(
        'requester-not-allowed',
        [...new Set(requests.map((entry) => entry.statement.principal))].join(', '),
        {
          requester: toSignature(requests[0]!),
        },
      );
    const requester = toSignature(requestStatement);
    this.#partialResult = { ...this.#partialResult, requester };
    for (const other of requests)
      if (other !== requestStatement)
        this.#ignore(other.statement, explainExtraRequest(requestStatement, other, maxLifetimeMs));

    const isApprover = (name: string): boolean =>
      rules.some(({ rule }) => (rule.approvers ?? []).includes(name)) ||
      received.some((rejection) => wasRejectedByApprover(file, rejection, name));
    const cancelled = this.#findCancellation(cancellations, isApprover, requester.principal);
    if (cancelled !== null) return cancelled;
    if (!isRequestLifetimeAllowed(requestStatement))
      return this.#refuse(
        'lifetime-too-long',
        `the request must expire at most ${maxLifetimeMs / 1000} s after it was signed`,
      );
    if (!isStatementLifetimeAllowed(requestStatement))
      return this.#refuse('lifetime-too-long', `the statement is valid for longer than ${maxLifetimeMs / 1000} s`);
    const requesters = new Set(requests.map(({ statement }) => statement.principal));
    return this.#countApprovals(file, {
      rules,
      requestStatement,
      requesters,
      maxLifetimeMs,
      supporting,
      cancellations,
    });
  }

  /** Selects the verified statements for this fleet, ref and environment, without duplicates, in first-seen order. */
  #selectVerified(
    statements: readonly SeenStatement[],
    received: readonly ReceivedCancellation[],
    file: RequestFile,
    policy: PolicyVersion,
  ): readonly VerifiedStatement[] {
    const { anchor, nowMs } = this.#input;
    const valid = statements.flatMap(({ reading }) => (reading.kind === 'statement' ? [reading.statement] : []));
    const noLongerValid = received.flatMap(({ statement }) =>
      valid.some(({ id }) => id === statement.id) ? [] : statement,
    );
    const verified = noLongerValid.map(
      (statement): VerifiedStatement => ({
        statement,
        firstSeenMs: nowMs,
        isAfterBeginning: false,
        laterRemoval: undefined,
      }),
    );
    const verifiedNonces = new Set([...valid, ...noLongerValid].map(({ nonce }) => nonce));
    for (const { reading, firstSeenMs, isAfterBeginning, laterRemoval } of statements) {
      if (reading.kind === 'none') continue;
      if (reading.kind === 'refused') {
        if (repeatsVerified(reading, file.sha256, verifiedNonces)) continue;
        const { oid, statementId, reason, detail } = reading;
        this.#ignored.push({ oid, statementId, principal: null, reason, detail });
        continue;
      }
      const { statement, verifiedByPolicy, verifiedAtMs } = reading;
      const ignoreReason = findFirstMatch<StatementRefusalCode>([
        [verifiedByPolicy !== policy.sha256, 'judged-elsewhere'],
        [!(Math.abs(verifiedAtMs - nowMs) <= anchor.clockSkewMs), 'judged-stale'],
        [!Object.hasOwn(policy.policy.principals, statement.principal), 'signer-unnamed'],
        [statement.type === 'policy', 'not-about-requests'],
        [statement.fleet !== anchor.fleetId, 'other-fleet'],
        [statement.ref !== anchor.ref, 'other-ref'],
        [statement.environment !== anchor.environment, 'other-environment'],
        [!isCancellation(statement) && (firstSeenMs === null || !Number.isFinite(firstSeenMs)), 'not-seen'],
      ]);
      if (ignoreReason !== null) this.#ignore(statement, ignoreReason);
      else verified.push({ statement, firstSeenMs: firstSeenMs ?? nowMs, isAfterBeginning, laterRemoval });
    }
    const byId = new Map<string, VerifiedStatement>();
    for (const entry of verified.sort(compareFirstSeen))
      if (byId.has(entry.statement.id)) this.#ignore(entry.statement, 'statement-repeated');
      else byId.set(entry.statement.id, entry);
    return mergeCopies([...byId.values()]);
  }

  /**
   * Selects the request and approval statements that are valid now. Rejections and withdrawals are exempt from these
   * checks, so that they always take effect.
   */
  #selectSupporting(
    verified: readonly VerifiedStatement[],
    file: RequestFile,
    policy: PolicyVersion,
  ): readonly VerifiedStatement[] {
    const { anchor, nowMs, spent } = this.#input;
    const sinceMs = spent.sinceMs ?? Number.NaN;
    const nonces = new Set<string>();
    return verified.filter(({ statement, firstSeenMs, isAfterBeginning, laterRemoval }) => {
      const { nonce, expiresMs, datedMs } = statement;
      // The first statement seen with a nonce uses it up, even if that statement is ignored.
      const isDuplicate = nonces.has(nonce);
      nonces.add(nonce);
      if (isCancellation(statement)) return false;
      const ignoreReason = findFirstMatch<StatementRefusalCode>([
        // A statement signed before the ledger was created may already have run, under another ID or before the branch
        // was pushed again, so its signed date is checked. A fast clock can date a used statement after the ledger's
        // creation, so within the clock skew its position in git history decides. This check comes first, because the
        // statement may have run under another policy.
        [!(isAfterBeginning ? datedMs >= sinceMs : datedMs >= sinceMs + anchor.clockSkewMs), 'predates-ledger'],
        [laterRemoval !== undefined, 'predates-removal'],
        [statement.policy !== policy.sha256, 'other-policy'],
        [!(nowMs < expiresMs), 'statement-expired'],
        [!(firstSeenMs <= nowMs + anchor.clockSkewMs), 'seen-in-future'],
        [!(firstSeenMs < Math.min(expiresMs, file.expiresMs)), 'seen-too-late'],
        [!(datedMs <= firstSeenMs + anchor.clockSkewMs), 'dated-after-seen'],
        [spent.nonces.has(nonce), 'nonce-spent'],
        [isDuplicate, 'nonce-duplicated'],
      ]);
      const detail = ignoreReason === 'predates-removal' ? `removed at commit ${laterRemoval?.slice(0, 12)}` : '';
      if (ignoreReason !== null) this.#ignore(statement, ignoreReason, detail);
      return ignoreReason === null;
    });
  }

  /**
   * Refuses a request that has no valid request statement. The ignored statements may show why, such as a squash merge.
   */
  #refuseUnsigned(file: RequestFile, policy: PolicyVersion): RequestEvaluation {
    const requestOids = new Set<string>();
    for (const { reading } of this.#input.statements) {
      const { kind } = reading;
      const isRequest =
        kind === 'statement'
          ? reading.statement.type === 'request' && reading.statement.subject === file.sha256
          : kind === 'refused' &&
            reading.mentions.includes(file.sha256) &&
            (reading.claims?.type ?? 'request') === 'request';
      if (isRequest) requestOids.add(kind === 'statement' ? reading.statement.oid : reading.oid);
    }
    // Even an approval that predates the ledger shows that the request may have run. Report that before anything else.
    const predating = this.#ignored.filter(({ reason }) => reason === 'predates-ledger');
    const first = predating.find(({ oid }) => requestOids.has(oid)) ?? predating[0];
    if (first !== undefined) return this.#refuse('request-predates-ledger', first.oid);
    const ignoredRequests = this.#ignored.filter(({ oid }) => requestOids.has(oid));
    const spent = ignoredRequests.find(({ reason }) => reason === 'nonce-spent');
    if (spent !== undefined) return this.#refuse('nonce-replayed', spent.oid);
    const cancelled = ignoredRequests.find(({ reason }) => reason === 'predates-removal');
    if (cancelled !== undefined) return this.#refuse('request-cancelled', cancelled.detail);
    const requestStatement = ignoredRequests[0];
    const { signedVersion: earlier } = this.#input;
    if (requestStatement)
      return this.#refuse('request-unsigned', `${requestStatement.oid}: ${requestStatement.reason}`);
    if (earlier !== undefined) return this.#refuse('request-altered', earlier);
    return {
      ...this.#refuse('request-unsigned', ''),
      gitCommand: formatGitCommand(file, this.#input.anchor, policy.sha256),
    };
  }

  /** Returns the final result if an approver rejected the request or the requester withdrew it. */
  #findCancellation(
    cancellations: readonly VerifiedStatement[],
    isApprover: (name: string) => boolean,
    requester: string,
  ): RequestEvaluation | null {
    const rejection = cancellations.find(
      ({ statement }) => statement.type === 'reject' && isApprover(statement.principal),
    )?.statement;
    const withdrawal = cancellations.find(
      ({ statement }) => statement.type === 'withdraw' && statement.principal === requester,
    )?.statement;
    for (const { statement } of cancellations)
      if (statement.type === 'reject' && !isApprover(statement.principal)) this.#ignore(statement, 'not-an-approver');
    if (rejection)
      return this.#buildResult('rejected', 'rejected-by-approver', { detail: rejection.principal, isFinal: true });
    if (withdrawal)
      return this.#buildResult('withdrawn', 'withdrawn-by-requester', { detail: withdrawal.principal, isFinal: true });
    return null;
  }

  #countApprovals(
    file: RequestFile,
    facts: {
      readonly rules: readonly MatchingRule[];
      readonly requestStatement: VerifiedStatement;
      readonly requesters: ReadonlySet<string>;
      readonly maxLifetimeMs: number;
      readonly supporting: readonly VerifiedStatement[];
      readonly cancellations: readonly VerifiedStatement[];
    },
  ): RequestEvaluation {
    const { rules, requestStatement, requesters, maxLifetimeMs, supporting, cancellations } = facts;
    const { anchor, nowMs } = this.#input;
    const withdrawals = cancellations.filter(({ statement }) => statement.type === 'withdraw');
    const approvals = new Map<string, VerifiedStatement>();
    const mayApprove = ({ rule }: MatchingRule, name: string) =>
      (rule.approvers ?? []).includes(name) && (rule.requesterMayApprove === true || !requesters.has(name));
    for (const entry of supporting) {
      const { statement } = entry;
      if (statement.type !== 'approve') continue;
      const { principal, datedMs, expiresMs } = statement;
      const ignoreReason = findFirstMatch<StatementRefusalCode>([
        [!rules.some(({ rule }) => (rule.approvers ?? []).includes(principal)), 'not-an-approver'],
        [!rules.some((rule) => mayApprove(rule, principal)), 'requester-may-not-approve'],
        // Compare signed dates, because anyone with push access can control the order of arrival.
        [
          withdrawals.some(
            (withdrawal) => withdrawal.statement.principal === principal && withdrawal.statement.datedMs >= datedMs,
          ),
          'approval-withdrawn',
        ],
        [datedMs + anchor.clockSkewMs < requestStatement.statement.datedMs, 'dated-before-request'],
        [!(expiresMs - datedMs <= maxLifetimeMs), 'statement-lifetime'],
        [approvals.has(principal), 'same-person'],
      ]);
      if (ignoreReason === null) approvals.set(principal, entry);
      else this.#ignore(statement, ignoreReason);
    }
    const approvers = new Set(
      supporting.filter(({ statement }) => statement.type === 'approve').map((entry) => entry.statement.principal),
    );
    for (const { statement } of withdrawals)
      if (!approvers.has(statement.principal)) this.#ignore(statement, 'nothing-to-withdraw');

    const counted = [...approvals.values()].sort(compareFirstSeen);
    const counts = rules.map((match) => {
      const threshold = match.rule.threshold ?? Number.POSITIVE_INFINITY;
      const eligible = counted.filter(({ statement }) => mayApprove(match, statement.principal));
      // The delay starts at the last required approval. Extra approvals do not restart it.
      const last = eligible[threshold - 1];
      return {
        missing: Math.max(0, threshold - eligible.length),
        mayStillSign: (match.rule.approvers ?? []).filter((name) => mayApprove(match, name) && !approvals.has(name)),
        untilMs: last === undefined ? Number.POSITIVE_INFINITY : last.firstSeenMs + getMinDelayMs(match.rule),
      };
    });
    const unmet = counts.filter(({ missing }) => missing > 0);
    const signed = counted.map(toSignature);
    const tally = {
      approvals: signed,
      missing: Math.max(0, ...unmet.map(({ missing }) => missing)),
      mayStillSign: [...new Set(unmet.flatMap(({ mayStillSign }) => mayStillSign))].sort(),
      nonces: [requestStatement.statement.nonce, ...signed.map(({ nonce }) => nonce)],
    };
    if (unmet.length > 0)
      return this.#buildResult('awaitingApprovals', 'approvals-missing', { ...tally, detail: `${tally.missing} more` });
    const delayedMs = Math.max(...counts.map(({ untilMs }) => untilMs));
    // Wait for the latest signature date. An executed request then always predates any ledger that is created later,
    // regardless of the git history that ledger sees.
    const datedMs = Math.max(requestStatement.statement.datedMs, ...signed.map((signature) => signature.datedMs));
    const notBeforeMs = file.notBeforeMs ?? Number.NEGATIVE_INFINITY;
    const untilMs = Math.max(delayedMs, notBeforeMs, datedMs);
    if (nowMs >= untilMs && counts.length > 0) return this.#buildResult('ready', 'authorised', tally);
    const detail = Number.isFinite(untilMs) ? `until ${formatInstant(Math.ceil(untilMs / 1000) * 1000)}` : '';
    const reason = nowMs < delayedMs ? 'delay-running' : nowMs < notBeforeMs ? 'not-before' : 'dated-ahead';
    return this.#buildResult('scheduled', reason, { ...tally, untilMs, detail });
  }

  #ignore(statement: Statement, reason: IgnoredCode, detail = ''): void {
    const { oid, id, principal } = statement;
    this.#ignored.push({ oid, statementId: id, principal, reason, detail });
  }
}

const wasRejectedByApprover = (file: RequestFile, { statement, rules }: ReceivedCancellation, name: string): boolean =>
  statement.type === 'reject' &&
  statement.principal === name &&
  findRequestRules(file.request, { policy: { rules } }, 0).approvers.includes(name);

/** Explains why an additional request statement is ignored. */
function explainExtraRequest(
  requestStatement: VerifiedStatement,
  { statement }: VerifiedStatement,
  maxLifetimeMs: number,
): StatementRefusalCode {
  if (statement.principal !== requestStatement.statement.principal) return 'not-the-requester';
  return statement.expiresMs - statement.datedMs <= maxLifetimeMs ? 'same-person' : 'statement-lifetime';
}

/** Policy validation already rejects incomplete rules. This is a second line of defence. */
const isCompleteRule = ({ requesters, approvers = [], threshold = 0 }: MatchingRule['rule']): boolean =>
  requesters.length > 0 && approvers.length > 0 && Number.isInteger(threshold) && threshold >= 1;

/** Returns the value of the first row whose condition is true. */
function findFirstMatch<T>(rows: readonly (readonly [boolean, T])[]): T | null {
  return rows.find(([matches]) => matches)?.[1] ?? null;
}
