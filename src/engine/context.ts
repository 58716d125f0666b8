// Builds the state that all steps of a run or a read-only probe share, and the context that is passed to each step.
import { PlanCache } from './cache.ts';
import { type Clock, systemClock } from './clock.ts';
import { DEFAULT_GRACE_MS } from './deadline.ts';
import type { ProbeOptions } from './options.ts';
import type { StepContext } from './step.ts';

export interface Shared {
  readonly signal: AbortSignal;
  readonly cache: PlanCache;
  readonly clock: Clock;
  readonly graceMs: number;
  /** Returns true once the run is cancelled or draining. No new work may start after that. */
  halted(): boolean;
  /** Returns the abort reason of the signal that halted the run. */
  reason(): unknown;
}

export function sharedFrom({ signal = new AbortController().signal, stop, ...options }: ProbeOptions): Shared {
  return {
    signal,
    cache: options.cache ?? new PlanCache(),
    clock: options.clock ?? systemClock,
    graceMs: options.graceMs ?? DEFAULT_GRACE_MS,
    halted: () => signal.aborted || stop?.aborted === true,
    reason: () => (signal.aborted ? signal.reason : stop?.reason),
  };
}

export const contextFor = (
  { cache, clock }: Shared,
  cellFields: Pick<StepContext, 'signal' | 'phase' | 'slot'> & Partial<Pick<StepContext, 'fresh' | 'note'>>,
): StepContext => ({ fresh: false, note() {}, cache, now: () => clock.now(), ...cellFields });
