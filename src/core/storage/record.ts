// What Windlass remembers of a stack's storage: the mounts that it last saw, and the data that has dropped out of them.
import type { Finding } from './compare-storage.ts';
import { formatLocation, isSameLocation, isUnnamed, type Location } from './location.ts';
import type { Use } from './uses.ts';

export interface RecordedUse extends Use {
  /** Set once a deploy has begun that was planned to remove this mount. */
  readonly isLeaving?: true;
}

/** Data that a service no longer gets. It is shown until it is acknowledged, gone or mounted again. */
export interface LeftBehind extends Pick<Use, 'service' | 'target' | 'location'> {
  /** `undone` data was written during a restore that failed. It names no service or target. */
  readonly kind: Finding['kind'] | 'vanished' | 'undone';
  /** For data that has vanished, the last archive that holds it, or null if none was found. */
  readonly archive?: string | null;
  readonly replacement: Finding['replacement'];
  /** The relative paths below the location that stay in use. */
  readonly except: readonly string[];
  readonly message: string;
  /** The service runs on other storage although no commit asked for that, so the stack is not Ready. */
  readonly isUnplanned: boolean;
  readonly revision: string;
  readonly sinceMs: number;
}

export interface StorageRecord {
  /** When the engine showed `uses`. */
  readonly atMs: number;
  /** The stack's mounts. They stay recorded after their containers are removed, so that the data is not forgotten. */
  readonly uses: readonly RecordedUse[];
  readonly leftBehind: readonly LeftBehind[];
  /** The stack has `onDataLeft: allow`, which a prune needs to know after the declaration is gone. */
  readonly allowsDeletion?: true;
  /**
   * The data that the operator has copied to a new location, as an unfinished deploy has confirmed, and the services
   * that the deploy kept stopped then.
   */
  readonly copies?: {
    readonly originals: readonly Location[];
    readonly attemptAtMs: number;
    readonly stopped: readonly string[];
  };
}

/** A pending change of the record. Evaluating a stack only reads, so the code that reports its status stores this. */
export interface StorageUpdate {
  readonly before: StorageRecord | null;
  readonly after: StorageRecord;
}

/** Whether the volume that a service gets instead is new and empty, or already exists. Undefined if that is unknown. */
export type ReplacementState = 'empty' | 'existing' | undefined;

export function describeFinding(
  { kind, service, target, location, replacement }: Pick<LeftBehind, 'kind' | 'replacement' | keyof Where>,
  state?: ReplacementState,
): string {
  const { swarmNode, ...onAnyNode } = location;
  const host = swarmNode === undefined ? '' : ` on ${swarmNode}`;
  const data = `${formatLocation(onAnyNode)} with the data of ${service} (${target})`;
  if (kind === 'deleted') return `${data} is deleted with its task${host}`;
  const fate = kind === 'replaced' ? `is no longer mounted there${host}` : `is left behind${host}`;
  if (!replacement) return `${data} ${fate}`;
  return `${data} ${fate}; ${replacement.service} gets ${state ? `the ${state} ` : ''}${formatLocation(replacement.location)}`;
}

export const describeMove = ({ service, target, location }: Where, from: string): string =>
  `the new image of ${service} keeps its data in a new, empty volume at ${target}, and not in ${formatLocation(location)} (${from})`;

export const describeDeletion = ({ service, target, location }: Where): string =>
  `${formatLocation(location)} (${target} of ${service})`;

export const DELETION_CURE =
  'from then on, mount a named volume there, or set `onDataLeft: allow` if the data is disposable';

type Where = Pick<Use, 'service' | 'target' | 'location'>;

/** Storage without a known name, such as an anonymous volume, is identified by its service and target. */
export function isSameData(a: Where, b: Where): boolean {
  return isUnnamed(a.location) && isUnnamed(b.location)
    ? a.service === b.service && a.target === b.target
    : isSameLocation(a.location, b.location);
}

export const formatAcknowledge = (stack: string): string => `windlass stack acknowledge ${stack}`;

/** Returns why the stack is not Ready, or null if its services have their data. */
export function describeUnplanned(stack: string, notices: readonly LeftBehind[]): string | null {
  const messages = notices.filter(({ isUnplanned }) => isUnplanned).map(({ message }) => message);
  if (messages.length === 0) return null;
  return `${messages.join('; ')}; bring the data back, or run \`${formatAcknowledge(stack)}\``;
}

export const isVolume = (location: Location): location is Extract<Location, { kind: 'volume' }> =>
  location.kind === 'volume';
