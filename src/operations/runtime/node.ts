// A node: one Docker engine, with the adapters that reach it, its shared observer, and its Compose and Swarm runtimes.
import { Fault } from '../../core/fault.ts';
import { DEFAULT_RUNTIME, type RuntimeKind } from '../../core/state/placement.ts';
import type { NodePorts } from '../../ports/node.ts';
import type { Dependencies } from '../dependencies.ts';
import { listSwarmStacks } from '../nodes/cluster-identity.ts';
import { EngineObserver } from '../nodes/engine-observer.ts';
import { ComposeRuntime } from './compose/compose-runtime.ts';
import type { StackRuntime } from './stack-runtime.ts';
import { SwarmRuntime } from './swarm/swarm-runtime.ts';

export interface Node extends Omit<NodePorts, 'findResticObstacle' | 'relay'> {
  readonly name: string;
  readonly observer: EngineObserver;
  /** Defaults to Compose. Throws USAGE for a runtime that is not registered. */
  runtime(kind?: RuntimeKind): StackRuntime;
}

export function createNode(name: string, deps: Dependencies, declaresSwarm: () => boolean): Node {
  const { engine, swarm, files, plaintextFiles, hostFiles, jobs, payloads, sharesFileSystem } = deps;
  const observer = new EngineObserver(deps, createSwarmUsageCheck(name, deps, declaresSwarm));
  const runtimes = new Map([...RUNTIMES].map(([kind, Runtime]) => [kind, new Runtime(deps, observer)]));
  function runtime(kind: RuntimeKind = DEFAULT_RUNTIME): StackRuntime {
    const found = runtimes.get(kind);
    if (!found) throw createUnsupportedRuntimeFault(kind);
    return found;
  }
  return { name, engine, swarm, files, plaintextFiles, hostFiles, jobs, payloads, sharesFileSystem, observer, runtime };
}

/** Declarations are validated earlier, so only a record that another version stored can cause this error. */
const createUnsupportedRuntimeFault = (runtime: string): Fault =>
  new Fault(
    'USAGE',
    `the stack was deployed with \`runtime: ${runtime}\`, which this version does not support: use the Windlass version that deployed it`,
    { data: { runtime } },
  );

type RuntimeClass = new (deps: Dependencies, observer: EngineObserver) => StackRuntime;

/** The supported runtimes. To add one, implement StackRuntime in its own folder and list it here. */
const RUNTIMES: ReadonlyMap<RuntimeKind, RuntimeClass> = new Map<RuntimeKind, RuntimeClass>([
  ['compose', ComposeRuntime],
  ['swarm', SwarmRuntime],
]);

/** Tells whether a node has a Swarm stack, so that the other nodes are never asked for their cluster. */
function createSwarmUsageCheck(
  node: string,
  deps: Pick<Dependencies, 'store' | 'state'>,
  isDeclared: () => boolean,
): () => boolean {
  // A stack is declared before it is deployed, so the inventory of a node without one is read only once.
  let mayBeDeployed = true;
  return () => {
    mayBeDeployed = isDeclared() || (mayBeDeployed && listSwarmStacks(deps, node).length > 0);
    return mayBeDeployed;
  };
}
