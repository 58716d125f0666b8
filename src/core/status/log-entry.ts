// An entry of the controller's log, which is written as text or as JSON.

export interface LogEntry {
  readonly level: 'info' | 'warning' | 'error';
  /** Absent or empty if the entry concerns no single stack. */
  readonly stack?: string;
  /** The event reason, if the entry reports an event. */
  readonly reason?: string;
  /** The error code, if the entry reports why the controller exits. */
  readonly code?: string;
  readonly message: string;
}

export type Log = (entry: LogEntry) => void;

/** Formats an entry as text, such as `error shop: BackupFailed: the disk is full`. */
export function formatLogEntry({ level, stack, reason, message }: LogEntry): string {
  const text = [stack, reason, message].filter(Boolean).join(': ');
  return level === 'info' ? text : `${level} ${text}`;
}

/** A container that keeps restarting prints the same line at each start. */
export function foldRepeatedLines(lines: readonly string[]): readonly string[] {
  const starts = lines.flatMap((line, index) => (line === lines[index - 1] ? [] : { line, index }));
  return starts.map(({ line, index }, position) => {
    const count = (starts[position + 1]?.index ?? lines.length) - index;
    return count > 1 && line.trim() !== '' ? `${line} (${count} times)` : line;
  });
}
