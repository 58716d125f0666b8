// Shows the progress of a backup or restore on one line of the terminal, which each update overwrites.

import type { Call } from '../app/call.ts';
import { oneLine } from '../core/escape-text.ts';
import { formatTransfer, type TransferProgress } from '../core/transfer.ts';
import type { CommandContext } from './command.ts';
import type { Io } from './io.ts';

const CLEAR_LINE = '\r\u001b[K';

/** How many of the hidden steps are printed after a failure. */
const MAX_RECALLED_STEPS = 40;

type Screen = NonNullable<Io['screen']>;

/** Returns `call` unchanged if stderr is not a terminal, so that the progress comes as occasional lines. */
export const withTransferLine = ({ screen }: Pick<Io, 'screen'>, call: Call): Call =>
  screen ? showOnLine(new ProgressLine(screen), call) : call;

/**
 * Runs `work` with its routine steps on the progress line, so that only warnings and the result stay on the screen. The
 * steps are printed after all if the work throws or `hasFailed`, because they then show how far it came.
 */
export async function withHiddenSteps<T>(
  { io, flags, call }: Pick<CommandContext, 'io' | 'flags' | 'call'>,
  work: (call: Call) => Promise<T>,
  hasFailed: (result: T) => boolean = () => false,
): Promise<T> {
  if (flags['verbose']) return work(withTransferLine(io, call));
  const line = io.screen && new ProgressLine(io.screen);
  let steps: readonly string[] = [];
  const onStep = (step: string): void => {
    steps = [...steps, step].slice(-MAX_RECALLED_STEPS);
    line?.showStep(step);
  };
  try {
    const result = await work({ ...(line ? showOnLine(line, call) : call), onStep });
    if (!hasFailed(result)) steps = [];
    return result;
  } finally {
    line?.clear();
    for (const step of steps) call.note(step);
  }
}

const showOnLine = (line: ProgressLine, call: Call): Call => ({
  ...call,
  note(text) {
    line.clear();
    call.note(text);
  },
  onTransfer: (progress) => line.showTransfer(progress),
});

class ProgressLine {
  readonly #screen: Screen;
  #shown: 'nothing' | 'step' | 'transfer' = 'nothing';

  constructor(screen: Screen) {
    this.#screen = screen;
  }

  showStep(step: string): void {
    this.#write(step, '');
    this.#shown = 'step';
  }

  showTransfer(progress: TransferProgress | null): void {
    if (progress !== null) {
      this.#write(progress.activity, `: ${formatTransfer(progress)}`);
      this.#shown = 'transfer';
    } else if (this.#shown === 'transfer') this.clear();
  }

  clear(): void {
    if (this.#shown !== 'nothing') this.#screen.write(CLEAR_LINE);
    this.#shown = 'nothing';
  }

  #write(text: string, figures: string): void {
    // A line that wraps cannot be overwritten. Some terminals report a width of 0.
    const width = (this.#screen.columns || 80) - 1;
    const activity = oneLine(text).slice(0, Math.max(0, width - figures.length));
    this.#screen.write(`${CLEAR_LINE}${`${activity}${figures}`.slice(0, width)}`);
  }
}
