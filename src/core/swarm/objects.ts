// Swarm's objects as the Engine API spells them, reduced to the fields that Windlass reads.

export const NAMESPACE_LABEL = 'com.docker.stack.namespace';

export type Labels = Readonly<Record<string, string>>;

export interface Mount {
  readonly Type: string;
  readonly Source?: string;
  readonly Target: string;
  readonly ReadOnly?: boolean;
  readonly [field: string]: unknown;
}

export interface FileTarget {
  readonly Name: string;
  readonly UID: string;
  readonly GID: string;
  readonly Mode: number;
}

export interface ContainerSpec {
  readonly Image: string;
  readonly Labels?: Labels;
  readonly Env?: readonly string[];
  readonly Command?: readonly string[];
  readonly Args?: readonly string[];
  readonly User?: string;
  readonly Hostname?: string;
  readonly Dir?: string;
  readonly Mounts?: readonly Mount[];
  /** A desired spec has no IDs. They are looked up by name when it is sent. */
  readonly Configs?: readonly { readonly ConfigName: string; readonly ConfigID?: string; readonly File?: FileTarget }[];
  readonly Secrets?: readonly { readonly SecretName: string; readonly SecretID?: string; readonly File?: FileTarget }[];
  readonly [field: string]: unknown;
}

export interface TaskSpec {
  readonly ContainerSpec: ContainerSpec;
  /** `Target` is a name in a desired spec, and an ID in an observed one. */
  readonly Networks?: readonly { readonly Target: string; readonly Aliases?: readonly string[] }[];
  readonly Placement?: { readonly Constraints?: readonly string[]; readonly [field: string]: unknown };
  readonly RestartPolicy?: { readonly Condition?: string; readonly [field: string]: unknown };
  readonly ForceUpdate?: number;
  readonly [field: string]: unknown;
}

export interface SwarmPort {
  readonly PublishMode?: string;
  /** In a spec, it is absent or 0 if Swarm is to choose it. */
  readonly PublishedPort?: number | undefined;
  readonly TargetPort: number;
  readonly Protocol?: string;
}

export interface ServiceSpec {
  readonly Name: string;
  readonly Labels?: Labels;
  readonly TaskTemplate: TaskSpec;
  readonly Mode?: {
    readonly Replicated?: { readonly Replicas?: number };
    readonly Global?: object;
    readonly ReplicatedJob?: { readonly MaxConcurrent?: number; readonly TotalCompletions?: number };
    readonly GlobalJob?: object;
  };
  readonly EndpointSpec?: { readonly Mode?: string; readonly Ports?: readonly SwarmPort[] };
  readonly [field: string]: unknown;
}

export interface NamedSpec {
  readonly Name: string;
  readonly Labels?: Labels;
  readonly [field: string]: unknown;
}

export interface SwarmService {
  readonly ID: string;
  readonly Version: { readonly Index: number };
  readonly CreatedAt: string;
  readonly UpdatedAt: string;
  readonly Spec: ServiceSpec;
  readonly PreviousSpec?: ServiceSpec;
  /** The published ports, including those that Swarm chose. */
  readonly Endpoint?: { readonly Ports?: readonly SwarmPort[] };
  readonly UpdateStatus?: {
    readonly State?:
      | 'updating'
      | 'paused'
      | 'completed'
      | 'rollback_started'
      | 'rollback_paused'
      | 'rollback_completed';
    readonly StartedAt?: string;
    readonly Message?: string;
  };
  readonly ServiceStatus?: {
    readonly RunningTasks: number;
    readonly DesiredTasks: number;
    readonly CompletedTasks?: number;
  };
  readonly JobStatus?: { readonly JobIteration: { readonly Index: number } };
}

export interface SwarmTask {
  readonly ID: string;
  readonly ServiceID: string;
  readonly NodeID?: string;
  readonly Slot?: number;
  readonly CreatedAt: string;
  readonly Spec: TaskSpec;
  readonly DesiredState: string;
  /** The addresses have a prefix length. */
  readonly NetworksAttachments?: readonly {
    readonly Network: { readonly ID: string };
    readonly Addresses?: readonly string[];
  }[];
  readonly JobIteration?: { readonly Index: number };
  readonly Status: {
    readonly State: string;
    readonly Timestamp: string;
    readonly Message?: string;
    readonly Err?: string;
    readonly ContainerStatus?: { readonly ContainerID?: string; readonly ExitCode?: number };
  };
}

export interface SwarmNode {
  readonly ID: string;
  readonly Spec: { readonly Role: string; readonly Availability: string; readonly Labels?: Labels };
  readonly Description?: {
    readonly Hostname?: string;
    readonly Platform?: { readonly Architecture?: string; readonly OS?: string };
    readonly Engine?: { readonly Labels?: Labels };
  };
  readonly Status: { readonly State: string; readonly Addr?: string };
  readonly ManagerStatus?: { readonly Leader?: boolean; readonly Reachability?: string; readonly Addr?: string };
}

/** A network with the scope `swarm`. */
export interface SwarmNetwork extends NamedSpec {
  readonly Id: string;
}

/** A config or a secret, without its content. */
export interface SwarmFile {
  readonly ID: string;
  readonly CreatedAt: string;
  readonly Spec: NamedSpec;
  /** The SHA-256 of a config's content, in hex. Swarm does not reveal the content of a secret. */
  readonly contentDigest?: string;
}

/** The whole cluster at one moment. Specs may contain secrets, so it is never stored or printed. */
export interface ObservedSwarm {
  /** The ID of the node's own engine in `nodes`. Absent if another manager answered in its place. */
  readonly localNodeId?: string;
  /** The API version in which the manager answered. */
  readonly apiVersion?: string;
  readonly services: readonly SwarmService[];
  readonly tasks: readonly SwarmTask[];
  readonly nodes: readonly SwarmNode[];
  readonly networks: readonly SwarmNetwork[];
  readonly configs: readonly SwarmFile[];
  readonly secrets: readonly SwarmFile[];
}
