// The ports that act on one node: its engine, and the files and volumes that its containers mount.
import type { ContainerEngine } from './container-engine.ts';
import type { Files } from './files.ts';
import type { HostFiles } from './host-files.ts';
import type { JobRunner } from './job-runner.ts';
import type { Payloads } from './payloads.ts';
import type { PlaintextFiles } from './plaintext-files.ts';
import type { PortRelay } from './port-relay.ts';
import type { Swarm } from './swarm.ts';

export interface NodePorts {
  readonly engine: ContainerEngine;
  /** The cluster that the engine manages. If there is none, its calls fail with SWARM_NOT_MANAGER. */
  readonly swarm: Swarm;
  readonly files: Files;
  readonly plaintextFiles: PlaintextFiles;
  readonly hostFiles: HostFiles;
  /** Runs the job containers of hooks. */
  readonly jobs: JobRunner;
  /** Reads and writes volumes as streams. Null if volumes are not accessible. */
  readonly payloads: Payloads | null;
  /** Reaches the ports of containers, whether or not they are published. */
  readonly relay: PortRelay;
  /**
   * Runs restic in the node's helper container, and says why it cannot be used there, or returns null. Throws the engine's
   * error if it cannot tell.
   */
  readonly findResticObstacle: (signal: AbortSignal) => Promise<string | null>;
  /**
   * Whether the engine resolves bind sources in the controller's file system. If not, this host's files, disks and
   * ports say nothing about the node. The result is cached. Throws the engine's error if it cannot tell.
   */
  readonly sharesFileSystem: () => Promise<boolean>;
}
