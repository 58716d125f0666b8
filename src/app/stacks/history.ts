// Lists past deploys and other runs.

import { ignoreFault } from '../../core/fault.ts';
import type { CommitSummary, RestoredVersion } from '../../core/state/revision.ts';
import { BACKUP_OPERATIONS, type LaterFailure, type RunRecord } from '../../core/status/event.ts';
import type { OperationContext } from '../../operations/context.ts';
import { readCurrentFleet } from '../../operations/source/current-fleet.ts';
import { findLastChange } from '../../operations/source/last-change.ts';
import { findLaterFailures } from '../../operations/status/failing-versions.ts';
import { withRestoredVersion } from '../../state/restored-revisions.ts';
import { requireStack } from './lookup.ts';

export interface HistoryInput {
  /** By default, all stacks. */
  readonly stack?: string | undefined;
  readonly limit: number;
  /** Lists only this many backups and drills, so that they push no deploy out of view. */
  readonly maxBackups?: number | undefined;
}

export interface RunSummary extends RunRecord {
  /** The last commit up to `revision` that changed the stack. Absent if it cannot be read. */
  readonly commit?: CommitSummary;
  /** Set if `revision` is that of a restore, and so no commit of the repository. */
  readonly restored?: RestoredVersion;
  /** Set if the deploy succeeded, but its version got into a crash loop or was rolled back afterwards. */
  readonly laterFailure?: LaterFailure;
}

/** Returns the newest runs first. An unknown stack is an error, not an empty history. */
export async function listRuns(ctx: OperationContext, input: HistoryInput): Promise<readonly RunSummary[]> {
  const runs = selectRuns(ctx, input);
  if (runs.length === 0 && input.stack !== undefined) await requireStack(ctx, input.stack);
  // The stored runs must be shown even if git cannot be read.
  const fleet = runs.length === 0 ? undefined : (await readCurrentFleet(ctx).catch(ignoreFault))?.fleet;
  const summaries: RunSummary[] = [];
  const laterFailures = new Map<string, ReadonlyMap<string, LaterFailure>>();
  for (const run of runs) {
    const laterFailure = laterFailures
      .getOrInsertComputed(run.stack, (stack) => findLaterFailures(ctx.deps, stack))
      .get(run.id);
    const commit = await findLastChange(ctx, fleet, run.stack, run.revision);
    summaries.push(
      withRestoredVersion(ctx.deps.state, { ...run, ...(commit && { commit }), ...(laterFailure && { laterFailure }) }),
    );
  }
  return summaries;
}

function selectRuns({ deps }: OperationContext, { stack, limit, maxBackups }: HistoryInput): readonly RunRecord[] {
  const newest = deps.store.runs({ stack, limit, withJobs: true });
  const firstOmitted = newest.filter(({ operation }) => BACKUP_OPERATIONS.includes(operation))[maxBackups ?? limit];
  if (!firstOmitted) return newest;
  const shown = newest.slice(0, newest.indexOf(firstOmitted));
  const others = deps.store.runs({ stack, limit, withJobs: true, exceptOperations: BACKUP_OPERATIONS });
  return [...shown, ...others.filter(({ id }) => !shown.some((run) => run.id === id))].slice(0, limit);
}
