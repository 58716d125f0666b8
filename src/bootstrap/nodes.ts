// Opens every configured node. No node is contacted until it is used.

import { EngineConnection } from '../adapters/docker/api/connection.ts';
import type { EngineHost } from '../adapters/docker/api/endpoint.ts';
import type { Route } from '../adapters/docker/api/route.ts';
import { LOCAL_NODE } from '../core/state/placement.ts';
import type { Clock } from '../ports/clock.ts';
import type { EngineDisk } from '../ports/disks.ts';
import type { NodePorts } from '../ports/node.ts';
import type { EngineIdentity, NodeConnection } from '../ports/node-connection.ts';
import type { ClusterCheck } from '../ports/swarm.ts';
import { type OpenNode, openNode } from './node.ts';
import type { NodeDirectories } from './node-files.ts';
import { resolveNodeRoute, resolveRemoteRoute } from './node-route.ts';
import type { DependencyOptions, NodeOptions } from './options.ts';

export interface OpenNodes {
  readonly local: OpenNode;
  readonly ports: ReadonlyMap<string, NodePorts>;
  readonly disks: ReadonlyMap<string, EngineDisk>;
  readonly connections: ReadonlyMap<string, NodeConnection>;
  close(): Promise<void>;
}

/** Every call to a node's engine waits for `verifyEngine`, which throws to refuse that engine. */
export function openNodes(
  options: DependencyOptions,
  directories: NodeDirectories,
  clock: Clock,
  verifyEngine: (node: string, identity: EngineIdentity) => Promise<void>,
  createClusterCheck: (node: string) => ClusterCheck,
): OpenNodes {
  const ports = new Map<string, NodePorts>();
  const disks = new Map<string, EngineDisk>();
  const connections = new Map<string, NodeConnection>();
  const closers: (() => Promise<void>)[] = [];

  const engines = new Map<string, { readonly route: Route; readonly connection: EngineConnection }>();

  /** A node's connection is shared with the nodes that list it as a manager. */
  function getEngine(name: string) {
    const known = engines.get(name);
    if (known) return known;
    const route = resolveNodeRoute(name, options);
    const engine = { route, connection: new EngineConnection(route, (identity) => verifyEngine(name, identity)) };
    engines.set(name, engine);
    return engine;
  }

  /**
   * Connects to another Swarm manager by its address, without verifying the engine's identity. Only the Swarm adapter
   * uses this connection, and it checks the cluster's ID.
   */
  function openManager(node: string, settings: NodeOptions): EngineHost {
    const connection = new EngineConnection(resolveRemoteRoute(node, settings), async () => {});
    closers.push(async () => connection.close());
    return connection.host;
  }

  function open(name: string, isConfigured: boolean): OpenNode {
    const { route, connection } = getEngine(name);
    const otherManagers = (options.engines?.[name]?.managers ?? []).map((manager) =>
      typeof manager === 'string' ? getEngine(manager).connection.host : openManager(name, manager),
    );
    const managers = { otherManagers, cluster: createClusterCheck(name) };
    const node = openNode(name, connection.host, options, directories, clock, managers);
    ports.set(name, node.ports);
    disks.set(name, node.disk);
    connections.set(name, {
      address: route.address,
      isConfigured,
      hasOtherManagers: otherManagers.length > 0,
      isUnencrypted: route.address.startsWith('tcp://') && route.host.certificates === null,
      identify: () => connection.identify(),
      wasDownWithin: (ms) => connection.wasDownWithin(ms),
      listProjects: () => connection.listProjects(),
    });
    closers.push(() => node.close().finally(() => connection.close()));
    return node;
  }

  const { [LOCAL_NODE]: localSettings, ...others } = options.engines ?? {};
  const local = open(LOCAL_NODE, localSettings !== undefined || options.host !== undefined);
  for (const name of Object.keys(others)) open(name, true);
  return {
    local,
    ports,
    disks,
    connections,
    async close() {
      await Promise.all(closers.map((close) => close()));
    },
  };
}
