// The desired state of a Swarm stack, in a form that can be stored and in the form that is sent to the cluster.
import type { NamedSpec, ServiceSpec } from './objects.ts';

export type SwarmFileKind = 'config' | 'secret';

export interface DesiredSwarmService {
  /** The service's name in the Compose file. */
  readonly key: string;
  /** The spec with a salted digest in place of each value that may be a secret. */
  readonly spec: ServiceSpec;
}

export interface DesiredSwarmFile {
  readonly kind: SwarmFileKind;
  /** The name in the Compose file. */
  readonly key: string;
  /** The config's or secret's spec, without its content. Unless it is external, its name changes with its content. */
  readonly spec: NamedSpec;
  readonly isExternal: boolean;
  /** The SHA-256 of the content, only for a config that is readable in git. */
  readonly contentDigest?: string;
}

/** A port that the Compose file binds to one address of the host. */
export interface AddressedPort {
  readonly service: string;
  readonly address: string;
  /** As `formatPortKey` spells it. */
  readonly port: string;
}

/** The desired services, networks, configs and secrets of a stack. It has no secret values, so it can be stored. */
export interface DesiredSwarm {
  readonly services: readonly DesiredSwarmService[];
  readonly networks: readonly { readonly spec: NamedSpec; readonly isExternal: boolean }[];
  readonly files: readonly DesiredSwarmFile[];
  /**
   * The ports whose host address Swarm ignores. Absent in older records, and not part of the digests.
   * @hidden
   */
  readonly addressedPorts?: readonly AddressedPort[];
}

/** The specs and file contents that are sent to the cluster. They may contain secrets, so they stay in memory. */
export interface SwarmModel {
  /** By the service's name in the Compose file. */
  readonly services: ReadonlyMap<string, ServiceSpec>;
  /** The content of the configs and secrets, by their name in the cluster. */
  readonly contents: ReadonlyMap<string, Uint8Array>;
}
