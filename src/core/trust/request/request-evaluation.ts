// Defines the input and the result of evaluating a request. The result is printed by `requests -o json`.
import type { Diagnostic } from '../../spec/diagnostic.ts';
import type { PolicyRule } from '../../spec/kinds/policy.ts';
import type { Request } from '../../spec/kinds/request.ts';
import type { IgnoredCode, RequestRefusalCode, RequestStateCode } from '../authorisation-codes.ts';
import type { PolicyVersion } from '../policy/policy-file.ts';
import type { Statement, StatementVerification } from '../statement.ts';
import type { TrustAnchor } from '../trust-anchor.ts';

/** Describes the branch tip that contains the request. */
export interface TipFacts {
  /** The full commit ID. */
  readonly tip: string;
  readonly descendsFromGenesis: boolean;
  readonly descendsFromAccepted: boolean;
  /** True if the request's bytes were read from a regular file in this commit. */
  readonly isRegularBlob: boolean;
}

export interface SeenStatement {
  readonly reading: StatementVerification;
  /** When the ledger first saw a verified statement with this ID, or null if it has no record. */
  readonly firstSeenMs: number | null;
  /**
   * True if the statement or its file is newer than the ledger's initial tip, so it cannot have been used before the
   * ledger existed. This only matters when clock skew makes the statement's date inconclusive.
   */
  readonly isAfterBeginning: boolean;
  /** A commit that removed the request's file, if the statement was not signed on top of it. */
  readonly laterRemoval?: string | undefined;
}

/** A rejection or withdrawal as it was verified on arrival. A later revocation or policy does not undo it. */
export interface ReceivedCancellation {
  readonly statement: Statement;
  /** The rules that were in effect, which say whether the signer was an approver. */
  readonly rules: PolicyRule[];
}

/** The request IDs, file contents and nonces that are used up, because the controller has claimed them for a run. */
export interface SpentFacts {
  readonly ids: ReadonlySet<string>;
  /** SHA-256 of request files. */
  readonly subjects: ReadonlySet<string>;
  readonly nonces: ReadonlySet<string>;
  /** When the ledger was created, or null if it is not initialised. A request signed earlier may already have run. */
  readonly sinceMs: number | null;
}

export interface EvaluateRequestInput {
  readonly path: string;
  readonly bytes: Uint8Array;
  readonly tip: TipFacts;
  readonly statements: readonly SeenStatement[];
  /** The ledger's rejections and withdrawals for this anchor, about any file. */
  readonly received?: readonly ReceivedCancellation[];
  /** The policy in effect. Without one, every request is refused. */
  readonly policy: PolicyVersion | null;
  readonly anchor: TrustAnchor;
  readonly spent: SpentFacts;
  /** Describes the run of an identical request file under another ID, if the ledger has one. */
  readonly earlierClaim?: string | undefined;
  /** The paths of identical request files. Statements sign content, not names, so duplicates are ambiguous. */
  readonly duplicates?: readonly string[];
  /** For an unsigned file, describes an earlier signed version at the same path, if one is known. */
  readonly signedVersion?: string | undefined;
  readonly nowMs: number;
}

/** A verified statement that counts towards the request. */
export interface CountedSignature {
  readonly principal: string;
  readonly statementId: string;
  readonly oid: string;
  readonly nonce: string;
  readonly datedMs: number;
  readonly firstSeenMs: number;
}

export interface IgnoredStatement {
  readonly oid: string;
  readonly statementId: string | null;
  /** The signer, or null if the signature could not be verified. */
  readonly principal: string | null;
  readonly reason: IgnoredCode;
  readonly detail: string;
}

export type EvaluationState =
  | 'awaitingApprovals'
  | 'scheduled'
  | 'ready'
  | 'rejected'
  | 'expired'
  | 'withdrawn'
  | 'refused'
  /** No controller has used this state directory, so the request may or may not have run. */
  | 'unknown';

export interface RequestEvaluation {
  readonly state: EvaluationState;
  readonly reason: RequestStateCode | RequestRefusalCode;
  /** A human-readable explanation. */
  readonly detail: string;
  /** True if no later commit or statement can change the result. */
  readonly isFinal: boolean;
  /** When a `scheduled` request becomes due. */
  readonly untilMs: number | null;
  readonly id: string | null;
  /** SHA-256 of the file; null when it was not read. */
  readonly subject: string | null;
  readonly request: Request | null;
  readonly diagnostics: readonly Diagnostic[];
  readonly requester: CountedSignature | null;
  /** The approvals that count for at least one matching rule. */
  readonly approvals: readonly CountedSignature[];
  /** The eligible approvers who have not approved yet. */
  readonly mayStillSign: readonly string[];
  /** The largest number of approvals that any matching rule still needs. */
  readonly missing: number;
  /** The zero-based indexes of the matching policy rules. */
  readonly rules: readonly number[];
  readonly ignored: readonly IgnoredStatement[];
  /** The nonces that running the request uses up: those of the requester's signature and of the counted approvals. */
  readonly nonces: readonly string[];
  /** For a file that nobody has requested, the shell command that signs it with git alone. */
  readonly gitCommand?: string;
}
