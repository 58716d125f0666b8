// Defines the options of a probe and a run, and parses `run_options` from a document.
import type { PlanCache } from './cache.ts';
import type { Clock } from './clock.ts';
import type { Schedule } from './fan-out.ts';
import type { Journal } from './journal.ts';
import type { Observer } from './observer.ts';

export interface RunOptions {
  /** Probe and preview only: nothing is confirmed, executed or verified. */
  readonly dryRun: boolean;
  /** Phases that are neither probed nor executed. */
  readonly skipPhases: readonly string[];
}

export interface ProbeOptions extends Partial<RunOptions> {
  /** Cancels the run: no new work starts, and the signals of running steps are aborted. */
  readonly signal?: AbortSignal;
  /** Drains the run: no new work starts, and running steps finish. */
  readonly stop?: AbortSignal;
  /** Use one cache per run. A run always closes its cache, whereas a probe closes only a cache that it created. */
  readonly cache?: PlanCache;
  readonly clock?: Clock;
  /** How long a step may take to return after its deadline. The default is 5 s. */
  readonly graceMs?: number;
}

export interface ExecuteOptions extends ProbeOptions {
  readonly progress?: Observer;
  readonly journal?: Journal;
  /** The plan's ID in the journal. It defaults to the operation name. */
  readonly planId?: string;
  /** Decides when the targets of each phase start, in place of the phase's `concurrency`. */
  readonly schedule?: Schedule;
}

export class RunOptionsError extends Error {
  override readonly name = 'RunOptionsError';
}

/** Parses `{dry_run, skip_phases}`. By default everything runs. Pass `phases` to validate the phase names early. */
export function runOptionsFrom(value: unknown, phases?: readonly string[]): RunOptions {
  if (value === undefined || value === null) return { dryRun: false, skipPhases: [] };
  if (typeof value !== 'object' || Array.isArray(value)) throw new RunOptionsError('run_options must be a mapping');
  const { dry_run: dryRun = false, skip_phases: skip = [], ...others } = value as Record<string, unknown>;
  const [unknownKey] = Object.keys(others);
  if (unknownKey !== undefined)
    throw new RunOptionsError(`run_options has an unknown key "${unknownKey}"; expected dry_run or skip_phases`);
  if (typeof dryRun !== 'boolean') throw new RunOptionsError('run_options.dry_run must be true or false');
  if (!Array.isArray(skip) || !skip.every((name) => typeof name === 'string'))
    throw new RunOptionsError('run_options.skip_phases must be a list of phase names');
  if (phases) skippedPhases(phases, skip);
  return { dryRun, skipPhases: skip };
}

/** Rejects unknown names, because a typo would otherwise run the phase that was meant to be skipped. */
export function skippedPhases(phases: readonly string[], skip: readonly string[] = []): ReadonlySet<string> {
  const unknown = skip.filter((name) => !phases.includes(name));
  if (unknown.length > 0)
    throw new RunOptionsError(
      `skip_phases: unknown phase ${unknown.map((name) => `"${name}"`).join(', ')}; expected one of ${phases.map((name) => `"${name}"`).join(', ')}`,
    );
  return new Set(skip);
}
