// The failures that are retried only `oneShotAttempts` times, because each retry runs a job on the stack's data, or
// puts a broken container behind the name of a service that works.
import type { Fault, FaultCode } from '../fault.ts';
import { type HookPhase, isPrePhase } from '../hook/phase.ts';
import type { Attempt } from '../state/applied.ts';
import type { FaultFacts } from './outcome.ts';

/** Whether a rehearsal has kept the update from the live stack. */
export const isGateCode = (code: string): code is 'REHEARSAL_FAILED' | 'REHEARSAL_INCONCLUSIVE' =>
  code === 'REHEARSAL_FAILED' || code === 'REHEARSAL_INCONCLUSIVE';

/** Whether an operator has cancelled the deploy's rehearsal. */
export const isCancelledRehearsal = ({ code, data }: FaultFacts): boolean =>
  code === 'REHEARSAL_INCONCLUSIVE' && data?.['isCancelled'] === true;

/** The data that marks the fault of an update whose migration has run and failed. */
export type FailedMigration = Pick<Attempt, 'migrationFailedAtMs' | 'unrepeatedHooks'>;

export const isUnrepeatedMigration = ({ data }: FaultFacts): boolean => data?.['unrepeatedHooks'] !== undefined;

/**
 * A failed rehearsal is not repeated, because it would run on the same archive again. Nor is a cancelled one, or a
 * migration that may have changed data.
 */
export const getAttemptLimit = (fault: FaultFacts, oneShotAttempts: number): number =>
  fault.code === 'REHEARSAL_FAILED' || isCancelledRehearsal(fault) || isUnrepeatedMigration(fault)
    ? 1
    : oneShotAttempts;

/**
 * Whether a failure is retried only `oneShotAttempts` times. A failed post hook is retried without a limit, because it
 * may be all that ends a maintenance mode. A rehearsal that was ended by a temporary failure is also retried without a
 * limit. Its fault then has `data.cause`.
 */
export const hasLimitedAttempts = ({ code, data }: Fault): boolean =>
  (isGateCode(code) && data['cause'] === undefined) ||
  code === 'ONE_SHOT_FAILED' ||
  data['migrationFailedAtMs'] !== undefined ||
  data['isCopyRefused'] === true ||
  data['order'] === 'start-first' ||
  (code === 'HOOK_FAILED' && isPrePhase(String(data['phase']) as HookPhase));

/** Returns the attempt's last error if it is of a kind that `oneShotFailures` counts. */
export function getLimitedFault(attempt: Attempt | null): FaultFacts | null {
  if (!attempt?.lastFault) return null;
  const { code, message } = attempt.lastFault;
  const { unrepeatedHooks } = attempt;
  if (unrepeatedHooks !== undefined) return { code: code as FaultCode, message, data: { unrepeatedHooks } };
  if (attempt.isLimited)
    return { code: code as FaultCode, message, ...(attempt.isCancelled && { data: { isCancelled: true } }) };
  // Attempts that earlier versions of Windlass stored lack `isLimited`, so the error code decides.
  const isCounted = isGateCode(code) || code === 'ONE_SHOT_FAILED' || (code === 'HOOK_FAILED' && !attempt.converged);
  return isCounted ? { code, message } : null;
}
