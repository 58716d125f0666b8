// Reads the end of a container's log for an error report. The lines are truncated and redacted.
import type { LogLine, LogOptions } from '../../ports/container-engine.ts';
import type { Dependencies } from '../dependencies.ts';

const MAX_LINES = 20;
const MAX_LINE_LENGTH = 500;

export const readLogTail = (deps: Pick<Dependencies, 'engine' | 'redact'>, id: string): Promise<string[]> =>
  collectLogTail(deps, (options) => deps.engine.logs(id, options));

export async function collectLogTail(
  deps: Pick<Dependencies, 'redact'>,
  read: (options: LogOptions) => AsyncIterable<LogLine>,
): Promise<string[]> {
  const lines: string[] = [];
  try {
    for await (const line of read({ tail: MAX_LINES, signal: AbortSignal.timeout(5_000) })) {
      lines.push(deps.redact(line.text).slice(0, MAX_LINE_LENGTH));
      if (lines.length >= MAX_LINES) break;
    }
  } catch {
    // The container may have been removed. A missing log must not hide the error that is being reported.
  }
  return lines;
}
