// The stored plan and progress of a recovery.

import type { ScheduledTarget } from '../../core/archive/recover-schedule.ts';
import type { RecordedNetwork } from '../../core/plan/externals.ts';
import type { Hold } from '../../core/state/applied.ts';
import type { RestorePlan } from './restore-plan.ts';

export interface RecoverStep {
  readonly stack: string;
  readonly target: string;
  /** The other stacks of the recovery that this one needs, such as the provider of its database, by target name. */
  readonly needs: readonly string[];
  readonly restore: RestorePlan;
  /** Set if the target takes the place of `stack`, which is on another node. */
  readonly replaces?: true;
}

export type PlannedNetwork = RecordedNetwork & { readonly target: string };

/** The plan is stored and hashed, so its properties must not change. It contains no secrets. */
export interface RecoverPlan {
  /** The ID of a group archive or of a single stack's archive. */
  readonly archive: string;
  /** The steps, ordered only by which stack provides a plug for which. */
  readonly layers: readonly (readonly RecoverStep[])[];
  /**
   * The order in which the steps run, with every kind of dependency. It is excluded from the digest, so that approvals
   * of a plan without it stay valid. Such a plan runs in the order of `layers`.
   */
  readonly schedule?: readonly ScheduledTarget[];
  /**
   * The external networks to create first. They are excluded from the digest, because anyone may create them meanwhile.
   */
  readonly networks?: readonly PlannedNetwork[];
  /** The plan's description for display. It is excluded from the digest. */
  readonly lines: readonly string[];
}

export interface RecoverOutcome {
  readonly state: 'waits' | 'done' | 'failed' | 'blocked';
  readonly message: string;
  readonly phases: readonly string[];
}

/** The progress of a recovery, stored as `recover/<id>`. */
export interface RecoverRecord {
  readonly id: string;
  readonly archive: string;
  /** The archive of each target stack. Absent in older records. */
  readonly archives?: Readonly<Record<string, string>>;
  readonly startedAtMs: number;
  readonly endedAtMs: number;
  readonly holdsBefore: Readonly<Record<string, Hold | null>>;
  /** The holds that each replaced stack had, until its replacement has ended. */
  readonly replacedHolds?: Readonly<Record<string, readonly Hold[]>>;
  /** The outcome for each target stack. */
  readonly outcomes: Readonly<Record<string, RecoverOutcome>>;
}
