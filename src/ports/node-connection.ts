// The connection to a node's engine, for the commands that must work even while Windlass refuses that engine because it
// is not the recorded one.

export interface EngineIdentity {
  /** Empty if the engine has no lasting ID. */
  readonly id: string;
  readonly hostname: string;
  readonly version: string;
  readonly architecture: string;
  /** Set on a Swarm manager. It is empty while the cluster has no quorum. */
  readonly clusterId?: string;
}

export interface NodeConnection {
  /** The address as the operator wrote it, or as the Docker context has it. */
  readonly address: string;
  /** False only for a `local` node that neither windlass.yaml nor --host mentions. */
  readonly isConfigured: boolean;
  /** Whether other Swarm managers are configured that can manage the cluster in place of this engine. */
  readonly hasOtherManagers?: boolean;
  /** Whether the address is TCP without TLS. */
  readonly isUnencrypted: boolean;
  /** Identifies the engine without comparing it with the recorded one. Throws ENGINE_UNREACHABLE or ENGINE_TIMEOUT. */
  identify(): Promise<EngineIdentity>;
  /** Whether the engine is known to be unreachable, or was so in the last `ms`. It makes no call. */
  wasDownWithin(ms: number): boolean;
  /** Lists the Compose projects that have a container, volume or network on the engine. */
  listProjects(): Promise<ReadonlySet<string>>;
}
