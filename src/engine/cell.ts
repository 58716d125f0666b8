// Runs one step on one target: applicable, check, execute, verify. Errors are returned in the result, never thrown.
import { contextFor, type Shared } from './context.ts';
import { DeadlineError, openDeadline } from './deadline.ts';
import { type Journal, type JournalOutcome, record } from './journal.ts';
import type { Observer } from './observer.ts';
import { asCheck, type CellOutcome, type CellResult, type Check, type Step, type Target } from './step.ts';
import { asError } from './thrown.ts';

/** The step executed, but verification did not find the desired state. */
export class VerifyError extends Error {
  override readonly name = 'VerifyError';
  constructor(step: string, targetId: string, note?: string) {
    super(`${step} on ${targetId} is not satisfied after executing${note ? `: ${note}` : ''}`);
  }
}

/** The state that all steps of a run share, on all targets. */
export interface Run extends Shared {
  readonly plan: string;
  readonly journal: Journal | undefined;
  readonly observer: Required<Observer>;
}

export async function runCell<P>(
  run: Run,
  phase: string,
  step: Step<P>,
  target: Target<P>,
  slot: number,
): Promise<CellResult> {
  const startedAt = run.clock.now();
  run.observer.onStepStart(phase, target.id, step.name, slot);
  const deadline = openDeadline(step, target.id, run);
  let isRunning = true;
  let executed = false;
  let check: Check = { satisfied: false };
  const ctx = contextFor(run, {
    signal: deadline.signal,
    phase,
    slot,
    note: (line) => {
      if (isRunning) run.observer.onNote(phase, target.id, step.name, slot, line);
    },
  });
  const journal = (event: 'start' | 'end', outcome: JournalOutcome, error?: Error) => {
    const entry = { plan: run.plan, phase, target: target.id, step: step.name, event, outcome, at: run.clock.now() };
    return record(run.journal, error ? { ...entry, error: error.message } : entry);
  };

  /**
   * Executes and verifies the step. Call it after the start is journaled. It first checks again whether the run was
   * halted, which may have happened during that write.
   */
  const executeAndVerify = async (): Promise<CellOutcome> => {
    if (run.halted()) return 'cancelled';
    await deadline.call(() => {
      executed = true;
      return step.execute(ctx, target);
    });
    const fresh = { ...ctx, fresh: true };
    const returned = await deadline.call(() => (step.verify ? step.verify(fresh, target) : step.check(fresh, target)));
    const verification =
      returned === undefined && step.verify ? { satisfied: true } : asCheck(returned as boolean | Check);
    if (!verification.satisfied) throw new VerifyError(step.name, target.id, verification.note);
    // Prefer the note from verify, which describes the actual result rather than the planned change.
    if (step.verify && verification.note) check = { ...check, note: verification.note };
    return 'done';
  };

  const runLifecycle = async (): Promise<CellOutcome> => {
    if (!(await deadline.call(() => step.applicable(ctx, target)))) return 'skipped';
    check = asCheck(await deadline.call(() => step.check(ctx, target)));
    if (check.satisfied) return 'satisfied';
    if (run.halted()) return 'cancelled';
    await journal('start', 'started');
    let outcome: CellOutcome;
    try {
      outcome = await executeAndVerify();
    } catch (thrown) {
      const error = asError(thrown);
      const hasEnded = !(error instanceof DeadlineError) || error.workEnded;
      // The step's error is more useful to the caller than a failure to journal it.
      await journal('end', hasEnded ? 'failed' : 'unknown', error).catch(() => {});
      throw error;
    }
    await journal('end', outcome === 'done' ? 'done' : 'cancelled');
    return outcome;
  };

  let outcome: CellOutcome;
  let error: Error | undefined;
  try {
    outcome = await runLifecycle();
  } catch (thrown) {
    outcome = 'failed';
    error = asError(thrown);
  }
  isRunning = false;
  deadline.close();
  const result: CellResult = {
    phase,
    targetId: target.id,
    step: step.name,
    outcome,
    skipped: outcome === 'skipped',
    satisfied: outcome === 'satisfied',
    executed,
    ...(error && { error }),
    ...(check.note !== undefined && { note: check.note }),
    ...(check.detail !== undefined && { detail: check.detail }),
    elapsedMs: run.clock.now() - startedAt,
  };
  run.observer.onStepEnd(phase, target.id, step.name, slot, outcome, result);
  return result;
}
