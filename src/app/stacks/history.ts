// Lists past deploys and other runs.
import { ignoreFault } from '../../core/fault.ts';
import type { CommitSummary } from '../../core/state/revision.ts';
import type { RunRecord } from '../../core/status/event.ts';
import type { OperationContext } from '../../operations/context.ts';
import { readCurrentFleet } from '../../operations/source/current-fleet.ts';
import { findLastChange } from '../../operations/source/last-change.ts';
import { requireStack } from './lookup.ts';

export interface HistoryInput {
  /** By default, all stacks. */
  readonly stack?: string | undefined;
  readonly limit: number;
}

export interface RunSummary extends RunRecord {
  /** The last commit up to `revision` that changed the stack. Absent if it cannot be read. */
  readonly commit?: CommitSummary;
}

/** Returns the newest runs first. An unknown stack is an error, not an empty history. */
export async function listRuns(ctx: OperationContext, { stack, limit }: HistoryInput): Promise<readonly RunSummary[]> {
  const runs = ctx.deps.store.runs({ stack, limit, withJobs: true });
  if (runs.length === 0 && stack !== undefined) await requireStack(ctx, stack);
  // The stored runs must be shown even if git cannot be read.
  const fleet = runs.length === 0 ? undefined : (await readCurrentFleet(ctx).catch(ignoreFault))?.fleet;
  const summaries: RunSummary[] = [];
  for (const run of runs) {
    const commit = await findLastChange(ctx, fleet, run.stack, run.revision);
    summaries.push(commit ? { ...run, commit } : run);
  }
  return summaries;
}
