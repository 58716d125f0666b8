// Moves the write-ahead log of a stopped PostgreSQL server past all that its archive may hold.
import { ADVANCE_LOG, ARCHIVES_LOG, LOG_ADVANCED, nameNextSegment } from '../../core/databases/write-ahead-log.ts';
import { oneLine } from '../../core/escape-text.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { Dependencies } from '../dependencies.ts';
import { runTool, type Tool } from './side-container.ts';

export interface StoppedServer extends Omit<Tool, 'command'> {
  /** Null for the image's own data directory. */
  readonly directory: string | null;
}

export interface LogOutcome {
  readonly isAdvanced: boolean;
  /** What the operator must know. */
  readonly status: string;
}

export const describeLogFailure = (reason: string): LogOutcome => ({
  isAdvanced: false,
  status: `not moved forward (${reason}); if the server archives its log, give it an empty archive, or the log will fill the disk`,
});

/** Returns null for a server that does not archive its log, whose files stay as they are. */
export async function advanceLog(
  deps: Dependencies,
  desired: Desired,
  { directory, ...tool }: StoppedServer,
  signal: AbortSignal,
): Promise<LogOutcome | null> {
  const segment = nameNextSegment(deps.clock.nowMs());
  const command = ['sh', '-euc', ADVANCE_LOG, 'windlass', segment, directory ?? ''];
  const { exitCode, output } = await runTool(deps, desired, { ...tool, command }, signal);
  if (exitCode === 0 && !output.includes(ARCHIVES_LOG)) return null;
  if (exitCode === 0 && output.includes(LOG_ADVANCED))
    return { isAdvanced: true, status: 'continues under names that its archive does not have; take a new base backup' };
  const reason = output.findLast((line) => line !== ARCHIVES_LOG) ?? `exit code ${exitCode}`;
  return describeLogFailure(deps.redact(oneLine(reason)).slice(0, 200));
}
