// Writes progress as NDJSON: a header with the format and version, then one object per event.
import { type Clock, systemClock } from '../clock.ts';
import type { Observer } from '../observer.ts';

export const NDJSON_HEADER = { windlass: 'plan-events', version: 1 } as const;

export interface NdjsonOptions {
  /** Receives each line without a trailing newline. */
  readonly write: (line: string) => void;
  readonly clock?: Clock;
}

export function ndjsonObserver({ write, clock = systemClock }: NdjsonOptions): Required<Observer> {
  let wroteHeader = false;
  const emit = (event: string, fields: object) => {
    if (!wroteHeader) write(JSON.stringify(NDJSON_HEADER));
    wroteHeader = true;
    write(JSON.stringify({ event, at: clock.now(), ...fields }));
  };
  const errorFields = (error: Error | undefined) =>
    error ? { error: { name: error.name, message: error.message } } : {};
  return {
    onPlanning: (phase, step) => emit('planning', { phase, step }),
    onRunStart: (operation, phases) => emit('run-start', { operation, phases }),
    onPhaseStart: (index, total, phase) => emit('phase-start', { index, total, phase }),
    onTargetStart: (phase, target, slot) => emit('target-start', { phase, target, slot }),
    onStepStart: (phase, target, step, slot) => emit('step-start', { phase, target, step, slot }),
    onNote: (phase, target, step, slot, line) => emit('note', { phase, target, step, slot, line }),
    onStepEnd: (phase, target, step, slot, outcome, { executed, elapsedMs, note, detail, error }) =>
      emit('step-end', {
        phase,
        target,
        step,
        slot,
        outcome,
        executed,
        elapsedMs,
        note,
        detail,
        ...errorFields(error),
      }),
    onTargetEnd: (phase, target, slot, error) => emit('target-end', { phase, target, slot, ...errorFields(error) }),
    onPhaseEnd: (index, total, phase, error) => emit('phase-end', { index, total, phase, ...errorFields(error) }),
    onRunEnd: (error) => emit('run-end', { ok: error === undefined, ...errorFields(error) }),
  };
}
