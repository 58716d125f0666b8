// Maps the error messages of Docker and Compose to Faults. The first matching rule wins.

import { COMPOSE_WORDINGS } from '../../core/compose/compose-wordings.ts';
import { DOCKER_WORDINGS } from '../../core/docker-wordings.ts';
import { Fault, type FaultCode, type FaultData } from '../../core/fault.ts';
import { matchWording, type Wording } from '../../core/wording.ts';
import { REGISTRY_WORDINGS } from './registry-wordings.ts';

interface ErrorRule {
  readonly wordings: readonly Wording[];
  readonly code: FaultCode;
  /** Fixed data for the Fault. The wording's named groups are added to it. */
  readonly data?: FaultData;
}

const refusal = (wordings: readonly Wording[], reason: string): ErrorRule => ({
  wordings,
  code: 'ENGINE_REFUSED',
  data: { reason },
});

const ERROR_RULES: readonly ErrorRule[] = [
  { wordings: DOCKER_WORDINGS.unreachable, code: 'ENGINE_UNREACHABLE' },
  { wordings: [...DOCKER_WORDINGS.noImage, ...REGISTRY_WORDINGS.noImage], code: 'IMAGE_MISSING' },
  { wordings: DOCKER_WORDINGS.portTaken, code: 'PORT_TAKEN' },
  { wordings: DOCKER_WORDINGS.addressTaken, code: 'PORT_TAKEN', data: { reason: 'address-taken' } },
  { wordings: DOCKER_WORDINGS.unnamedPortTaken, code: 'PORT_TAKEN' },
  { wordings: [...COMPOSE_WORDINGS.foreignNetwork, ...DOCKER_WORDINGS.ambiguousNetwork], code: 'NETWORK_CONFLICT' },
  { wordings: COMPOSE_WORDINGS.volumeChanged, code: 'VOLUME_CHANGED' },
  { wordings: COMPOSE_WORDINGS.unhealthy, code: 'SERVICE_UNHEALTHY' },
  { wordings: COMPOSE_WORDINGS.oneShotFailed, code: 'ONE_SHOT_FAILED' },
  { wordings: COMPOSE_WORDINGS.exited, code: 'SERVICE_CRASHED' },
  { wordings: [...COMPOSE_WORDINGS.engineTooOld, ...DOCKER_WORDINGS.apiMismatch], code: 'ENGINE_TOO_OLD' },
  refusal(DOCKER_WORDINGS.nameTaken, 'name-taken'),
  refusal(DOCKER_WORDINGS.paused, 'paused'),
  refusal(DOCKER_WORDINGS.noBindSource, 'mount-missing'),
  refusal([...DOCKER_WORDINGS.noSubnetLeft, ...DOCKER_WORDINGS.subnetOverlaps], 'address-pool'),
  refusal(DOCKER_WORDINGS.diskFull, 'disk-full'),
];

const NUMERIC_GROUPS = new Set(['port', 'exitCode']);

/** The endpoint ID differs on every attempt. Removing it lets a repeated failure be recognised as the same one. */
const stripEndpointIds = (message: string): string => message.replace(/(on endpoint \S+) \([0-9a-f]{64}\)/g, '$1');

/** Uses the `fallback` code and the message as it came if no rule matches. */
export function classifyEngineError(engineMessage: string, fallback: FaultCode, data: FaultData = {}): Fault {
  const message = stripEndpointIds(engineMessage);
  for (const rule of ERROR_RULES) {
    const match = matchWording(rule.wordings, message);
    if (match === null) continue;
    const named: Record<string, string | number> = {};
    for (const [name, value] of Object.entries(match.groups ?? {})) {
      if (value !== undefined && value !== '') named[name] = NUMERIC_GROUPS.has(name) ? Number(value) : value;
    }
    return new Fault(rule.code, message, { data: { ...data, ...rule.data, ...named } });
  }
  return new Fault(fallback, message, { data });
}
