// Merges concurrent observations of the engine into one. A caller never gets an observation that started before its
// call. The engine takes long to list all containers, so work on single stacks asks for their projects only.

import { indexObserved, type ObservedIndex, replaceProject } from '../../core/diff/observed-index.ts';
import { joinsOtherContainers } from '../../core/diff/other-containers.ts';
import { assumeEmptyEngine, findObservationFault, indexSwarmOnly } from '../../core/diff/partial-observation.ts';
import { shareUnchanged } from '../../core/diff/share-observed.ts';
import { isEngineUnavailable } from '../../core/engine-availability.ts';
import { Fault } from '../../core/fault.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { Observed } from '../../core/state/observed.ts';
import type { Placement } from '../../core/state/placement.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import type { ObservedSwarm } from '../../core/swarm/objects.ts';
import type { Clock } from '../../ports/clock.ts';
import type { ContainerEngine, ObserveOptions } from '../../ports/container-engine.ts';
import type { Dependencies } from '../dependencies.ts';
import { SwarmObserver } from './swarm-observer.ts';

/** Which containers an observation inspects in detail. A list holds project names or stack IDs. */
export type InspectScope = 'known' | 'all' | readonly string[];

/**
 * Above this many projects, all containers are listed at once. Each project takes a call of its own, which costs the
 * engine about a tenth as much as listing all containers.
 */
const MAX_SINGLE_PROJECTS = 8;

/** What the callers of one observation have asked for. */
interface Request {
  inspect: Set<string> | 'all' | 'known';
  /** Null if a caller needs all containers. */
  projects: Set<string> | null;
}

export class EngineObserver {
  /** Whether the node has a declared or deployed Swarm stack. */
  readonly usesSwarm: () => boolean;
  /** The newest observation of all containers, for a caller whose work was ruled out before it got one of its own. */
  latest: ObservedIndex | null = null;
  readonly #engine: ContainerEngine;
  readonly #clock: Clock;
  readonly #swarm: SwarmObserver;
  /** The observation that has not started yet. Later callers join it. */
  #next: { readonly promise: Promise<ObservedIndex>; readonly request: Request } | null = null;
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
    return this.#join(inspect, null);
  }

  /**
   * Like `observe`, but the result may lack the containers of other projects. The evaluator reads those itself when it
   * needs them.
   */
  observeStacks(stacks: readonly Desired[], inspect?: InspectScope): Promise<ObservedIndex> {
    const projects = stacks.map(({ project }) => project);
    return this.#join(inspect ?? projects, stacks.some(joinsOtherContainers) ? null : projects);
  }

  /**
   * Reads only one project's containers, and takes everything else from `before`. Its cost does not grow with the
   * fleet, but the result is current only for that project's health.
   */
  async refreshProject(before: ObservedIndex, project: string): Promise<ObservedIndex> {
    return replaceProject(before, project, await this.#engine.observeProject(project));
  }

  /**
   * Observes the node for one stack, and throws unless the stack's runtime (the engine or the Swarm) could be read. The
   * other runtime may look empty in the result.
   */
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

  #join(inspect: InspectScope, projects: readonly string[] | null): Promise<ObservedIndex> {
    if (!this.#next) {
      const request: Request = { inspect: 'known', projects: new Set() };
      const promise = this.#running.then(async () => {
        this.#next = null;
        const index = await this.#observeBoth(toOptions(request));
        if (!index.observed.onlyProjects) this.latest = index;
        return index;
      });
      this.#next = { promise, request };
      this.#running = promise.catch(() => {});
    }
    const { promise, request } = this.#next;
    request.inspect = mergeScopes(request.inspect, inspect);
    for (const project of projects ?? []) request.projects?.add(project);
    if (!projects || (request.projects?.size ?? 0) > MAX_SINGLE_PROJECTS) request.projects = null;
    return promise;
  }

  async #observeBoth(options: ObserveOptions): Promise<ObservedIndex> {
    const cluster = this.usesSwarm() ? this.#swarm.tryObserve() : null;
    try {
      const current = await this.#engine.observe(options);
      const last = this.#last ?? current;
      const observed = shareUnchanged(current.onlyProjects ? { ...last, containers: [] } : last, current);
      this.#last = current.onlyProjects ? { ...observed, containers: last.containers } : observed;
      return indexObserved({ ...observed, ...(await cluster) });
    } catch (error) {
      const isOutage = error instanceof Fault && (isEngineUnavailable(error.code) || error.code === 'ENGINE_TIMEOUT');
      if (!isOutage || cluster === null) throw error;
      const { swarm } = await cluster;
      // Go on with the Swarm alone only if another manager has answered. An answer from the engine that has just
      // failed, which sets `localNodeId`, does not show that.
      if (swarm && swarm.localNodeId === undefined) return indexSwarmOnly(swarm, error, this.#clock.nowMs());
      throw error;
    }
  }
}

const toOptions = ({ inspect, projects }: Request): ObserveOptions => ({
  inspect: inspect instanceof Set ? [...inspect] : inspect,
  ...(projects ? { onlyProjects: [...projects] } : {}),
});

function mergeScopes(before: Set<string> | 'all' | 'known', more: InspectScope): Set<string> | 'all' | 'known' {
  if (before === 'all' || more === 'all') return 'all';
  if (more === 'known') return before;
  return new Set([...(before instanceof Set ? before : []), ...more.map(getProjectName)]);
}
