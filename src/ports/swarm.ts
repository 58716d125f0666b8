// The Swarm that a node manages. Failures are Faults, and a removal succeeds if the object is already gone.
import type { SwarmFileKind } from '../core/swarm/desired.ts';
import type { NamedSpec, ObservedSwarm, ServiceSpec, SwarmService, SwarmTask } from '../core/swarm/objects.ts';
import type { RegistryImage } from '../core/swarm/platforms.ts';
import type { LogLine, LogOptions } from './container-engine.ts';

/** Checks, before each use of a Swarm manager, that it belongs to the cluster that is recorded for the node. */
export interface ClusterCheck {
  /** Whether a cluster is recorded for the node. */
  isKnown(): boolean;
  /** Throws SWARM_CHANGED to refuse the manager. `isOwn` is set for the node's own engine. */
  verify(manager: { readonly clusterId: string; readonly address: string; readonly isOwn: boolean }): void;
}

export interface Swarm {
  /** Throws instead of returning a partial result, also if the engine is no manager or the cluster has no quorum. */
  observe(signal?: AbortSignal): Promise<ObservedSwarm>;
  /** Reads only the tasks, which is much cheaper than `observe`. */
  listTasks(signal: AbortSignal): Promise<readonly SwarmTask[]>;
  /**
   * Calls `onChange` once connected, and then for the events of services, nodes, configs and secrets. It ends when the
   * stream does.
   */
  watch(onChange: () => void, signal: AbortSignal): Promise<void>;
  /** Returns the ID that the node's own engine has in its Swarm, also on a worker, or null if it is in none. */
  readNodeId(signal?: AbortSignal): Promise<string | null>;
  /** Like `ContainerEngine.readRegistryDigest`, for whichever manager answers. */
  readRegistryDigest(image: string, signal: AbortSignal): Promise<string>;
  /**
   * Fetches an image's manifest, which counts as a pull. Returns null if the registry cannot tell. `note` receives the
   * registry's refusal and whose login was used, which a node that is refused later does not report.
   */
  resolveImage(reference: string, signal: AbortSignal, note?: (line: string) => void): Promise<RegistryImage | null>;
  /** Passes on the registry credentials of the image. Returns the ID. */
  createService(spec: ServiceSpec, signal: AbortSignal): Promise<string>;
  /** Passes on the registry credentials of the image. Returns false if the service has changed since it was observed. */
  updateService(
    service: Pick<SwarmService, 'ID' | 'Version'>,
    spec: ServiceSpec,
    signal: AbortSignal,
  ): Promise<boolean>;
  removeService(id: string, signal: AbortSignal): Promise<void>;
  createNetwork(spec: NamedSpec, signal: AbortSignal): Promise<string>;
  /** Returns false if it is still in use. */
  removeNetwork(id: string, signal: AbortSignal): Promise<boolean>;
  createFile(kind: SwarmFileKind, spec: NamedSpec, content: Uint8Array, signal: AbortSignal): Promise<string>;
  /** Returns false if it is still in use. */
  removeFile(kind: SwarmFileKind, id: string, signal: AbortSignal): Promise<boolean>;
  /** Reads a task's output through the manager, whichever node runs it. */
  taskLogs(id: string, options: LogOptions): AsyncIterable<LogLine>;
}
