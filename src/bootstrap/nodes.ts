// Opens every configured node. No node is contacted until it is used.

import { resolveEngineHost } from '../adapters/docker/api/endpoint.ts';
import { LOCAL_NODE } from '../core/state/placement.ts';
import type { Clock } from '../ports/clock.ts';
import type { NodePorts } from '../ports/node.ts';
import { type OpenNode, openNode } from './node.ts';
import type { DependencyOptions } from './options.ts';

export interface OpenNodes {
  readonly local: OpenNode;
  readonly ports: ReadonlyMap<string, NodePorts>;
  close(): Promise<void>;
}

export function openNodes(
  options: DependencyOptions,
  directories: { readonly state: string; readonly overlay: string | null },
  clock: Clock,
): OpenNodes {
  const { [LOCAL_NODE]: localOptions, ...others } = options.engines ?? {};
  const localHost = resolveEngineHost(process.env, { ...localOptions, ...options });
  const local = openNode(LOCAL_NODE, localHost, options, directories, clock);
  const nodes = new Map([[LOCAL_NODE, local]]);
  const { HOME, DOCKER_CONFIG } = process.env;
  for (const [name, settings] of Object.entries(others))
    nodes.set(name, openNode(name, resolveEngineHost({ HOME, DOCKER_CONFIG }, settings), options, directories, clock));
  return {
    local,
    ports: new Map([...nodes].map(([name, node]) => [name, node.ports])),
    async close() {
      await Promise.all([...nodes.values()].map((node) => node.close()));
    },
  };
}
