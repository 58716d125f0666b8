// Joins each stack's archives with its failed backups and its drills, from the store's index and the stored state.
import { Fault } from '../../core/fault.ts';
import type { RunRecord } from '../../core/status/event.ts';
import { type BackupStatus, getBackupStatus } from '../../operations/backup/backup-schedule.ts';
import type { OperationContext } from '../../operations/context.ts';
import { findUnscheduledFailure, getProtection, type Protection } from '../../operations/protection/protection.ts';
import { getDrillStatus } from '../../operations/restore/drill/drill-schedule.ts';
import type { LastDrill } from '../../state/records/drill.ts';
import { isTemporaryStack } from '../../state/synthetic-commits.ts';
import { requireStack } from '../stacks/lookup.ts';
import { type ArchiveSummary, listArchives, listArchivesWithCommits } from './list.ts';

/** Only this many of the newest backups and drills are searched. */
const MAX_SEARCHED_RUNS = 1_000;
/** The most archives, and the most runs, of one timeline. */
const MAX_ENTRIES = { oneStack: 500, allStacks: 30 };

export type BackupRun = Pick<RunRecord, 'id' | 'trigger' | 'outcome' | 'message' | 'startedAtMs' | 'endedAtMs'> & {
  readonly operation: 'backup' | 'drill';
  /** Set for a drill that succeeded, but with an archive that leaves out data. */
  readonly isPartial: boolean;
};

export interface StackTimeline {
  readonly stack: string;
  /** False if only archives of the stack are left. */
  readonly isDeployed: boolean;
  /** Null if the stack is not deployed, or if another one has replaced it. */
  readonly protection: Protection | null;
  readonly status: BackupStatus | null;
  /** When the last backup was taken. A safety archive is none. */
  readonly lastBackupMs: number | null;
  /** The error of the last backup, if it has failed. */
  readonly failure: string | null;
  readonly lastDrill: LastDrill | null;
  /** A cron expression. */
  readonly drillSchedule: string | null;
  /** Absent for UTC. */
  readonly drillTimezone?: string;
  /** The newest archives, newest first. */
  readonly archives: readonly ArchiveSummary[];
  readonly archiveCount: number;
  /** The recent drills, and the recent backups that have created no archive, newest first. */
  readonly runs: readonly BackupRun[];
}

export interface BackupTimelines {
  /** Every stack that is deployed or has an archive, sorted by ID. */
  readonly stacks: readonly StackTimeline[];
  /** Group archives, and unreadable archives whose stack is unknown. */
  readonly otherArchives: readonly ArchiveSummary[];
  /** Why the archives are unknown, or null. */
  readonly fault: { readonly code: string; readonly message: string; readonly help: string } | null;
}

/**
 * Returns the backup timeline of one stack or of all. If the archive store cannot be read, the error is returned in
 * `fault`, so that the failed backups that it causes are still shown.
 */
export async function listTimelines(
  ctx: OperationContext,
  { stack: only }: { readonly stack?: string | undefined },
): Promise<BackupTimelines> {
  const { store, state } = ctx.deps;
  let fault: BackupTimelines['fault'] = null;
  // Finding the commits reads git, and only the timeline of one stack shows them.
  const list = only === undefined ? listArchives : listArchivesWithCommits;
  const listed = await list(ctx, { stack: only, allStores: true }).catch((error: unknown) => {
    if (!(error instanceof Fault)) throw error;
    fault = { code: error.code, message: error.message, help: error.help };
    return [];
  });
  const archives = Map.groupBy(listed, (archive) => (archive.kind === 'archive' ? archive.stack : archive.wasOf));
  if (only !== undefined && !archives.has(only) && fault === null) await requireStack(ctx, only);
  const history = store.runs({ stack: only, operations: ['backup', 'drill'], limit: MAX_SEARCHED_RUNS });
  const runs = Map.groupBy(history, ({ stack }) => stack);
  const deployed = new Set(
    store.allApplied().flatMap((applied) => (isTemporaryStack(state, applied) ? [] : applied.stack)),
  );
  const names =
    only === undefined ? new Set([...deployed, ...archives.keys()].filter((name) => name !== null)) : [only];
  const limit = only === undefined ? MAX_ENTRIES.allStacks : MAX_ENTRIES.oneStack;
  const stacks = [...names].sort().map((stack) => ({
    stack,
    isDeployed: deployed.has(stack),
    ...describeBackups(ctx, stack, archives.get(stack) ?? []),
    lastDrill: state.stack.lastDrills.get(stack),
    ...describeDrills(ctx, stack),
    archives: archives.get(stack)?.slice(0, limit) ?? [],
    archiveCount: archives.get(stack)?.length ?? 0,
    runs: (runs.get(stack) ?? []).flatMap((run) => toBackupRun(run, archives.get(stack) ?? [])).slice(0, limit),
  }));
  return { stacks, otherArchives: archives.get(null)?.slice(0, MAX_ENTRIES.oneStack) ?? [], fault };
}

function describeBackups(
  ctx: OperationContext,
  stack: string,
  archives: readonly ArchiveSummary[],
): Pick<StackTimeline, 'protection' | 'status' | 'lastBackupMs' | 'failure'> {
  const protection = getProtection(ctx.deps, stack);
  const status = getBackupStatus(ctx, stack);
  const [newestMs] = archives.flatMap((one) =>
    one.kind === 'archive' && one.purpose === 'backup' ? one.madeAtMs : [],
  );
  const lastBackupMs = status?.last?.atMs ?? newestMs ?? null;
  const failure = (status?.failing ?? findUnscheduledFailure(ctx.deps, stack))?.message ?? null;
  return { protection, status, lastBackupMs, failure };
}

function describeDrills(ctx: OperationContext, stack: string): Pick<StackTimeline, 'drillSchedule' | 'drillTimezone'> {
  const { schedule = null, timezone } = getDrillStatus(ctx, stack) ?? {};
  return { drillSchedule: schedule, ...(timezone && { drillTimezone: timezone }) };
}

function toBackupRun(run: RunRecord, archives: readonly ArchiveSummary[]): BackupRun[] {
  const { id, operation, trigger, outcome, message, startedAtMs, endedAtMs } = run;
  if (operation !== 'drill' && (operation !== 'backup' || outcome === 'succeeded')) return [];
  // A drill restores the latest backup.
  const drilled = archives.find(
    (entry) => entry.kind === 'archive' && entry.purpose === 'backup' && entry.madeAtMs <= startedAtMs,
  );
  const isPartial = outcome === 'succeeded' && drilled?.partial === true;
  return [{ id, operation, trigger, outcome, message, startedAtMs, endedAtMs, isPartial }];
}
