// Shows live progress on a terminal: one redrawn row per worker, with changes and failures printed above.
import { type Clock, every, systemClock, type Timer } from '../clock.ts';
import { cut, duration, oneLine, paint } from '../display.ts';
import type { Observer, PhaseOutline } from '../observer.ts';

export interface LiveOptions {
  readonly stream: { write(text: string): unknown; readonly columns?: number; readonly rows?: number };
  readonly clock?: Clock;
  /** How often the rows are redrawn; default 100 ms. */
  readonly redrawMs?: number;
  /** Marks failed steps without printing their errors, for a caller that reports errors itself. */
  readonly hideErrors?: boolean;
}

interface Row {
  readonly targetId: string;
  step: string;
  note: string;
  readonly since: number;
  changed: boolean;
}

export function liveObserver({
  stream,
  clock = systemClock,
  redrawMs = 100,
  hideErrors = false,
}: LiveOptions): Observer & {
  /**
   * Shows the cursor again. This also happens when the run ends or the process exits. It is safe to call at any time.
   */
  restore(): void;
} {
  const rows = new Map<number, Row>();
  let outlines: readonly PhaseOutline[] = [];
  let phase: { readonly title: string; readonly targets: number; readonly slots: number } | undefined;
  let finishedTargets = 0;
  let permanentLines: string[] = []; // These lines are printed once, above the live rows.
  let liveLineCount = 0; // The next redraw overwrites this many lines.
  let redrawTimer: Timer | undefined;
  let isCursorHidden = false;

  const width = () => Math.max(1, (stream.columns ?? 80) - 1); // Filling the last column would wrap the line.
  const draw = () => {
    const height = Math.max(1, (stream.rows ?? 24) - 2);
    const lines: string[] = [];
    if (phase) {
      lines.push(`${phase.title}  ${finishedTargets}/${phase.targets}`);
      const shown = phase.slots < height ? phase.slots : Math.max(0, height - 2);
      for (let slot = 0; slot < shown; slot++) lines.push(`  ${formatRow(rows.get(slot))}`);
      if (shown < phase.slots) lines.push(`  … and ${phase.slots - shown} more rows`);
    }
    const up = liveLineCount > 0 ? `\x1b[${liveLineCount}A` : '';
    stream.write(
      `${up}\r\x1b[J${[...permanentLines, ...lines.map((line) => cut(line, width()))].map((line) => `${line}\n`).join('')}`,
    );
    permanentLines = [];
    liveLineCount = lines.length;
  };
  const formatRow = (row: Row | undefined) =>
    row ? `${row.targetId}  ${row.step}  ${duration(clock.now() - row.since)}${row.note ? `  ${row.note}` : ''}` : '·';
  const addPermanentLine = (mark: '✓' | '✗', text: string) => {
    const line = cut(`${mark} ${oneLine(text)}`, width());
    permanentLines.push(paint(mark === '✓' ? 'green' : 'red', mark) + line.slice(mark.length));
  };
  const restore = () => {
    process.off('exit', restore);
    if (isCursorHidden) stream.write('\x1b[?25h');
    isCursorHidden = false;
  };

  return {
    restore,
    onRunStart(_operation, phases) {
      outlines = phases;
      isCursorHidden = true;
      process.once('exit', restore);
      stream.write('\x1b[?25l');
      redrawTimer?.cancel();
      redrawTimer = every(clock, redrawMs, draw);
    },
    onPhaseStart(index, total, name) {
      const outline = outlines[index];
      const targets = outline?.targets ?? 0;
      phase = {
        title: `[${index + 1}/${total}] ${oneLine(name)}`,
        targets,
        slots: Math.min(targets, outline?.concurrency ?? 0),
      };
      finishedTargets = 0;
      draw();
    },
    onTargetStart(_phase, targetId, slot) {
      // A schedule may run more targets at once than the phase's concurrency.
      if (phase && slot >= phase.slots) phase = { ...phase, slots: slot + 1 };
      rows.set(slot, { targetId: oneLine(targetId), step: '', note: '', since: clock.now(), changed: false });
    },
    onStepStart(_phase, _targetId, step, slot) {
      const row = rows.get(slot);
      if (row) Object.assign(row, { step: oneLine(step), note: '' });
    },
    onNote(_phase, _targetId, _step, slot, line) {
      const row = rows.get(slot);
      if (row) row.note = oneLine(line);
    },
    onStepEnd(_phase, targetId, step, slot, outcome, { executed, error }) {
      const row = rows.get(slot);
      if (row && executed) row.changed = true;
      if (outcome === 'failed')
        addPermanentLine('✗', `${targetId}  ${step}: ${hideErrors ? 'failed' : error?.message}`);
    },
    onTargetEnd(_phase, targetId, slot, error) {
      const row = rows.get(slot);
      if (row?.changed && !error) addPermanentLine('✓', `${targetId}  ${duration(clock.now() - row.since)}`);
      rows.delete(slot);
      finishedTargets++;
    },
    onPhaseEnd(_index, _total, name, error) {
      addPermanentLine(
        error ? '✗' : '✓',
        `${name}  ${finishedTargets}/${phase?.targets ?? finishedTargets}${error && !hideErrors ? `: ${error.message}` : ''}`,
      );
      phase = undefined;
      draw();
    },
    onRunEnd(error) {
      redrawTimer?.cancel();
      phase = undefined;
      rows.clear();
      if (error && !hideErrors) addPermanentLine('✗', error.message);
      draw();
      restore();
    },
  };
}
