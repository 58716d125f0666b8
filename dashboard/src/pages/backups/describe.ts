// Turns a stack's backups into labels, tones and one ordered list of entries.

import type { ArchiveSummary } from '../../../../src/app/backups/list.ts';
import type { BackupRun, StackTimeline } from '../../../../src/app/backups/timeline.ts';
import { describeReason } from '../../../../src/core/archive/reason.ts';
import { formatSize } from '../../../../src/core/size.ts';
import { getOutcomeTime } from '../../status/labels.ts';
import type { Rating } from '../../status/protection.ts';
import type { Appearance } from '../../status/stack-status.ts';

/**
 * Returns the controller's rating of the stack's backups, unless the last archive is gone or damaged. Only this page
 * can notice that, because it lists the archive store.
 */
export function rateProtection({ protection, status, archives }: StackTimeline, hasArchiveList: boolean): Rating {
  if (!protection) return 'not-deployed';
  if (protection.state !== 'ok') return protection.state;
  if (!hasArchiveList) return 'unknown';
  const last = archives.find(({ id }) => id === status?.last?.archive);
  return !last ? 'removed' : last.kind === 'damaged' ? 'damaged' : 'ok';
}

const RATING_REASONS: Partial<Record<Rating, string>> = {
  damaged: 'the last archive cannot be read',
  removed: 'the last archive is not in the store',
};

/** Gives the reason for this very rating, and not for another of the stack's problems. */
export const explainRating = ({ protection }: StackTimeline, rating: Rating): string =>
  protection?.warnings.find(({ kind }) => kind === rating)?.message ?? RATING_REASONS[rating] ?? '';

export interface Entry extends Appearance {
  readonly key: string;
  readonly kind: 'backup' | 'drill';
  /** Null for an archive whose manifest is unreadable. */
  readonly atMs: number | null;
  readonly detail: string;
  readonly archive: ArchiveSummary | null;
}

/** Newest first, after the unreadable archives. */
export function listEntries({ archives, runs }: Pick<StackTimeline, 'archives' | 'runs'>): readonly Entry[] {
  const entries = [...archives.map(describeArchive), ...runs.map(describeRun)];
  return entries.sort((a, b) => (b.atMs ?? Number.MAX_SAFE_INTEGER) - (a.atMs ?? Number.MAX_SAFE_INTEGER));
}

export const formatArchiveSize = ({ sizeBytes }: { readonly sizeBytes: number }): string =>
  `${formatSize(sizeBytes)} of data and configuration`;

export function describeArchive(archive: ArchiveSummary): Entry {
  const common = { key: archive.id, kind: 'backup', archive } as const;
  if (archive.kind === 'damaged')
    return { ...common, label: 'Unreadable archive', tone: 'bad', atMs: null, detail: archive.why };
  const isGroup = archive.kind === 'group';
  const name = isGroup ? `Group ${archive.group}` : archive.purpose === 'safety' ? 'Safety backup' : 'Backup';
  const contents = isGroup ? archive.members.map(({ stack }) => stack).join(', ') : formatArchiveSize(archive);
  const place = archive.store === undefined ? 'copied to' : 'only in replica';
  const copies = archive.replicas.length > 0 ? `${place} ${archive.replicas.join(', ')}` : '';
  const origin = [
    archive.reason && describeReason(archive.reason),
    archive.commitId && `commit ${archive.commitId.slice(0, 7)}`,
  ];
  const hasPassed = archive.verifiedAtMs !== null && !archive.failedDrill;
  const detail = [contents, ...origin, hasPassed && 'passed a drill', copies].filter(Boolean).join(' · ');
  const entry = { ...common, atMs: archive.madeAtMs, detail };
  if (archive.damagedAtMs !== null) return { ...entry, label: `${name}, damaged`, tone: 'bad' };
  if (archive.failedDrill) return { ...entry, label: `${name}, failed its drill`, tone: 'bad' };
  return archive.partial
    ? { ...entry, label: `${name}, partial`, tone: 'warn' }
    : { ...entry, label: name, tone: 'good' };
}

const OUTCOMES: Readonly<Record<BackupRun['outcome'], Appearance>> = {
  running: { label: 'running', tone: 'busy' },
  succeeded: { label: 'passed', tone: 'good' },
  failed: { label: 'failed', tone: 'bad' },
  interrupted: { label: 'interrupted', tone: 'warn' },
  cancelled: { label: 'cancelled', tone: 'neutral' },
  superseded: { label: 'superseded', tone: 'neutral' },
  inconclusive: { label: 'inconclusive', tone: 'warn' },
};

function describeRun(run: BackupRun): Entry {
  const { id, operation, outcome, message, isPartial } = run;
  const { label, tone }: Appearance = isPartial ? { label: 'of a partial archive', tone: 'warn' } : OUTCOMES[outcome];
  const name = operation === 'drill' ? 'Drill' : 'Backup';
  return {
    key: id,
    kind: operation,
    label: `${name} ${label}`,
    tone,
    atMs: getOutcomeTime(run),
    detail: message,
    archive: null,
  };
}

export const DRILL_RESULTS = {
  verified: { label: 'Passed', tone: 'good' },
  partial: { label: 'Partial', tone: 'warn' },
  inconclusive: { label: 'Data checked', tone: 'neutral' },
  failed: { label: 'Failed', tone: 'bad' },
} as const satisfies Record<string, Appearance>;

export const adviseFirstBackup = (schedule: string | null | undefined): string =>
  `${schedule ? 'Wait for the scheduled backup' : 'Set `backup.schedule` in `stack.yaml`'}, or back the stack up now:`;
