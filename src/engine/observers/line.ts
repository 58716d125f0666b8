// Logs progress without a terminal: a line for each note and for each step that ends on a target, and a periodic list
// of the running steps.
import { type Clock, every, systemClock, type Timer } from '../clock.ts';
import { duration, oneLine } from '../display.ts';
import { CancelledError } from '../fan-out.ts';
import type { Observer } from '../observer.ts';

export interface LineOptions {
  /** Receives each line without a trailing newline. */
  readonly write: (line: string) => void;
  readonly clock?: Clock;
  /** How often to list the running steps. The default is 10 s. */
  readonly heartbeatMs?: number;
  /** Omits the steps that neither executed nor failed. */
  readonly hideIdleSteps?: boolean;
  /** Marks failed steps without printing their errors, for a caller that reports errors itself. */
  readonly hideErrors?: boolean;
}

export function lineObserver({
  write,
  clock = systemClock,
  heartbeatMs = 10_000,
  hideIdleSteps = false,
  hideErrors = false,
}: LineOptions): Observer {
  const runningBySlot = new Map<number, { readonly label: string; readonly since: number }>();
  let heartbeat: Timer | undefined;
  let phase = '';
  const print = (text: string) => write(oneLine(text));
  return {
    onRunStart() {
      heartbeat?.cancel();
      heartbeat = every(clock, heartbeatMs, () => {
        if (runningBySlot.size === 0) return;
        const rows = [...runningBySlot.values()].map(
          ({ label, since }) => `${label} (${duration(clock.now() - since)})`,
        );
        print(`[${phase}] still running: ${rows.join(', ')}`);
      });
    },
    onPhaseStart(_index, _total, name) {
      phase = name;
    },
    onStepStart(_phase, targetId, step, slot) {
      runningBySlot.set(slot, { label: `${targetId} ${step}`, since: clock.now() });
    },
    onNote(name, targetId, step, _slot, line) {
      print(`[${name}] ${targetId} ${step}: ${line}`);
    },
    onStepEnd(name, targetId, step, slot, outcome, { error, executed, note, elapsedMs }) {
      runningBySlot.delete(slot);
      if (hideIdleSteps && !executed && outcome !== 'failed') return;
      const status = outcome === 'skipped' ? 'not applicable' : outcome;
      const detail = error && hideErrors ? undefined : (error?.message ?? note);
      print(`[${name}] ${targetId} ${step}: ${status} (${duration(elapsedMs)})${detail ? `: ${detail}` : ''}`);
    },
    onRunEnd(error) {
      heartbeat?.cancel();
      runningBySlot.clear();
      if (error && hideErrors) return;
      // A cancellation is not a failure, and its message already starts with "cancelled".
      const message = error instanceof CancelledError ? error.message : `failed: ${error?.message}`;
      print(error ? message : 'done');
    },
  };
}
