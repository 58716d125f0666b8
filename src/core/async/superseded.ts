// Ends the work of a deploy that a newer revision has superseded.
import { Fault } from '../fault.ts';

export const SUPERSEDED_MESSAGE = 'superseded by another commit, a rollback, or a changed secret or host file';

/** The error of a run that was superseded by a newer revision or stopped by the operator. */
export const createSupersededFault = (why?: string): Fault =>
  new Fault('CANCELLED', why ?? SUPERSEDED_MESSAGE, { data: { outcome: 'superseded', ...(why && { why }) } });

/** Runs work that is safe to abort at any moment. Its signal also aborts with `superseded`. */
export async function runUntilSuperseded<T>(
  signal: AbortSignal,
  superseded: AbortSignal | undefined,
  work: (signal: AbortSignal) => Promise<T> | T,
): Promise<T> {
  if (!superseded) return work(signal);
  try {
    superseded.throwIfAborted();
    return await work(AbortSignal.any([signal, superseded]));
  } catch (error) {
    throw superseded.aborted && !signal.aborted ? createSupersededFault() : error;
  }
}
