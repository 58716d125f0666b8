// Recognises the errors that come from the host or another system, and so do not show that the version being deployed
// is bad.

import { COMPOSE_WORDINGS } from '../compose/compose-wordings.ts';
import { DOCKER_WORDINGS } from '../docker-wordings.ts';
import type { FaultCode } from '../fault.ts';
import { hasWording } from '../wording.ts';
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

/** The engine would refuse the call every time, or for as long as another container is down. */
const LASTING_REFUSALS = [
  ...DOCKER_WORDINGS.lasting,
  ...DOCKER_WORDINGS.subnetOverlaps,
  ...DOCKER_WORDINGS.noProgram,
  ...DOCKER_WORDINGS.crashedPeer,
];

/** Whether the engine or a store has failed in a way that may be over at the next try. */
export function isPassingFailure({ code, message }: { readonly code: string; readonly message: string }): boolean {
  if (code === 'ENGINE_REFUSED')
    return !hasWording(LASTING_REFUSALS, message) && !message.includes('shares the network');
  if (code === 'COMPOSE_FAILED') return hasWording(DOCKER_WORDINGS.overloaded, message);
  return isOutageCode(code as FaultCode) || PASSING_CODES.has(code);
}

/** Whether the engine has no subnet left for a new network. */
export const lacksSubnets = ({ message }: { readonly message: string }): boolean =>
  hasWording(DOCKER_WORDINGS.noSubnetLeft, message);

/** Whether Compose has failed on an error of the engine that is not known to come every time. */
export const isEngineSlip = ({ code, message }: { readonly code: string; readonly message: string }): boolean =>
  code === 'COMPOSE_FAILED' &&
  hasWording(COMPOSE_WORDINGS.fromEngine, message) &&
  isPassingFailure({ code: 'ENGINE_REFUSED', message });

/** Whether a backup cannot get at the data at all, such as a volume on a Swarm node that is not configured. */
export const isOutOfReach = (code: FaultCode): boolean =>
  code === 'SWARM_NODE_UNKNOWN' || code === 'VOLUME_AMBIGUOUS' || code === 'PAYLOAD_NO_WAY';
