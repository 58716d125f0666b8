// The slow work that runs on a stack, and the words in which statuses and errors name it.

export interface Activity {
  readonly kind: 'backup' | 'drill' | 'rehearsal' | 'job';
  /** The name of a job. */
  readonly job?: string;
  /** What started the work, as in the history. */
  readonly trigger: string;
  readonly sinceMs: number;
  /** Set once a backup has read all its data, and only stores it. */
  readonly isStoring?: boolean;
  /** False for the backups of a restore or a move, which depend on them. */
  readonly isCancellable: boolean;
  /** Set if the work has been cancelled, and is still cleaning up. */
  readonly isEnding?: boolean;
}

export const nameActivity = ({ kind, job }: Pick<Activity, 'kind' | 'job'>): string =>
  job === undefined ? `a ${kind}` : `job ${job}`;

export const formatSince = (sinceMs: number): string => `since ${new Date(sinceMs).toISOString().slice(0, 19)}Z`;

/** For example `a backup has been running since 2026-01-05T03:00:00Z`. */
export const describeActivity = (activity: Pick<Activity, 'kind' | 'job' | 'sinceMs'>): string =>
  `${nameActivity(activity)} has been running ${formatSince(activity.sinceMs)}`;
