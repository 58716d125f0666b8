// Recognises the errors that come from the host or another system, and so do not show that the version being deployed
// is bad.
import type { FaultCode } from '../fault.ts';
import { isOutageCode } from './fault-reason.ts';

const CIRCUMSTANCES: ReadonlySet<FaultCode> = new Set([
  'CANCELLED',
  'DISK_TIMEOUT',
  'FILES_FAILED',
  'HOST_FILE_UNREADABLE',
  'IMAGE_PULL_FAILED',
  'LOCK_HELD',
  'NOT_FOUND',
  'OVERLAY_UNAVAILABLE',
  'PLAN_STALE',
  'SECRET_STORE_FAILED',
  'USAGE',
]);

export const isCircumstance = (code: FaultCode): boolean =>
  isOutageCode(code) || CIRCUMSTANCES.has(code) || /^(?:ARCHIVE|PAYLOAD|GIT|STATE|REHEARSAL)_/.test(code);
