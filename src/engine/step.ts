// Defines the building blocks of a plan: targets, steps, barriers and cell results. Each phase of a plan applies its
// steps to its targets. One step applied to one target is called a cell.
import type { PlanCache } from './cache.ts';

export type Json = null | boolean | number | string | readonly Json[] | { readonly [key: string]: Json | undefined };

/** A concrete object that steps work on. */
export interface Target<P = unknown> {
  readonly id: string;
  readonly payload: P;
}

/** What a step may change. */
export type Touches = 'nothing' | 'runtime' | 'data' | 'vault';
export const TOUCHES: readonly Touches[] = ['nothing', 'runtime', 'data', 'vault'];

export interface Check {
  readonly satisfied: boolean;
  /** Text shown in the preview. It may span several lines. */
  readonly note?: string;
  /** Machine-readable data, passed unchanged to the preview and the result. */
  readonly detail?: Json;
}

/** The context passed to every method of a step. */
export interface StepContext {
  /** Aborted when the run is cancelled and when the step's `deadlineMs` passes. The work must then end. */
  readonly signal: AbortSignal;
  readonly cache: PlanCache;
  /** True after a step has executed, when cached values are stale and must be reloaded. */
  readonly fresh: boolean;
  readonly phase: string;
  /** The worker's index in [0, concurrency), or -1 for a barrier. */
  readonly slot: number;
  /** Sends one line of progress to the observers. */
  note(line: string): void;
  /** Milliseconds since the epoch. */
  now(): number;
}

type Awaitable<T> = T | Promise<T>;

/** Establishes one condition on every target of its phase. A step contains no ordering, retry or skip logic. */
export interface Step<P = unknown> {
  readonly name: string;
  readonly title?: string;
  readonly touches: Touches;
  /** The time limit for this step on one target. It covers all methods together, from `applicable` to `verify`. */
  readonly deadlineMs?: number;
  /** Returns whether the step applies to the target. It must have no side effects. */
  applicable(ctx: StepContext, target: Target<P>): Awaitable<boolean>;
  /** Returns whether the target is in the desired state. It must be read-only, because it runs before confirmation. */
  check(ctx: StepContext, target: Target<P>): Awaitable<boolean | Check>;
  /** The only method that changes anything. */
  execute(ctx: StepContext, target: Target<P>): Awaitable<void>;
  /**
   * Throws or returns unsatisfied if `execute` missed the desired state. By default, `check` runs again with `fresh`.
   */
  // biome-ignore lint/suspicious/noConfusingVoidType: a verify that only throws returns nothing
  verify?(ctx: StepContext, target: Target<P>): Awaitable<void | boolean | Check>;
}

/** Checks an invariant over the results of all steps on all targets of a phase, and throws if it does not hold. */
export interface Barrier {
  readonly name: string;
  evaluate(ctx: StepContext, phaseName: string, results: readonly CellResult[]): Awaitable<void>;
}

/** `skipped` means not applicable, `done` executed and verified, and `cancelled` stopped before any change. */
export type CellOutcome = 'skipped' | 'satisfied' | 'done' | 'failed' | 'cancelled';

export interface CellResult {
  readonly phase: string;
  readonly targetId: string;
  readonly step: string;
  readonly outcome: CellOutcome;
  readonly skipped: boolean;
  readonly satisfied: boolean;
  /** True if `execute` was called, even if it failed. */
  readonly executed: boolean;
  readonly error?: Error;
  readonly note?: string;
  readonly detail?: Json;
  readonly elapsedMs: number;
}

/** A placeholder step that is always satisfied. */
export class NoopStep implements Step {
  readonly name: string;
  readonly touches = 'nothing';
  constructor(name: string) {
    this.name = name;
  }
  applicable() {
    return true;
  }
  check() {
    return true;
  }
  execute() {}
}

export const asCheck = (result: boolean | Check): Check =>
  typeof result === 'object' ? result : { satisfied: result === true };
