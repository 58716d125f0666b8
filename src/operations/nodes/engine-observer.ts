// Merges concurrent observations of the engine into one. A caller never gets an observation that started before its
// call.

import { indexObserved, type ObservedIndex, replaceProject } from '../../core/diff/observed-index.ts';
import { assumeEmptyEngine, findObservationFault, indexSwarmOnly } from '../../core/diff/partial-observation.ts';
import { shareUnchanged } from '../../core/diff/share-observed.ts';
import { isEngineUnavailable } from '../../core/engine-availability.ts';
import { Fault } from '../../core/fault.ts';
import type { Observed } from '../../core/state/observed.ts';
import type { Placement } from '../../core/state/placement.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import type { ObservedSwarm } from '../../core/swarm/objects.ts';
import type { Clock } from '../../ports/clock.ts';
import type { ContainerEngine } from '../../ports/container-engine.ts';
import type { Dependencies } from '../dependencies.ts';
import { SwarmObserver } from './swarm-observer.ts';

/** A list holds project names or stack IDs. */
export type InspectScope = 'known' | 'all' | readonly string[];

export class EngineObserver {
  /** Whether the node has a declared or deployed Swarm stack. */
  readonly usesSwarm: () => boolean;
  /** The newest observation, for a caller whose work was ruled out before it got one of its own. */
  latest: ObservedIndex | null = null;
  readonly #engine: ContainerEngine;
  readonly #clock: Clock;
  readonly #swarm: SwarmObserver;
  /** The observation that has not started yet. Later callers join it. */
  #next: { promise: Promise<ObservedIndex>; inspect: Set<string> | 'all' | 'known' } | null = null;
  /** Each of these joins the next observation that anyone requests. */
  readonly #waiting = new Set<() => void>();
  #last: Observed | null = null;
  #running: Promise<unknown> = Promise.resolve();

  constructor({ engine, swarm, clock }: Pick<Dependencies, 'engine' | 'swarm' | 'clock'>, usesSwarm: () => boolean) {
    this.#engine = engine;
    this.#clock = clock;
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
      this.latest = await this.#observeBoth(wanted instanceof Set ? [...wanted] : wanted);
      return this.latest;
    });
    this.#next = Object.assign(request, { promise });
    this.#running = promise.catch(() => {});
    for (const join of this.#waiting) join();
    return promise;
  }

  /** Like `observe`, but waits up to `maxWaitMs` to share another caller's observation. */
  observeWithNext(inspect: InspectScope, maxWaitMs: number, signal: AbortSignal): Promise<ObservedIndex> {
    return new Promise((resolve, reject) => {
      const joined = new AbortController();
      const join = (): void => {
        if (!this.#waiting.delete(join)) return;
        joined.abort();
        resolve(this.observe(inspect));
      };
      this.#waiting.add(join);
      this.#clock.sleep(maxWaitMs, AbortSignal.any([signal, joined.signal])).then(join, (error: unknown) => {
        if (this.#waiting.delete(join)) reject(error);
      });
    });
  }

  /**
   * Reads only one project's containers, and takes everything else from `before`. Its cost does not grow with the
   * fleet, but the result is current only for that project's health.
   */
  async refreshProject(before: ObservedIndex, project: string): Promise<ObservedIndex> {
    return replaceProject(before, project, await this.#engine.observeProject(project));
  }

  /** Observes the node for one stack, and throws unless its half of the node was read. The other half may look empty. */
  async observeFor(stack: Placement, inspect: InspectScope = 'known'): Promise<ObservedIndex> {
    const known = await this.observe(inspect);
    const index = stack.runtime === 'swarm' ? await this.includeSwarm(known) : known;
    const fault = findObservationFault(index.observed, stack);
    if (fault) throw fault;
    return assumeEmptyEngine(index);
  }

  /** Adds the cluster to an observation that was made before the node was known to have a Swarm stack. */
  async includeSwarm(index: ObservedIndex): Promise<ObservedIndex> {
    const { observed } = index;
    if (observed.swarm ?? observed.swarmFault) return index;
    return { ...index, observed: { ...observed, ...(await this.#swarm.tryObserve()) } };
  }

  async #observeBoth(inspect: InspectScope): Promise<ObservedIndex> {
    const cluster = this.usesSwarm() ? this.#swarm.tryObserve() : null;
    try {
      const current = await this.#engine.observe({ inspect });
      const observed = this.#last ? shareUnchanged(this.#last, current) : current;
      this.#last = observed;
      return indexObserved({ ...observed, ...(await cluster) });
    } catch (error) {
      const isOutage = error instanceof Fault && (isEngineUnavailable(error.code) || error.code === 'ENGINE_TIMEOUT');
      if (!isOutage || cluster === null) throw error;
      const { swarm } = await cluster;
      // A cluster that the lost engine itself has reported is no sign that another manager stands in.
      if (swarm && swarm.localNodeId === undefined) return indexSwarmOnly(swarm, error, this.#clock.nowMs());
      throw error;
    }
  }
}

function mergeScopes(before: Set<string> | 'all' | 'known', more: InspectScope): Set<string> | 'all' | 'known' {
  if (before === 'all' || more === 'all') return 'all';
  if (more === 'known') return before;
  return new Set([...(before instanceof Set ? before : []), ...more.map(getProjectName)]);
}
