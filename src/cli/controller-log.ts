// Writes the controller's log to stderr, as text or as JSON lines.
import { formatLogEntry, type Log } from '../core/status/log-entry.ts';
import { UsageError } from '../core/usage-error.ts';
import { type Flags, textFlag } from './command.ts';
import type { Io } from './io.ts';

export function parseLogFormat(flags: Flags): 'text' | 'json' {
  const format = textFlag(flags, 'log-format') ?? 'text';
  if (format !== 'text' && format !== 'json') throw new UsageError(`--log-format takes text or json, not ${format}`);
  return format;
}

const PINO_LEVELS = { info: 'info', warning: 'warn', error: 'error' } as const;

/** With `json`, all later messages of `io` become JSON too, so that a log collector can parse every line. */
export async function openControllerLog(io: Io, format: 'text' | 'json'): Promise<Log> {
  if (format === 'text') return (entry) => io.log(`${new Date().toISOString()} ${formatLogEntry(entry)}`);
  const { default: pino } = await import('pino');
  io.useStructuredLog((write) => {
    const logger = pino(
      { base: null, timestamp: pino.stdTimeFunctions.isoTime, formatters: { level: (level) => ({ level }) } },
      { write },
    );
    return ({ level, stack, reason, code, message }) =>
      logger[PINO_LEVELS[level]]({ stack: stack || undefined, reason, code }, message || reason);
  });
  return ({ message, ...fields }) => io.log(message, fields);
}
