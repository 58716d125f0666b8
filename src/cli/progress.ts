// Chooses how to show progress: live rows on a terminal, plain lines elsewhere, or NDJSON.
import type { Observer } from '../engine/observer.ts';
import type { Io } from './io.ts';

/** Imports only the selected renderer, to keep startup fast. */
export async function createProgressObserver(io: Io, format: 'text' | 'ndjson'): Promise<Observer> {
  if (format === 'ndjson') {
    const { ndjsonObserver } = await import('../engine/observers/ndjson.ts');
    return ndjsonObserver({ write: (line) => io.print(line.trimEnd()) });
  }
  if (io.screen) {
    const { liveObserver } = await import('../engine/observers/live.ts');
    return liveObserver({ stream: io.screen });
  }
  const { lineObserver } = await import('../engine/observers/line.ts');
  return lineObserver({ write: (line) => io.log(line.trimEnd()) });
}
