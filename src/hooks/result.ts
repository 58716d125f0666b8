// Converts the stored state of a finished hook run to a result and, if it failed, a Fault.
import { Fault } from '../core/fault.ts';
import type { HookOutcome } from '../core/hook/chart.ts';
import { findFailedCommand, type HookState, isCleanupDue, runKey } from '../core/hook/run-state.ts';

export interface HookResult {
  readonly outcome: HookOutcome;
  /** True if the phase succeeded or halted, so that the operation can continue. */
  readonly isSuccessful: boolean;
  readonly state: HookState;
  /** The error to throw if the phase was not successful. */
  readonly fault: Fault | null;
}

export function toHookResult(state: HookState): HookResult {
  if (!state.ended) throw new Error(`hook run ${runKey(state.run)} has not finished`);
  const { outcome } = state.ended;
  return { outcome, isSuccessful: outcome === 'succeeded' || outcome === 'halted', state, fault: toFault(state) };
}

/** Whether a hook has failed and left nothing behind that other work must wait for, such as a job that may still run. */
export const hasHookFailed = (fault: Fault | null): boolean =>
  fault?.code === 'HOOK_FAILED' || fault?.data['isStartRefused'] === true;

/** How many log lines of the failed action the error includes. The stored log has the rest. */
const ERROR_LOG_LINES = 10;

function toFault(state: HookState): Fault | null {
  const { ended, run, unrestored, records } = state;
  if (!ended) return null;
  const { outcome, message } = ended;
  const data = { stack: run.stack, phase: run.phase, outcome };
  const ran = isCleanupDue(state) ? null : findFailedCommand(state);
  const label = `${run.phase} of ${run.stack}`;
  switch (outcome) {
    case 'succeeded':
    case 'halted':
      return null;
    case 'failed': {
      const last = records.at(-1);
      const log = last?.result === 'failed' ? last.tail.slice(-ERROR_LOG_LINES) : [];
      const read = last ? { read: `windlass hooks log ${run.stack} ${run.phase} ${last.id}` } : {};
      const command = last?.result === 'failed' &&
        last.exitCode !== null && { action: last.id, exitCode: last.exitCode };
      return new Fault('HOOK_FAILED', `${label} failed: ${message}`, {
        data: { ...data, ...read, ...command, ...ran, log },
      });
    }
    case 'cancelled':
    case 'superseded':
      return new Fault('CANCELLED', `${label} was ${outcome}`, {
        data: message === '' ? data : { ...data, why: message },
      });
    case 'restoreFailed': {
      const services = unrestored.map((failure) => `${failure.service}=${failure.captured}`);
      const cure = 'remove the cause, on the host or with a commit, and run `windlass apply`';
      const refused = isCleanupDue(state) ? {} : { isStartRefused: true, cure };
      return new Fault('RESTORE_FAILED', `${label}: ${message}`, { data: { ...data, services, ...refused, ...ran } });
    }
  }
}
