// Carries TCP connections from this host's loopback to a container that publishes no port and has no route to any host.
import type { Duplex } from 'node:stream';

export interface LoopbackListener {
  /** Such as `127.0.0.1:8080`. */
  readonly address: string;
  /** Also ends the open connections. */
  close(): void;
}

export interface PortRelay {
  /** Listens on the controller's host, whatever the node. With port 0, the system chooses one. Throws PORT_TAKEN. */
  listen(port: number, onConnection: (connection: Duplex) => void): Promise<LoopbackListener>;
  /**
   * Makes a container of this node reachable until the signal aborts or the process ends. The container gets no new way
   * out. Throws NOT_FOUND if it is not running, and HELPER_IMAGE_UNAVAILABLE.
   */
  open(containerId: string, signal: AbortSignal): Promise<ContainerRelay>;
}

export interface ContainerRelay {
  /** False once the container has stopped or restarted, or the connection to its node was lost. */
  isUsable(): Promise<boolean>;
  /** Resolves when the container's side has ended: with false if nothing listens on the port. */
  connect(port: number, connection: Duplex): Promise<boolean>;
  /** Never throws. */
  close(): Promise<void>;
}
