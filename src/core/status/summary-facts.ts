// What is known about a stack, from which its summary is made.

import type { RequestActivity } from '../request/activity.ts';
import type { HoldFacts } from '../start-check/stake.ts';
import type { Attempt, Hold } from '../state/applied.ts';
import type { CommitSummary, RestoredVersion } from '../state/revision.ts';
import type { Condition } from './condition.ts';
import type { RunCause } from './run-cause.ts';

export interface RunningVersion {
  /** The commit at which the version was deployed. It is no commit of the repository if `restored` is set. */
  readonly revision: string;
  readonly restored?: RestoredVersion;
  /** The ID of the commit that made this version, if the deploy found an older one than `revision`. */
  readonly commitId?: string;
  /** The commit that made this version, which may be older than `revision`. Absent if git was not read. */
  readonly commit?: CommitSummary;
  /** The newest commit that is known to declare this version. Absent unless the stack is Ready. */
  readonly upToDateWith?: string;
  /** Set while an unfinished deploy has replaced containers, so that not all of them run this version. */
  readonly isPartlyReplaced?: true;
}

export interface FailedChange {
  /**
   * `deployed` means that the deploy succeeded and a service has failed since, perhaps for another reason.
   * `rollback-due` means that the rollback of the change waits, runs or has failed.
   */
  readonly state: 'undeployed' | 'rollback-due' | 'rolled-back' | 'deployed';
  /** The commit that made the change. Null if the change came from outside git, or if git cannot be read. */
  readonly commit: CommitSummary | null;
  /** The images that the change replaces under the same name, each as `IMAGE: OLD → NEW`. Absent if there are none. */
  readonly images?: readonly string[];
  /** What started the change's deploy, if that is known. */
  readonly causes?: readonly RunCause[];
}

/** A change in git that neither runs nor has failed in a deploy. */
export interface WaitingChange {
  /** `invalid` cannot be deployed, and `removal` takes the stack out of git. */
  readonly state: 'valid' | 'invalid' | 'removal';
  /** The commit that made the change. */
  readonly commit: CommitSummary;
  /** Set if the change returns to the version that the stack is rolled back to, so that its deploy changes nothing. */
  readonly isRevert?: true;
  /** Set if the last deploy of this change has failed, also in its rehearsal, or if its services crashed afterwards. */
  readonly hasFailed?: true;
  /** Says until when the stack's deploy window is closed. The change waits for the window even if every hold ends. */
  readonly closedWindow?: string;
}

export interface StandingRollback {
  /** The revision that runs instead of git's. */
  readonly to: string;
  /** The commit that made the version at `to`, if it is older. */
  readonly commitId?: string;
  /** Set if `to` is the revision of a restore, which git does not have. */
  readonly restored?: RestoredVersion;
  /** Whether the rollback lasts until the stack is resumed, whatever is committed. */
  readonly isHeld: boolean;
  /** Whether the rollback has been deployed. */
  readonly isDone: boolean;
  /** Says to which version the stack was rolled back, and why. */
  readonly message: string;
}

export interface SummaryFacts {
  readonly stack: string;
  readonly running: RunningVersion | null;
  readonly failed: FailedChange | null;
  readonly waiting: WaitingChange | null;
  readonly conditions: readonly Condition[];
  /** The stored Ready condition, which keeps a failure while `conditions` show its retry. */
  readonly storedReady?: Condition | undefined;
  readonly attempt: Attempt | null;
  /** The error of the last run that failed at the attempt's version. */
  readonly lastFailure?: Pick<Condition, 'message' | 'sinceMs'> | undefined;
  /** The stored holds that are in effect. */
  readonly holds: readonly Hold[];
  /** The `suspend` of stack.yaml, while it is in effect. */
  readonly declaredSuspension?: Pick<Hold, 'reason' | 'untilMs'> | undefined;
  readonly rollback: StandingRollback | null;
  /** Set if the rollback has also rejected the change that waits, which was pushed before it. */
  readonly isWaitingRejected?: boolean;
  /** Set if git's newest commit was compared with the version that runs, and declares the same. */
  readonly isSameAsGit?: boolean;
  readonly hasArchive?: boolean;
  readonly startHold: HoldFacts | null;
  readonly request?: RequestActivity | undefined;
  /** What an unfinished restore or request needs in order to go on, if it has stalled. */
  readonly stalledWork?: string | null;
  /** The newest commit that may be deployed. Absent if git was not read. */
  readonly newest?: string | undefined;
}
