// Formats conditions as a table. The output is plain text; the CLI adds colour.
import type { Condition } from './condition.ts';

/** Formats a table with a header and one row per condition. The last column is not padded. */
export function formatConditions(conditions: readonly Condition[], nowMs: number): string {
  const rows = conditions.map((condition) => [
    condition.type,
    condition.status,
    condition.reason,
    formatAge(nowMs - condition.sinceMs),
    condition.revision.slice(0, 7),
    firstLine(condition.message),
  ]);
  const table = [['CONDITION', 'STATUS', 'REASON', 'AGE', 'REVISION', 'MESSAGE'], ...rows];
  const widths = table[0]!.map((_, column) => Math.max(...table.map((row) => row[column]!.length)));
  return table
    .map((row) =>
      row
        .map((cell, column) => cell.padEnd(widths[column]!))
        .join('  ')
        .trimEnd(),
    )
    .join('\n');
}

/** Formats an age in its largest one or two units: `42s`, `3m`, `5h12m`, `9d4h`. */
export function formatAge(ms: number): string {
  const seconds = Math.max(0, Math.floor(ms / 1_000));
  const minutes = Math.floor(seconds / 60);
  const hours = Math.floor(minutes / 60);
  const days = Math.floor(hours / 24);
  if (minutes === 0) return `${seconds}s`;
  if (hours === 0) return `${minutes}m`;
  if (days === 0) return minutes % 60 === 0 ? `${hours}h` : `${hours}h${minutes % 60}m`;
  return hours % 24 === 0 || days > 99 ? `${days}d` : `${days}d${hours % 24}h`;
}

/** Messages may quote untrusted output, whose line breaks and control characters must not reach the terminal. */
function firstLine(message: string): string {
  const [line = '', ...others] = message.trim().split(/\r?\n/);
  const clean = line.replace(/[\u0000-\u001f\u007f-\u009f]/g, ' ');
  return others.length > 0 ? `${clean} …` : clean;
}

const MAX_MESSAGE_LENGTH = 2_000;

export function shortenRevision(revision: string): string {
  return revision === '' ? 'no revision' : revision.slice(0, 7);
}

export function truncateMessage(message: string): string {
  return message.length <= MAX_MESSAGE_LENGTH ? message : `${message.slice(0, MAX_MESSAGE_LENGTH - 1)}…`;
}
