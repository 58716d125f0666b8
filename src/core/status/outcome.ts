// The outcomes of a reconcile, and the other facts from which a stack's status is computed.

import type { FaultCode, FaultData } from '../fault.ts';
import type { Diagnostic } from '../spec/diagnostic.ts';
import type { Activity } from './activity.ts';
import type { Condition, Reason } from './condition.ts';
import type { RejectionReason } from './rejection.ts';
import type { RunCause } from './run-cause.ts';

export type Outcome =
  /** The running stack matches the desired state. */
  | { readonly kind: 'in-sync' }
  /** A new desired state was deployed and has settled. */
  | { readonly kind: 'deployed' }
  /** Drift was repaired and the stack settled. `healsInARow` counts the heals of the last hour, including this one. */
  | {
      readonly kind: 'healed';
      readonly healsInARow: number;
      readonly changes: number;
      /** Says what was undone, and how to keep it. */
      readonly undone?: string;
    }
  /** Drift was found but not repaired, because of the policy or because healing is in backoff until `healAtMs`. */
  | {
      readonly kind: 'drift-found';
      readonly policy: 'heal' | 'warn' | 'off';
      readonly changes: number;
      readonly healAtMs?: number;
      /** The deliberately stopped services, if their grace period is what delays the heal. */
      readonly stopped?: readonly string[];
      /** Set if someone's `docker compose up` is still replacing those services. */
      readonly awaitsUp?: true | undefined;
      /** Set if the heal waits for these containers, which mount the data of those services. */
      readonly tools?: readonly string[] | undefined;
    }
  /** A deploy or heal is starting. */
  | { readonly kind: 'progressing' }
  /** A running backup has stopped or paused services. */
  | { readonly kind: 'backing-up' }
  | ({ readonly kind: 'waiting' } & UnreadyDependency)
  | { readonly kind: 'outside-window'; readonly nextOpenMs: number; readonly isLowerBound?: true }
  | { readonly kind: 'waiting-for-activity'; readonly activity: Pick<Activity, 'kind' | 'job' | 'sinceMs'> }
  | { readonly kind: 'prune-guarded'; readonly message: string }
  | { readonly kind: 'superseded'; readonly why?: string }
  | HoldOutcome<'suspended'>
  | HoldOutcome<'stopped'>
  | HoldOutcome<'held'>
  | { readonly kind: 'invalid'; readonly diagnostics: readonly Diagnostic[] }
  /** `gaveUpAfter` is the number of attempts made, if no further one is allowed. */
  | { readonly kind: 'failed'; readonly fault: FaultFacts; readonly gaveUpAfter?: number }
  /** The stack could not be observed, so its state is unknown and nothing was done. */
  | { readonly kind: 'unknown'; readonly fault: FaultFacts };

export interface UnreadyDependency {
  readonly provider: string;
  /**
   * Set if the provider is the same stack on a node that is deployed earlier. `failure` is why it is not Ready there,
   * or '' while it deploys.
   */
  readonly earlierCopy?: { readonly failure: string };
}

export interface HoldOutcome<Kind> {
  readonly kind: Kind;
  readonly reason: string;
  /** When the hold expires. If this is absent or 0, it lasts until the operator lifts it. */
  readonly untilMs?: number;
}

/** The fields of a Fault that the status rules read. */
export interface FaultFacts {
  readonly code: FaultCode;
  readonly message: string;
  readonly data?: FaultData;
}

export type RevisionVerification =
  /** `trust.deploy` is `none`. */
  | { readonly kind: 'disabled' }
  | { readonly kind: 'ok'; readonly signer?: string | null }
  /** The newest fetched revision was rejected and is not deployed. */
  | {
      readonly kind: 'refused';
      readonly reason: RejectionReason | 'PolicyDrift';
      readonly message: string;
      readonly revision: string;
    };

export interface HealthSummary {
  readonly state: 'healthy' | 'waiting' | 'failed';
  readonly detail: string;
  /** Replaces the usual reason for the state. */
  readonly reason?: Reason;
}

export interface StatusInput {
  readonly stack: string;
  readonly nowMs: number;
  /** Set if a failure must not be announced as over yet, because a service may be between two crashes. */
  readonly defersRecovery?: boolean;
  readonly previous: readonly Condition[];
  /** The newest verified revision, or '' if there is none yet. */
  readonly revision: string;
  /** The last deployed revision, or '' if the stack was never deployed. */
  readonly appliedRevision: string;
  /** The commit that made the applied version, which may be older than `appliedRevision`. */
  readonly appliedCommit?: string | undefined;
  /** Why the stack was rolled back to an older revision, or null if it was not. */
  readonly rolledBack: string | null;
  readonly isManualRollback?: boolean | undefined;
  /** What started the deploy that has been given up. */
  readonly causes?: readonly RunCause[] | undefined;
  /** The commit that a rollback has yet to deploy. */
  readonly rollbackTarget?: string | undefined;
  /** Describes the data that a service lacks although no commit asked for that. */
  readonly lostData?: string | null;
  readonly verified: RevisionVerification;
  readonly outcome: Outcome;
  /**
   * The outcome of healing the deployed revision while `outcome` blocks a newer revision. It decides the Drifted
   * condition and the requeue time.
   */
  readonly heal?: Outcome | undefined;
  /** The stack's current health, or null if this reconcile did not observe it. */
  readonly health: HealthSummary | null;
  /** The number of differences from the deployed state. Absent if drift was not checked. */
  readonly drift?: number;
  /** The number of consecutive failed attempts before this outcome. */
  readonly failures: number;
  /** The number of heals in the last hour. If it is given, persistent drift ends an hour after the last heal. */
  readonly recentHeals?: number;
}

/** When to reconcile again: `never` waits for a trigger, and `interval` waits for the periodic resync. */
export type Requeue = 'never' | 'interval' | 'backoff' | { readonly afterMs: number };

export interface StatusFacts extends StatusInput {
  readonly ready: Condition | undefined;
  /** Whether a failure was reported and the stack has not recovered since. */
  readonly isFailing: boolean;
}
