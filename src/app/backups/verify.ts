// Checks the signatures and digests of archives.
import { asFault, type Fault } from '../../core/fault.ts';

/** An archive that could not be read. Its integrity is unknown, and the remaining archives are still verified. */
export interface UnreadableArchive {
  readonly id: string;
  readonly fault: { readonly code: Fault['code']; readonly message: string; readonly help: string };
}

/** Rethrows the error after a cancellation, so that the remaining archives are skipped. */
export function toUnreadableArchive(error: unknown, id: string, signal: AbortSignal): UnreadableArchive {
  if (signal.aborted) throw error;
  const { code, message, help } = asFault(error, 'ARCHIVE_FAILED');
  return { id, fault: { code, message, help } };
}
