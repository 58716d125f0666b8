// Chooses how to show progress: live rows on a terminal, plain lines elsewhere, or NDJSON.
import type { Observer } from '../engine/observer.ts';
import type { Flag, Flags } from './command.ts';
import type { Io } from './io.ts';

export const VERBOSE_FLAG: Flag = {
  type: 'boolean',
  short: 'v',
  help: 'print every step, including those that had nothing to do',
};

/**
 * Text progress marks a failed step but omits its error, which the command prints once, with its code and help.
 * Imports only the selected renderer, to keep startup fast.
 */
export async function createProgressObserver(io: Io, flags: Flags): Promise<Observer> {
  if (flags['output'] === 'ndjson') {
    const { ndjsonObserver } = await import('../engine/observers/ndjson.ts');
    return ndjsonObserver({ write: (line) => io.print(line.trimEnd()) });
  }
  const verbose = flags['verbose'] === true;
  if (io.screen && !verbose) {
    const { liveObserver } = await import('../engine/observers/live.ts');
    return liveObserver({ stream: io.screen, hideErrors: true });
  }
  const { lineObserver } = await import('../engine/observers/line.ts');
  return lineObserver({ write: (line) => io.log(line.trimEnd()), hideIdleSteps: !verbose, hideErrors: true });
}
