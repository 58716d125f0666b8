// Merges concurrent observations of the engine into one. A caller never gets an observation that started before its
// call.

import { indexObserved, type ObservedIndex } from '../../core/diff/observed-index.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import type { ObservedSwarm } from '../../core/swarm/objects.ts';
import type { ContainerEngine } from '../../ports/container-engine.ts';
import type { NodePorts } from '../../ports/node.ts';
import { SwarmObserver } from './swarm-observer.ts';

/** A list holds project names or stack IDs. */
export type InspectScope = 'known' | 'all' | readonly string[];

export class EngineObserver {
  /** Whether the node has a declared or deployed Swarm stack. */
  readonly usesSwarm: () => boolean;
  readonly #engine: ContainerEngine;
  readonly #swarm: SwarmObserver;
  /** The observation that has not started yet. Later callers join it. */
  #next: { promise: Promise<ObservedIndex>; inspect: Set<string> | 'all' | 'known' } | null = null;
  #running: Promise<unknown> = Promise.resolve();

  constructor({ engine, swarm }: Pick<NodePorts, 'engine' | 'swarm'>, usesSwarm: () => boolean) {
    this.#engine = engine;
    this.#swarm = new SwarmObserver(swarm);
    this.usesSwarm = usesSwarm;
  }

  /** Reads only the cluster, so it also works while the node's own engine is down and another manager answers. */
  observeSwarm(): Promise<ObservedSwarm> {
    return this.#swarm.observe();
  }

  observe(inspect: InspectScope): Promise<ObservedIndex> {
    if (this.#next) {
      this.#next.inspect = mergeScopes(this.#next.inspect, inspect);
      return this.#next.promise;
    }
    const request: { inspect: Set<string> | 'all' | 'known' } = { inspect: mergeScopes('known', inspect) };
    const promise = this.#running.then(async () => {
      this.#next = null;
      const wanted = request.inspect;
      const [observed, cluster] = await Promise.all([
        this.#engine.observe({ inspect: wanted instanceof Set ? [...wanted] : wanted }),
        this.usesSwarm() ? this.#swarm.tryObserve() : {},
      ]);
      return indexObserved({ ...observed, ...cluster });
    });
    this.#next = Object.assign(request, { promise });
    this.#running = promise.catch(() => {});
    return promise;
  }
}

function mergeScopes(before: Set<string> | 'all' | 'known', more: InspectScope): Set<string> | 'all' | 'known' {
  if (before === 'all' || more === 'all') return 'all';
  if (more === 'known') return before;
  return new Set([...(before instanceof Set ? before : []), ...more.map(getProjectName)]);
}
