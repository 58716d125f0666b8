// Turns a stack's backups into labels, tones and one ordered list of entries.
import type { StackCoverage } from '../../../../src/app/backups/coverage.ts';
import type { ArchiveSummary } from '../../../../src/app/backups/list.ts';
import type { BackupRun, StackTimeline } from '../../../../src/app/backups/timeline.ts';
import { formatSize } from '../../../../src/core/size.ts';
import type { Appearance } from '../../status/stack-status.ts';

/** In the order of the page: problems first. */
export const PROTECTION = {
  failing: { label: 'Failing', tone: 'bad' },
  damaged: { label: 'Archive damaged', tone: 'bad' },
  overdue: { label: 'Overdue', tone: 'bad' },
  drillFailed: { label: 'Drill failed', tone: 'bad' },
  partial: { label: 'Partial', tone: 'warn' },
  missing: { label: 'Never backed up', tone: 'warn' },
  pending: { label: 'Not due yet', tone: 'neutral' },
  unknown: { label: 'Unknown', tone: 'neutral' },
  ok: { label: 'Backed up', tone: 'good' },
  removed: { label: 'Not deployed', tone: 'neutral' },
  stateless: { label: 'No data', tone: 'neutral' },
} as const satisfies Record<string, Appearance>;
export type Protection = keyof typeof PROTECTION;

/** The stored status covers scheduled backups only, so a failed manual one is taken from the history. */
export function findFailure({ status, runs, archives }: StackTimeline): string | null {
  if (status?.failing) return status.failing.message;
  const failed = runs.find(({ operation, outcome }) => operation === 'backup' && outcome === 'failed');
  const latestMs = Math.max(status?.last?.atMs ?? 0, ...archives.map(getCreationMs));
  return failed && failed.startedAtMs > latestMs ? failed.message : null;
}

const getCreationMs = (archive: ArchiveSummary): number => (archive.kind === 'damaged' ? 0 : archive.madeAtMs);

/** `coverage` is undefined while it loads. Without `hasArchiveList`, the store could not be read. */
export function rateProtection(
  timeline: StackTimeline,
  coverage: StackCoverage | undefined,
  hasArchiveList: boolean,
): Protection {
  const { isDeployed, status, lastDrill, archives } = timeline;
  if (!isDeployed) return 'removed';
  if (findFailure(timeline) !== null) return 'failing';
  const latest = archives.find(({ id }) => id === status?.last?.archive) ?? archives[0];
  if (latest && (latest.kind === 'damaged' || latest.damagedAtMs !== null)) return 'damaged';
  if (status?.state === 'overdue') return 'overdue';
  if (lastDrill?.outcome === 'failed') return 'drillFailed';
  const hasUncoveredMount = coverage?.mounts.some((mount) => mount.status === 'uncovered');
  if (latest) return latest.partial || hasUncoveredMount ? 'partial' : 'ok';
  if (status?.state === 'pending') return 'pending';
  if (!hasArchiveList || !coverage || coverage.fault) return 'unknown';
  return coverage.mounts.some((mount) => mount.status !== 'excluded') ? 'missing' : 'stateless';
}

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

export function describeArchive(archive: ArchiveSummary): Entry {
  const common = { key: archive.id, kind: 'backup', archive } as const;
  if (archive.kind === 'damaged')
    return { ...common, label: 'Unreadable archive', tone: 'bad', atMs: null, detail: archive.why };
  const isGroup = archive.kind === 'group';
  const name = isGroup ? `Group ${archive.group}` : archive.purpose === 'safety' ? 'Safety backup' : 'Backup';
  const contents = isGroup ? archive.members.map(({ stack }) => stack).join(', ') : formatSize(archive.sizeBytes);
  const copies = archive.replicas.length > 0 ? `copied to ${archive.replicas.join(', ')}` : '';
  const detail = [contents, archive.verifiedAtMs === null ? '' : 'passed a drill', copies].filter(Boolean).join(' · ');
  const entry = { ...common, atMs: archive.madeAtMs, detail };
  if (archive.damagedAtMs !== null) return { ...entry, label: `${name}, damaged`, tone: 'bad' };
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

function describeRun({ id, operation, outcome, message, startedAtMs, isPartial }: BackupRun): Entry {
  const { label, tone }: Appearance = isPartial ? { label: 'of a partial archive', tone: 'warn' } : OUTCOMES[outcome];
  const name = operation === 'drill' ? 'Drill' : 'Backup';
  return {
    key: id,
    kind: operation,
    label: `${name} ${label}`,
    tone,
    atMs: startedAtMs,
    detail: message,
    archive: null,
  };
}

export const DRILL_RESULTS = {
  verified: { label: 'Passed', tone: 'good' },
  partial: { label: 'Partial', tone: 'warn' },
  failed: { label: 'Failed', tone: 'bad' },
} as const satisfies Record<string, Appearance>;
