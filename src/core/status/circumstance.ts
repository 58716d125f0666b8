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

const PASSING_CODES: ReadonlySet<string> = new Set<FaultCode>([
  'ARCHIVE_FAILED',
  'ARCHIVE_STORE_GONE',
  'ARCHIVE_UNREACHABLE',
  'DISK_TIMEOUT',
  'DNS_FAILED',
  'ENGINE_TIMEOUT',
  'GIT_UNREACHABLE',
  'LOCK_HELD',
  'PAYLOAD_FAILED',
  'PAYLOAD_STALLED',
  'REPOSITORY_LOCKED',
  'SECRET_STORE_FAILED',
]);

/** How the engine refuses a definition, or a proxy or plugin forbids a call, which it would do every time. */
const LASTING_REFUSAL =
  /does not exist|pool overlaps|executable file not found|no such file|unable to find user|invalid |forbidden|authorization denied/i;
/** How a container is refused the namespace of another that has crashed, which is no trouble of the engine. */
const CRASHED_PEER = /cannot join|is restarting|shares the network/i;
/** How Compose reports an engine that is overloaded or restarting. */
const ENGINE_TROUBLE =
  /deadline exceeded|connection reset|broken pipe|\bEOF\b|i\/o timeout|internal server error|bad gateway|unavailable/i;

/** Whether the engine or a store has failed in a way that may be over at the next try. */
export function isPassingFailure({ code, message }: { readonly code: string; readonly message: string }): boolean {
  if (code === 'ENGINE_REFUSED') return !LASTING_REFUSAL.test(message) && !CRASHED_PEER.test(message);
  if (code === 'COMPOSE_FAILED') return ENGINE_TROUBLE.test(message);
  return isOutageCode(code as FaultCode) || PASSING_CODES.has(code);
}

/** Whether the engine has no subnet left for a new network. The wording depends on its version. */
export const lacksSubnets = ({ message }: { readonly message: string }): boolean =>
  /non-overlapping ipv4 address pool|address pools have been fully subnetted/i.test(message);

/** Whether Compose has failed on an error of the engine that is not known to come every time. */
export const isEngineSlip = ({ code, message }: { readonly code: string; readonly message: string }): boolean =>
  code === 'COMPOSE_FAILED' &&
  /response from daemon/i.test(message) &&
  isPassingFailure({ code: 'ENGINE_REFUSED', message });

/** Whether a backup cannot get at the data at all, such as a volume on a Swarm node that is not configured. */
export const isOutOfReach = (code: FaultCode): boolean =>
  code === 'SWARM_NODE_UNKNOWN' || code === 'VOLUME_AMBIGUOUS' || code === 'PAYLOAD_NO_WAY';
