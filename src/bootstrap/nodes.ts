// Opens every configured node. No node is contacted until it is used.

import { EngineConnection } from '../adapters/docker/api/connection.ts';
import { type Route, resolveRoute } from '../adapters/docker/api/route.ts';
import { run } from '../adapters/process/run.ts';
import { LOCAL_NODE } from '../core/state/placement.ts';
import type { Clock } from '../ports/clock.ts';
import type { NodePorts } from '../ports/node.ts';
import type { EngineIdentity, NodeConnection } from '../ports/node-connection.ts';
import { type OpenNode, openNode } from './node.ts';
import type { NodeDirectories } from './node-files.ts';
import type { DependencyOptions } from './options.ts';

export interface OpenNodes {
  readonly local: OpenNode;
  readonly ports: ReadonlyMap<string, NodePorts>;
  readonly connections: ReadonlyMap<string, NodeConnection>;
  close(): Promise<void>;
}

/** Every call to a node's engine waits for `verifyEngine`, which throws to refuse that engine. */
export function openNodes(
  options: DependencyOptions,
  directories: NodeDirectories,
  clock: Clock,
  verifyEngine: (node: string, identity: EngineIdentity) => Promise<void>,
): OpenNodes {
  const ports = new Map<string, NodePorts>();
  const connections = new Map<string, NodeConnection>();
  const closers: (() => Promise<void>)[] = [];

  function open(name: string, route: Route, isConfigured: boolean): OpenNode {
    const connection = new EngineConnection(route, (identity) => verifyEngine(name, identity));
    const node = openNode(name, connection.host, options, directories, clock);
    ports.set(name, node.ports);
    connections.set(name, {
      address: route.address,
      isConfigured,
      isUnencrypted: route.address.startsWith('tcp://') && route.host.certificates === null,
      identify: () => connection.identify(),
      wasDownWithin: (ms) => connection.wasDownWithin(ms),
      listProjects: () => connection.listProjects(),
    });
    closers.push(() => node.close().finally(() => connection.close()));
    return node;
  }

  const { [LOCAL_NODE]: localSettings, ...others } = options.engines ?? {};
  const local = open(LOCAL_NODE, resolveLocalRoute(options), localSettings !== undefined || options.host !== undefined);
  // DOCKER_HOST and its TLS variables describe `local` only.
  const { HOME, DOCKER_CONFIG } = process.env;
  for (const [name, settings] of Object.entries(others))
    open(name, resolveRoute(name, settings, { HOME, DOCKER_CONFIG }, run), true);
  return {
    local,
    ports,
    connections,
    async close() {
      await Promise.all(closers.map((close) => close()));
    },
  };
}

/** --host replaces the configured address, and with it the settings that do not fit the new one. */
function resolveLocalRoute({ host, tlsDirectory, engines }: DependencyOptions): Route {
  const configured = engines?.[LOCAL_NODE];
  if (host === undefined) return resolveRoute(LOCAL_NODE, configured ?? {}, process.env, run);
  const settings = host.startsWith('ssh://')
    ? { ...configured, host }
    : { host, ...(tlsDirectory ? { tlsDirectory } : {}) };
  return resolveRoute(LOCAL_NODE, settings, process.env, run);
}
