// A message about a change of state, in the form that every kind of receiver gets.
import type { CommitSummary, RestoredVersion } from '../state/revision.ts';
import type { RunCause } from '../status/run-cause.ts';

export type NotificationLevel = 'info' | 'warning' | 'error';

/**
 * Whether the message reports a problem's end as good news. A request that fails also ends the problem that it was
 * waiting, but that must not look like a recovery.
 */
export const isRecovery = ({ status, level }: Notification): boolean => status === 'resolved' && level === 'info';

/** The generic webhook sends these fields as JSON, so they are a public format. All texts are plain and redacted. */
export interface Notification {
  /** Stays the same across retries and restarts, so that a receiver can drop a duplicate. */
  readonly id: string;
  /** When the state changed, in ISO 8601. */
  readonly time: string;
  readonly level: NotificationLevel;
  /** `firing` reports a problem, `resolved` its end, and `notice` anything else. */
  readonly status: 'firing' | 'resolved' | 'notice';
  /** What the message is about, such as `deploy` or `backup`. */
  readonly topic: string;
  /** A stable word for programs, such as `HealthCheckFailed`. */
  readonly reason: string;
  /** One line that names the subject, such as "web: deploy failed". */
  readonly title: string;
  /** The details. They may have several lines, and may quote commits and logs. */
  readonly message: string;
  readonly stack?: string;
  readonly node?: string;
  readonly request?: string;
  /** The full commit ID. */
  readonly revision?: string;
  /** Set if `revision` is that of a restore, and so no commit of the repository. */
  readonly restored?: RestoredVersion;
  /** The last commit up to `revision` that changed the stack. Absent if the message is about another change. */
  readonly commit?: CommitSummary;
  /** What started the deploy that the message is about, or the last one before an outage. */
  readonly causes?: readonly RunCause[];
  /** The subject's page in the dashboard. It comes from the settings, and is the only text that becomes a link. */
  readonly url?: string;
}
