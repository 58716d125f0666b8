// Shows the progress of a deploy: what each stack is doing, every step with --verbose, or NDJSON.

import { oneLine } from '../core/escape-text.ts';
import { isContainerStart, isRedundantProgress } from '../core/status/compose-progress.ts';
import type { Observer } from '../engine/observer.ts';
import type { Flag, Flags } from './command.ts';
import type { Io } from './io.ts';
import { formatElapsed } from './views/status.ts';

export const VERBOSE_FLAG: Flag = {
  type: 'boolean',
  short: 'v',
  help: 'print every step, including those that had nothing to do',
};

const SILENCE_MS = 30_000;

/** Text progress marks a failed step but omits its error, which the command prints once, with its code and help. */
export async function createProgressObserver(io: Io, flags: Flags): Promise<Observer> {
  if (flags['output'] === 'ndjson') {
    const { ndjsonObserver } = await import('../engine/observers/ndjson.ts');
    return ndjsonObserver({ write: (line) => io.print(line.trimEnd()) });
  }
  if (flags['verbose'] !== true) return createActivityObserver(io);
  const { lineObserver } = await import('../engine/observers/line.ts');
  return lineObserver({ write: (line) => io.log(line.trimEnd()), hideErrors: true });
}

/** Prints a line for each thing that a stack does. After a silence, it names the stacks that are still busy. */
function createActivityObserver(io: Io): Observer {
  const running = new Map<string, { readonly sinceMs: number; lastLine: string }>();
  const isTerminal = Number.isFinite(io.width);
  let silence: NodeJS.Timeout | undefined;
  const getElapsed = (stack: string): string => formatElapsed(Date.now() - (running.get(stack)?.sinceMs ?? 0));
  const print = (line: string): void => {
    io.log(line);
    silence?.refresh();
  };
  const listRunning = (): void =>
    io.log(`still deploying ${[...running.keys()].map((stack) => `${stack} (${getElapsed(stack)})`).join(', ')}`);
  return {
    onRunStart() {
      silence = setInterval(listRunning, SILENCE_MS).unref();
    },
    onTargetStart: (_phase, stack) => void running.set(stack, { sinceMs: Date.now(), lastLine: '' }),
    onNote(_phase, stack, step, _slot, line) {
      const state = running.get(stack);
      // Each replica of a service announces the same change, so a repeated line is dropped.
      if (!state || line === state.lastLine || isRedundantProgress(step, line)) return;
      if (isTerminal && isContainerStart(line)) return;
      state.lastLine = line;
      print(`${stack}: ${oneLine(line)}`);
    },
    onStepEnd(_phase, stack, step, _slot, outcome) {
      if (outcome === 'failed')
        print(`${stack}: ${io.stderrPainter.paint('red', 'failed')} after ${getElapsed(stack)}, in step ${step}`);
    },
    onTargetEnd(_phase, stack, _slot, error) {
      if (!error) print(`${stack}: ${io.stderrPainter.paint('green', 'done')} in ${getElapsed(stack)}`);
      running.delete(stack);
    },
    onRunEnd: () => clearInterval(silence),
  };
}
