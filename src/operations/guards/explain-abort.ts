// Work fails in many ways when its signal aborts. This finds the error that says who has cancelled it.
import { Fault } from '../../core/fault.ts';
import { isLeaseLost } from '../../state/lease-scope.ts';

const isCancellation = (error: unknown): boolean => error instanceof Fault && 'cancelledBy' in error.data;

/** Returns `error` itself unless the signal was aborted by the cancellation of an activity. */
export const explainAbort = (signal: AbortSignal, error: unknown): unknown =>
  isCancellation(signal.reason) && !isCancellation(error) && !isLeaseLost(error) ? signal.reason : error;
