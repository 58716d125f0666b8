// Work fails with all kinds of errors when its signal aborts. This file finds the one that says who cancelled the work.
import { Fault } from '../../core/fault.ts';
import { isLeaseLost } from '../../state/lease-scope.ts';

const isCancellation = (error: unknown): boolean => error instanceof Fault && 'cancelledBy' in error.data;

/** Returns `error` itself unless the signal was aborted by the cancellation of an activity. */
export const explainAbort = (signal: AbortSignal, error: unknown): unknown =>
  isCancellation(signal.reason) && !isCancellation(error) && !isLeaseLost(error) ? signal.reason : error;
