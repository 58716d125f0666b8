// Provides the values of `ref+node://`: those in the settings, and those that the node's address and engine reveal.
import { isIP } from 'node:net';
import type { Dependencies, NodeFacts } from '../dependencies.ts';

/** Returns what the settings and the stored state say about a node, without contacting it. */
export function getNodeFacts(
  deps: Pick<Dependencies, 'settings' | 'state' | 'nodeConnections'>,
  node: string,
): NodeFacts {
  const engine = deps.state.controller.engines.get(node);
  const host = URL.parse(deps.nodeConnections?.get(node)?.address ?? '')?.hostname.replace(/^\[|\]$/g, '') ?? '';
  // A loopback address is this end of a tunnel or proxy, and not an address of the node.
  const isNodeAddress = isIP(host) !== 0 && !/^(127\.|::1$)/.test(host);
  return {
    ...(engine ? { id: engine.id, hostname: engine.hostname } : {}),
    ...(isNodeAddress ? { ip: host } : {}),
    ...deps.settings.nodes[node],
  };
}
