// Turns any error that a command throws into a message and an exit code.
import { Fault } from '../core/fault.ts';
import type { Diagnostic } from '../core/spec/diagnostic.ts';
import { UsageError } from '../core/usage-error.ts';
import { CancelledError, DeclinedError } from '../engine/pipeline.ts';
import { EXIT, toExitCode } from './exit-codes.ts';
import type { Io } from './io.ts';
import { formatDiagnostic } from './views/diagnostic.ts';
import { formatFault } from './views/fault.ts';

/** Prints the error to stderr and returns the exit code. */
export function reportError(io: Io, error: unknown): number {
  const { stderrPainter } = io;
  if (error instanceof UsageError) {
    io.log(`${stderrPainter.paint('red', 'error[USAGE]')}: ${error.message}`, { level: 'error', code: 'USAGE' });
    return EXIT.usage;
  }
  if (error instanceof DeclinedError) {
    io.log('declined: nothing was changed');
    return EXIT.declined;
  }
  if (error instanceof CancelledError)
    return reportError(io, new Fault('CANCELLED', 'the command was cancelled before it finished'));
  if (error instanceof Fault) {
    io.log(formatFault(stderrPainter, error), { level: 'error', code: error.code });
    return toExitCode(error);
  }
  if (error instanceof Error && 'diagnostics' in error) {
    for (const diagnostic of error.diagnostics as readonly Diagnostic[])
      io.log(formatDiagnostic(stderrPainter, diagnostic), { level: diagnostic.severity, code: diagnostic.code });
    return EXIT.usage;
  }
  io.log(
    `${stderrPainter.paint('red', 'error[BUG]')}: ${error instanceof Error ? (error.stack ?? error.message) : String(error)}\n  help     this is a bug in Windlass; please report it with the lines above`,
    { level: 'error', code: 'BUG' },
  );
  return EXIT.failed;
}
