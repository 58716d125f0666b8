// Folds the failed attempts at one change into one row of the history.
import type { RunSummary } from '../../../../src/app/stacks/history.ts';

/** The operations that the controller retries. A run of any other operation always gets its own row. */
const RETRIED = ['deploy', 'rollback', 'heal', 'backup', 'uninstall'];

/** Newest first. */
export type Attempts = [RunSummary, ...RunSummary[]];

/** An unrelated commit changes a retry's revision, but neither its digest nor the commit that changed the stack. */
const isSameChange = (a: RunSummary, b: RunSummary): boolean =>
  a.digest === b.digest && (a.commit?.id ?? a.revision) === (b.commit?.id ?? b.revision);

/**
 * Returns the run that a row shows, which is the newest attempt. Only the changes and their causes come from the first
 * one, because a retry lists only the changes that were still left to make.
 */
export function mergeAttempts(attempts: Attempts): RunSummary {
  const [newest] = attempts;
  const { changes, causes } = attempts.at(-1) ?? newest;
  return { ...newest, changes, ...(causes && { causes }) };
}

/** Takes the newest run first. A backup or heal between two attempts does not separate them, but a rollback does. */
export function foldRuns(runs: readonly RunSummary[]): readonly Attempts[] {
  const rows: Attempts[] = [];
  const open = new Map<string, Attempts>();
  for (const run of runs) {
    const row = open.get(run.operation);
    if (row && run.outcome === 'failed' && isSameChange(row[0], run)) {
      row.push(run);
      continue;
    }
    const attempts: Attempts = [run];
    rows.push(attempts);
    if (run.operation === 'deploy' || run.operation === 'rollback') open.clear();
    if (run.outcome === 'failed' && RETRIED.includes(run.operation)) open.set(run.operation, attempts);
    else open.delete(run.operation);
  }
  return rows;
}
