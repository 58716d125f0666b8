// The result of a diff: each change with its cause and smallest repair. It is printed as JSON and contains no secrets.

export const VOLUME_CURE = 'revert that, or give the volume a new name, which makes a new volume and keeps the old one';

/** The description of each cause, in the order in which the diff checks them. */
export const CAUSES = {
  'foreign-project': 'a project with this name exists but is not managed from this state directory',
  'volume-changed': `the definition of a volume that holds data changed; ${VOLUME_CURE}`,
  'network-unlabelled': 'a network with this name was created manually',
  'network-in-use': 'the network must be recreated, but containers outside the stack are attached to it',
  'network-duplicate': 'a second network has the same name',
  'new-service': 'the service is new',
  'container-missing': 'its container is missing',
  'scaled-up': 'the replica count increased',
  'scaled-down': 'the replica count decreased',
  'service-removed': 'the service is no longer declared',
  // Only the stored runs of version 0.1.0 have this reason.
  'not-by-compose': 'the container has the label of this project but was not created by Compose',
  leftover: 'left over from a recreate that has not finished',
  'definition-changed': 'its definition changed',
  'definition-foreign': 'it was created from a different definition',
  'build-changed': 'an input of its build changed',
  'content-changed': 'a mounted file changed',
  'file-edited': 'a mounted file was edited manually',
  'image-moved': 'its tag now points to a different image',
  'image-differs': 'it runs another image than the deployed revision',
  'parent-recreated': 'a container that it joins or links to is being recreated',
  'parent-gone': 'the container that it joins or links to was removed',
  'stranger-replaced': 'the external container whose namespace it shares is replaced',
  'shared-mounts-changed': 'the external container whose volumes it shares has other mounts now',
  'network-changed': 'the definition of its network changed',
  'network-altered': 'its network was recreated manually with different options',
  'network-missing': 'its network is missing',
  'volume-missing': 'a volume is not mounted',
  requested: 'an operator asked for a new container',
  paused: 'it is paused',
  stopped: 'it is stopped',
  'never-started': 'it was created but never started',
  'one-shot-failed': 'the one-shot service failed',
  renamed: 'it was renamed',
  disconnected: 'it is disconnected from its network',
  connected: 'it is connected to an undeclared network',
  'alias-lost': 'its name no longer resolves on the network',
  'address-lost': 'it does not have its fixed address on the network',
  'resources-changed': 'its resource limits were changed manually',
  'port-deaf': 'nothing listens on its published port',
  'mount-covered': 'it started before the disk of a folder was mounted',
  'namespace-lost': 'a container whose namespace it shares was started after it',
  'dependency-anew': 'a dependency with `restart: true` is being recreated or restarted',
  'network-removed': 'the network is no longer declared',
  'foreign-service': 'a Swarm service with this name exists but does not belong to the stack',
  'network-immutable': 'its definition changed, but Swarm cannot change a network',
  'engine-too-old': 'the engine is too old for its definition',
  'service-missing': 'the Swarm service is missing',
  'service-edited': 'the Swarm service was changed manually',
  'mode-changed': 'its mode changed, which Swarm cannot update',
  'update-paused': 'Swarm paused its update, and some tasks are outdated',
} as const;
export type Cause = keyof typeof CAUSES;

export type Repair =
  | 'refuse'
  | 'create'
  | 'recreate'
  | 'start'
  | 'restart'
  | 'signal'
  | 'remove'
  | 'unpause'
  | 'rename'
  | 'connect'
  | 'disconnect'
  | 'update'
  | 'remove-network';

export interface FieldChange {
  readonly path: string;
  /** Null if the field was absent. A masked value appears as `(secret)`. */
  readonly before: string | null;
  readonly after: string | null;
}

export interface Change {
  readonly repair: Repair;
  readonly cause: Cause;
  /** Empty if the change concerns the whole project. */
  readonly service: string;
  /** Container or network id; null when there is none yet. */
  readonly id: string | null;
  /** The name of the container, network or volume, for display. */
  readonly name: string;
  /** A short addition to the cause, such as the affected path. It may be empty. */
  readonly detail: string;
  readonly fields: readonly FieldChange[];
  /**
   * The network to connect or disconnect, the new name for a rename, the signal to send, or the network that takes the
   * place of a removed one.
   */
  readonly argument: string;
  /** The network aliases that a `connect` repair sets. */
  readonly aliases: readonly string[];
  /** Set on a `recreate` that follows `deploy.update_config`. Otherwise Compose replaces all containers together. */
  readonly order?: 'start-first' | 'stop-first';
  /** The one-shot services that mount what this container writes. It stops before the first of them runs. */
  readonly stopsBefore?: readonly string[];
}

/** Classifies the diff of a whole stack. */
export type Situation =
  /** The stack is not deployed. */
  | 'install'
  /** The desired state changed since it was deployed. */
  | 'update'
  /** Only replica counts changed. */
  | 'scale'
  /** The desired state did not change; the engine differs. */
  | 'drift'
  /** No difference. */
  | 'same';

export interface StackDiff {
  readonly stack: string;
  readonly situation: Situation;
  readonly changes: readonly Change[];
  /** Services that no change touches. */
  readonly untouched: readonly string[];
  /** Problems that are reported to the operator but not repaired. */
  readonly warnings: readonly string[];
  /** The warnings about data that the changes leave behind, from the storage check. Absent if there are none. */
  readonly leaves?: readonly string[];
  /** The settings of running containers that a takeover would remove or replace. Absent if there are none. */
  readonly losses?: readonly string[];
  /** SHA-256 of the stack's observed state. A saved plan is stale when this changes. */
  readonly observedDigest: string;
}
