// Makes a stopped PostgreSQL server continue its write-ahead log under later file names than any that it may already
// have archived. PostgreSQL's own log archiving usually fails on a name that exists.
//
// Windlass cannot list the log's archive, which may be anywhere. The new position is therefore derived from the clock,
// and so lies beyond that of every earlier server. A new timeline would give new names too, but it needs a history file
// that matches the archive. A move of the stopped server keeps its position, because its log has no break.
import { ADVANCE_LOG, FIND_ARCHIVING_OWNER, nameNextSegment } from '../../core/databases/write-ahead-log.ts';
import { oneLine } from '../../core/escape-text.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { Dependencies } from '../dependencies.ts';
import { runTool, type Tool } from './side-container.ts';

export interface StoppedServer extends Omit<Tool, 'command' | 'user'> {
  /** Null for the image's own data directory. */
  readonly directory: string | null;
}

export interface LogOutcome {
  readonly isAdvanced: boolean;
  /** What happened to the log and what to do next, for the operator. */
  readonly status: string;
}

/** Settings that are mounted from elsewhere cannot be read, so Windlass is not certain that the server archives. */
const ADVANCED = 'moved forward; if the server archives its log, point-in-time recovery needs a new base backup';

export const describeLogFailure = (reason: string): LogOutcome => ({
  isAdvanced: false,
  status: `not moved forward (${reason}); if the server archives its log, give it an empty archive, or the log will fill the disk`,
});

/**
 * Moves the write-ahead log on to later file names. Returns null, and changes no file, for a server that does not
 * archive its log.
 */
export async function advanceLog(
  deps: Dependencies,
  desired: Desired,
  { directory, ...tool }: StoppedServer,
  signal: AbortSignal,
): Promise<LogOutcome | null> {
  const run = (script: string, user: string, ...args: string[]) =>
    runTool(
      deps,
      desired,
      { ...tool, user, command: ['sh', '-euc', script, 'windlass', directory ?? '', ...args] },
      signal,
    );
  const found = await run(FIND_ARCHIVING_OWNER, '0');
  const owner = found.output.find((line) => /^\d+:\d+$/.test(line));
  if (found.exitCode === 0 && owner === undefined) return null;
  const { exitCode, output } =
    owner === undefined ? found : await run(ADVANCE_LOG, owner, nameNextSegment(deps.clock.nowMs()));
  if (exitCode === 0) return { isAdvanced: true, status: ADVANCED };
  return describeLogFailure(deps.redact(oneLine(output.at(-1) ?? `exit code ${exitCode}`)).slice(0, 200));
}
