// Carries TCP connections and HTTP requests from this host to a container that publishes no port and has no route to any host.

import type { Duplex } from 'node:stream';
import type { OpenedSite } from '../core/opened-backup/opened-site.ts';

export interface LoopbackListener {
  /** Such as `127.0.0.1:8080`. */
  readonly address: string;
  /** Also ends the open connections. */
  close(): void;
}

export interface PortRelay {
  /** Listens on the controller's host, whatever the node. With port 0, the system chooses one. Throws PORT_TAKEN. */
  listen(port: number, onConnection: (connection: Duplex) => void): Promise<LoopbackListener>;
  /** Returns the stream to relay in place of `connection`, so that HTTP answers do not lead to the live site. */
  guardBrowser(connection: Duplex, site: OpenedSite): Duplex;
  /**
   * Makes a container of this node reachable until the signal aborts or the process ends. The container gets no new way
   * out. Throws NOT_FOUND if it is not running, and HELPER_IMAGE_UNAVAILABLE.
   */
  open(containerId: string, signal: AbortSignal): Promise<ContainerRelay>;
  /** Like `listPorts` of a relay, but it starts no helper container if this process can see the container's sockets. */
  listPorts(containerId: string, includesLoopback: boolean, signal: AbortSignal): Promise<readonly number[]>;
}

export interface PageRequest {
  readonly port: number;
  /** Gives the path, the `Host` header and `X-Forwarded-Proto`. The request goes to the container, whatever the host. */
  readonly url: URL;
  readonly isTls: boolean;
  /** Whether the port is known to speak HTTP. Otherwise a port that shows no sign of HTTP is given up within seconds. */
  readonly isHttp: boolean;
  /** The cookies that the same container has set during this visit. */
  readonly cookie?: string;
  readonly timeoutMs: number;
}

/**
 * `html` is the start of a body with the status 200 or 403. It may hold users' data, so never keep it. `other` is a refused
 * or closed connection, or another protocol.
 */
export type PageResponse =
  | {
      readonly status: number;
      readonly location: string | null;
      readonly html: string;
      /** Set if the body has ended without a byte. `html` is also empty if the body is slow. */
      readonly isEmpty?: true;
      /** The `Set-Cookie` headers. */
      readonly cookies?: readonly string[];
    }
  | 'silent'
  | 'other';

export interface ContainerRelay {
  /** Lists the TCP ports that listen, by default only beyond loopback, lowest first. It is empty on the host's network. */
  listPorts(includesLoopback?: boolean): Promise<readonly number[]>;
  /** Sends one GET request, and follows no redirect. */
  request(page: PageRequest, signal: AbortSignal): Promise<PageResponse>;
  /** False once the container has stopped or restarted, or the connection to its node was lost. */
  isUsable(): Promise<boolean>;
  /** Resolves when the container's side has ended: with false if nothing listens on the port. */
  connect(port: number, connection: Duplex): Promise<boolean>;
  /** Never throws. */
  close(): Promise<void>;
}
