// Defines the progress events of a run. Observers cannot affect the run, and their errors are ignored.
import type { CellOutcome, CellResult } from './step.ts';

export interface BuildObserver {
  /** Called once for each step of each phase while the plan is built. */
  onPlanning(phase: string, step: string): void;
}

export interface PhaseOutline {
  readonly name: string;
  readonly targets: number;
  readonly steps: number;
  readonly concurrency: number;
}

/** Every handler is optional. `index` is zero-based and counts skipped phases, although they emit no events. */
export interface Observer extends Partial<BuildObserver> {
  onRunStart?(operation: string, phases: readonly PhaseOutline[]): void;
  onPhaseStart?(index: number, total: number, phase: string): void;
  onTargetStart?(phase: string, targetId: string, slot: number): void;
  onStepStart?(phase: string, targetId: string, step: string, slot: number): void;
  /** A barrier's notes have the target `*` and the slot -1. */
  onNote?(phase: string, targetId: string, step: string, slot: number, line: string): void;
  onStepEnd?(
    phase: string,
    targetId: string,
    step: string,
    slot: number,
    outcome: CellOutcome,
    result: CellResult,
  ): void;
  onTargetEnd?(phase: string, targetId: string, slot: number, error?: Error): void;
  onPhaseEnd?(index: number, total: number, phase: string, error?: Error): void;
  /** This is always the last event, even if the run failed or was cancelled. */
  onRunEnd?(error?: Error): void;
}

const events = [
  'onPlanning',
  'onRunStart',
  'onPhaseStart',
  'onTargetStart',
  'onStepStart',
  'onNote',
  'onStepEnd',
  'onTargetEnd',
  'onPhaseEnd',
  'onRunEnd',
] as const satisfies readonly (keyof Observer)[];

/** Forwards each event to all observers. An error in one affects neither the others nor the run. */
export function multiplex(...observers: readonly (Observer | undefined)[]): Required<Observer> {
  const handlers: Record<string, (...args: unknown[]) => void> = {};
  for (const event of events) {
    const subscribers = observers.filter((observer) => observer !== undefined && typeof observer[event] === 'function');
    handlers[event] = (...args) => {
      for (const observer of subscribers as Record<string, (...args: unknown[]) => unknown>[]) {
        try {
          const returned = observer[event]?.(...args);
          if (returned instanceof Promise) returned.catch(() => {});
        } catch {
          // A faulty observer must not fail the run.
        }
      }
    };
  }
  return handlers as unknown as Required<Observer>;
}
