// Shows the progress of a backup or restore on one line of the terminal, which each update overwrites.
import type { Call } from '../app/call.ts';
import { oneLine } from '../core/escape-text.ts';
import { formatTransfer } from '../core/transfer.ts';
import type { Io } from './io.ts';

const CLEAR_LINE = '\r\u001b[K';

/** Returns `call` unchanged if stderr is not a terminal, so that the progress comes as occasional lines. */
export function withTransferLine({ screen }: Pick<Io, 'screen'>, call: Call): Call {
  if (!screen) return call;
  let isShown = false;
  const clear = (): void => {
    if (isShown) screen.write(CLEAR_LINE);
    isShown = false;
  };
  return {
    ...call,
    note(line) {
      clear();
      call.note(line);
    },
    onTransfer(progress) {
      if (progress === null) return clear();
      const figures = `: ${formatTransfer(progress)}`;
      // A line that wraps cannot be overwritten. Some terminals report a width of 0.
      const width = (screen.columns || 80) - 1;
      const activity = oneLine(progress.activity).slice(0, Math.max(0, width - figures.length));
      screen.write(`${CLEAR_LINE}${`${activity}${figures}`.slice(0, width)}`);
      isShown = true;
    },
  };
}
