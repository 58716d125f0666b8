// The state that the engine reports for all projects, reduced to the fields that reconciliation needs.

import type { Fault } from '../fault.ts';
import type { VolumeBacking } from '../storage/location.ts';
import type { Cover } from '../storage/mount-table.ts';
import type { NamedSpec, ObservedSwarm } from '../swarm/objects.ts';
import type { Resources } from './desired.ts';
import type { NetworkClaims } from './network-claims.ts';
import type { RetiredMark } from './retired-mark.ts';

export type ContainerState = 'created' | 'running' | 'paused' | 'restarting' | 'removing' | 'exited' | 'dead';

/** The fields that need an inspect call. They are read once per container and again after each event about it. */
export interface ContainerDetail {
  /** The image name that the container was created with. Once that tag has moved, the engine lists the ID instead. */
  readonly imageName?: string;
  /** The host name, if it is the short ID of another container. */
  readonly inheritedHostname?: string;
  readonly resources: Resources;
  /** The container's aliases, by network name. */
  readonly aliases: Readonly<Record<string, readonly string[]>>;
  /** The fixed IP addresses that it was connected with, by network name. */
  readonly addresses?: Readonly<Record<string, readonly string[]>>;
  /**
   * The containers whose namespaces or volumes this one joined at creation. They stay listed after they are removed.
   */
  readonly shares: readonly { readonly what: 'network' | 'pid' | 'ipc' | 'volumes'; readonly id: string }[];
  /** The ID of the container's first process on the engine's host, while it runs. */
  readonly pid?: number;
  readonly startedAt: string;
  readonly finishedAt: string;
  readonly restartCount: number;
  readonly oomKilled: boolean;
  /** Set if the container's process has exited, whatever the engine's list of containers says. */
  readonly exit?: { readonly state: 'exited' | 'dead' | 'restarting'; readonly code: number };
  /** What the last health check printed, if it failed. Like a log, it is not redacted. */
  readonly healthCheck?: string;
  /** The engine removes the container when it stops, as after `docker run --rm`. */
  readonly autoRemove?: true;
  /** By target, the subpaths of the volumes that are mounted only in part. Absent if there are none. */
  readonly subpaths?: Readonly<Record<string, string>>;
  readonly error: string;
}

/** A folder that a container has mounted, and over which the host has mounted something else since. */
export interface CoveredMount extends Cover {
  readonly target: string;
  /** Some of the files that the container may have written there, or null if the folder cannot be read. */
  readonly files: readonly string[] | null;
}

export interface ObservedContainer {
  readonly id: string;
  /** The name without the engine's leading `/`. */
  readonly name: string;
  readonly project: string;
  readonly service: string;
  /** The replica number, starting at 1. It is 0 if the label is missing. */
  readonly number: number;
  readonly oneOff: boolean;
  /** Empty if the label is missing, in which case Compose ignores the container. */
  readonly configHash: string;
  readonly state: ContainerState;
  readonly health: 'none' | 'starting' | 'healthy' | 'unhealthy';
  /** Null if the container is running or was never started. */
  readonly exitCode: number | null;
  readonly image: string;
  readonly imageId: string;
  readonly workingDir: string;
  readonly labels: Readonly<Record<string, string>>;
  /** `ips` are the container's current addresses in that network. */
  readonly networks: readonly { readonly name: string; readonly id: string; readonly ips?: readonly string[] }[];
  readonly mounts: readonly {
    readonly kind: string;
    readonly name: string;
    readonly source: string;
    readonly destination: string;
    readonly isReadOnly?: true;
  }[];
  readonly createdAtMs: number;
  readonly ports: readonly {
    readonly hostIp: string;
    readonly published: number;
    readonly target: number;
    readonly protocol: string;
  }[];
  /**
   * The published TCP ports of a running container that have no listener. Only set if other ports of the engine are
   * seen listening on this host.
   */
  readonly deafPorts: readonly number[];
  /** Absent if there are none, or if this process cannot see the processes of the engine's host. */
  readonly coveredMounts?: readonly CoveredMount[];
  /** The container's last exit followed a manual `kill` or `stop`. */
  readonly stoppedByHand: boolean;
  readonly detail: ContainerDetail | null;
}

export interface ObservedNetwork {
  readonly id: string;
  readonly name: string;
  readonly project: string;
  readonly key: string;
  readonly configHash: string;
  readonly internal: boolean;
  readonly claims?: NetworkClaims;
  /** The Engine API body that would create the network again. Only a network that was made by hand has it. */
  readonly spec?: NamedSpec;
}

export interface ObservedVolume {
  readonly name: string;
  readonly project: string;
  readonly key: string;
  readonly configHash: string;
  /** The Swarm stack that created the volume. */
  readonly namespace?: string;
  /** The volume was created by a restore. */
  readonly isRestored?: true;
  /** Absent for a volume that the engine or a plugin stores itself. */
  readonly backing?: VolumeBacking;
  readonly isInMemory?: true;
  /** Set only for a volume whose data the engine stores itself, and so deletes with it. */
  readonly createdAt?: string;
  /** The volume holds no data, and marks a project as moved away. */
  readonly retired?: RetiredMark;
}

export interface ObservedImage {
  readonly id: string;
  readonly tags: readonly string[];
  readonly digests: readonly string[];
  /** The tags by which controllers keep the image on the engine. They are not among `tags`. */
  readonly keepTags?: readonly string[];
  readonly labels: Readonly<Record<string, string>>;
  readonly builtAtMs?: number;
}

export interface Observed {
  readonly atMs: number;
  readonly containers: readonly ObservedContainer[];
  /** Set if `containers` has only those of these projects. It then says nothing about any other container. */
  readonly onlyProjects?: readonly string[];
  readonly networks: readonly ObservedNetwork[];
  readonly volumes: readonly ObservedVolume[];
  readonly images: readonly ObservedImage[];
  /** The cluster that the engine manages. It is read only on a node that has a Swarm stack. */
  readonly swarm?: ObservedSwarm;
  /** Why the cluster could not be read. The rest of the observation is complete. */
  readonly swarmFault?: Fault;
  /** Why the engine could not be read, although another manager answered for its cluster. Only `swarm` is usable. */
  readonly engineFault?: Fault;
}

/** An engine event. It tells a watcher to observe `project` again, or all projects if `project` is empty. */
export interface EngineEvent {
  readonly kind: 'container' | 'network' | 'volume' | 'image';
  readonly action: string;
  readonly id: string;
  readonly project: string;
  readonly service: string;
  /** The container's name and, after a rename, its previous name. */
  readonly names: readonly string[];
  readonly atMs: number;
  readonly exitCode: number | null;
}

export const EMPTY_ENGINE: Observed = { atMs: 0, containers: [], networks: [], volumes: [], images: [] };
