// Writes and reads the history message of a successful backup. It links an unreadable archive to its stack, so the
// stored text must not change.
import type { RunRecord } from '../../core/status/event.ts';

export const formatBackupRunMessage = (archive: string): string => `archive ${archive.slice(0, 12)}`;

/** Returns a function that finds the stack whose backup, among `runs`, created an archive. */
export function indexBackupRuns(
  runs: readonly Pick<RunRecord, 'operation' | 'message' | 'stack'>[],
): (archive: string) => string | null {
  const stacks = new Map(runs.filter((run) => run.operation === 'backup').map((run) => [run.message, run.stack]));
  return (archive) => stacks.get(formatBackupRunMessage(archive)) ?? null;
}
