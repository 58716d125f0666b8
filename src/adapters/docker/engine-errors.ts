// Maps the error messages of Docker and Compose to Faults. The first matching pattern wins.
import { Fault, type FaultCode, type FaultData } from '../../core/fault.ts';

interface ErrorRule {
  readonly pattern: RegExp;
  readonly code: FaultCode;
  /** Fixed data for the Fault. The pattern's named groups are added to it. */
  readonly data?: FaultData;
}

const ERROR_RULES: readonly ErrorRule[] = [
  {
    pattern: /cannot connect to the docker daemon|error during connect:|failed to connect to the docker api/i,
    code: 'ENGINE_UNREACHABLE',
  },
  { pattern: /no such image: (?<image>\S+)/i, code: 'IMAGE_MISSING' },
  { pattern: /pull access denied for (?<image>[^\s,]+)/i, code: 'IMAGE_MISSING' },
  {
    pattern: /manifest for (?<image>\S+) not found|manifest unknown|repository (?<repository>\S+) not found/i,
    code: 'IMAGE_MISSING',
  },
  // This is the wording of the containerd image store.
  { pattern: /failed to resolve reference "(?<image>[^"]+)": \S+: not found/i, code: 'IMAGE_MISSING' },
  { pattern: /bind for (?:(?<hostIp>\S+):)?(?<port>\d+) failed: port is already allocated/i, code: 'PORT_TAKEN' },
  {
    pattern: /listen (?<protocol>tcp|udp|sctp)[46]? (?<hostIp>\S*):(?<port>\d+): bind: address already in use/i,
    code: 'PORT_TAKEN',
  },
  {
    pattern: /failed to bind host port (?:for )?(?<hostIp>\S*?):(?<port>\d+)[:/].*address already in use/i,
    code: 'PORT_TAKEN',
  },
  { pattern: /exposing port (?<protocol>tcp|udp) (?<hostIp>\S*):(?<port>\d+)/i, code: 'PORT_TAKEN' },
  // The engine's address allocator writes a capital A, and the errors about ports do not.
  { pattern: /Address already in use/, code: 'PORT_TAKEN', data: { reason: 'address-taken' } },
  { pattern: /address already in use/i, code: 'PORT_TAKEN' },
  { pattern: /network (?<network>\S+) was found but has incorrect label/i, code: 'NETWORK_CONFLICT' },
  { pattern: /network (?<network>\S+) is ambiguous/i, code: 'NETWORK_CONFLICT' },
  { pattern: /volume "?(?<volume>[^\s"]+)"? exists but doesn't match configuration/i, code: 'VOLUME_CHANGED' },
  { pattern: /container (?<container>\S+) is unhealthy/i, code: 'SERVICE_UNHEALTHY' },
  {
    pattern: /service "(?<service>[^"]+)" didn't complete successfully: exit (?<exitCode>\d+)/i,
    code: 'ONE_SHOT_FAILED',
  },
  { pattern: /container (?<container>\S+) exited \((?<exitCode>\d+)\)/i, code: 'SERVICE_CRASHED' },
  { pattern: /feature require docker engine v\d|client version \S+ is too (?:new|old)/i, code: 'ENGINE_TOO_OLD' },
  {
    pattern: /container name "\/?(?<name>[^"]+)" is already in use by container "?(?<container>\w+)/i,
    code: 'ENGINE_REFUSED',
    data: { reason: 'name-taken' },
  },
  { pattern: /is paused|paused container/i, code: 'ENGINE_REFUSED', data: { reason: 'paused' } },
  {
    pattern: /bind source path does not exist: (?<path>.+)/i,
    code: 'ENGINE_REFUSED',
    data: { reason: 'mount-missing' },
  },
  {
    pattern: /non-overlapping ipv4 address pool|address pools have been fully subnetted|pool overlaps with other one/i,
    code: 'ENGINE_REFUSED',
    data: { reason: 'address-pool' },
  },
  { pattern: /no space left on device/i, code: 'ENGINE_REFUSED', data: { reason: 'disk-full' } },
];

const NUMERIC_GROUPS = new Set(['port', 'exitCode']);

/** The endpoint ID differs on every attempt. Removing it lets a repeated failure be recognised as the same one. */
const stripEndpointIds = (message: string): string => message.replace(/(on endpoint \S+) \([0-9a-f]{64}\)/g, '$1');

/** Uses the `fallback` code if no pattern matches. */
export function classifyEngineError(engineMessage: string, fallback: FaultCode, data: FaultData = {}): Fault {
  const message = stripEndpointIds(engineMessage);
  for (const rule of ERROR_RULES) {
    const match = rule.pattern.exec(message);
    if (match === null) continue;
    const named: Record<string, string | number> = {};
    for (const [name, value] of Object.entries(match.groups ?? {})) {
      if (value !== undefined && value !== '') named[name] = NUMERIC_GROUPS.has(name) ? Number(value) : value;
    }
    return new Fault(rule.code, message, { data: { ...data, ...rule.data, ...named } });
  }
  return new Fault(fallback, message, { data });
}
