// The input of a diff, and the state that its steps share.

import type { Applied } from '../state/applied.ts';
import type { CreatedRecord } from '../state/created.ts';
import type { Desired, MountedContent } from '../state/desired.ts';
import type { ImageSelection } from '../state/image-pin.ts';
import type { ObservedContainer, ObservedNetwork } from '../state/observed.ts';
import type { Cause, Change, Repair } from './change.ts';
import type { ObservedIndex } from './observed-index.ts';

export interface DiffInput {
  readonly desired: Desired;
  readonly index: ObservedIndex;
  readonly applied: Applied | null;
  /** The config hashes and resource limits that containers really had when Windlass created them. */
  readonly created?: readonly CreatedRecord[] | undefined;
  /** By default, every service runs what its tag points to. */
  readonly images?: ImageSelection;
  readonly adopt: boolean;
  /**
   * Whether a deploy of this desired state is running or has failed. Windlass then owns the containers, even though it
   * has recorded no successful deploy.
   */
  readonly attempted: boolean;
  /** An unfinished deploy of another desired state has changed containers, and this diff undoes it. */
  readonly isReverting?: boolean;
  /** The one-shots that failed in a rollback without stopping it. They are not started again. */
  readonly failedOneShots?: readonly string[] | undefined;
  /** The completed one-shots that run again if they have no container. */
  readonly dueOneShots?: readonly string[] | undefined;
  /** The services for which an operator has asked for new containers. */
  readonly recreates?: readonly string[] | undefined;
  /** All services of the Compose files, including those whose profile is not enabled. */
  readonly declaredServices?: readonly string[] | undefined;
  /** Reads a service's `x-windlass.stopForOneShots`, which is not part of the desired state. */
  readonly stopsForOneShots?: (service: string) => boolean | undefined;
  /** Absolute paths of the mounted files that were edited after Windlass wrote them. */
  readonly edited: readonly string[];
  /**
   * The digests of the mounted files for which each service was last restarted or signalled, even in an unfinished or
   * failed deploy. Defaults to those of the last successful deploy.
   */
  readonly reloaded?: Reloaded | undefined;
}

/**
 * By service, the digests of the mounts whose change restarts or signals the service. A container's labels cannot
 * change, so they cannot track this content.
 */
export type Reloaded = Readonly<Record<string, readonly Pick<MountedContent, 'target' | 'digest'>[]>>;

/** This is only a warning, because another stack may create the resource before this one is deployed. */
export const formatMissingExternal = (kind: 'network' | 'volume', name: string): string =>
  `external ${kind} ${name} does not exist; unless another stack creates it, run: docker ${kind} create ${name}`;

export type AddChange = (repair: Repair, cause: Cause, rest: Partial<Change> & { name: string }) => void;

export function addChangesTo(changes: Change[]): AddChange {
  const blank = { service: '', id: null, detail: '', fields: [], argument: '', aliases: [] };
  return (repair, cause, rest) => void changes.push({ repair, cause, ...blank, ...rest });
}

export interface NetworkDiff {
  /** The networks that Compose must recreate. Attached services are recreated too, or they would lose their aliases. */
  readonly changed: ReadonlySet<string>;
  /** The networks that have the expected hash label but different options. Compose does not detect this. */
  readonly altered: ReadonlySet<string>;
  /** The old networks that must go before a new one can be created, each with the names of those new ones. */
  readonly displaced: ReadonlyMap<ObservedNetwork, readonly string[]>;
  readonly idByName: ReadonlyMap<string, string>;
}

export interface ServiceContext extends DiffInput {
  readonly containers: readonly ObservedContainer[];
  readonly add: AddChange;
  readonly warnings: string[];
  readonly network: NetworkDiff;
  /** The services that get new containers in this diff. */
  readonly recreated: Set<string>;
  /** The services that have a container started or restarted in this diff. */
  readonly started: Set<string>;
  /** The containers that remain as replicas, by service. */
  readonly kept: Map<string, readonly ObservedContainer[]>;
}
