// Converts the errors of payload transfers to Faults.
import { Fault } from '../../core/fault.ts';
import { toAbortFault } from '../docker/api/client.ts';
import { ProcessError } from '../process/run.ts';

/**
 * Converts system errors to Faults and returns programming errors unchanged. Cancellation takes precedence over any
 * error that it caused.
 */
export function mapPayloadError(error: unknown, signal: AbortSignal): unknown {
  if (signal.aborted) return toAbortFault(signal);
  const isSystemError = error instanceof ProcessError || (error instanceof Error && 'code' in error);
  if (error instanceof Fault || !isSystemError) return error;
  const { code } = error as NodeJS.ErrnoException;
  const isFull = code === 'ENOSPC' || code === 'EDQUOT';
  return new Fault(isFull ? 'PAYLOAD_NO_SPACE' : 'PAYLOAD_FAILED', error.message, { cause: error });
}

export const withFaults = <T>(work: Promise<T>, signal: AbortSignal): Promise<T> =>
  work.catch((error: unknown) => Promise.reject(mapPayloadError(error, signal)));
