// Merges concurrent observations of a Swarm into one, and keeps a cluster that hangs from delaying other work.
import { isEngineUnavailable } from '../../core/engine-availability.ts';
import { asFault, Fault } from '../../core/fault.ts';
import type { Observed } from '../../core/state/observed.ts';
import type { ObservedSwarm } from '../../core/swarm/objects.ts';
import type { Swarm } from '../../ports/swarm.ts';

/** How long `tryObserve` waits for a cluster whose last observation failed. */
const RECHECK_WAIT_MS = 250;

export type SwarmResult = Pick<Observed, 'swarm' | 'swarmFault'>;

export class SwarmObserver {
  readonly #swarm: Swarm;
  /** The observation that has not started yet. Later callers join it. */
  #next: Promise<ObservedSwarm> | null = null;
  #running: Promise<unknown> = Promise.resolve();
  #lastFault: Fault | null = null;

  constructor(swarm: Swarm) {
    this.#swarm = swarm;
  }

  /** A caller never gets an observation that started before its call. */
  observe(): Promise<ObservedSwarm> {
    if (this.#next) return this.#next;
    this.#next = this.#running.then(async () => {
      this.#next = null;
      try {
        const observed = await this.#swarm.observe();
        this.#lastFault = null;
        return observed;
      } catch (error) {
        if (!(error instanceof Fault) || error.code === 'CANCELLED') throw error;
        this.#lastFault = toOutage(error);
        throw this.#lastFault;
      }
    });
    this.#running = this.#next.catch(() => {});
    return this.#next;
  }

  /**
   * Like `observe`, but returns the fault instead of throwing it. After a failure it waits only briefly and then
   * returns that failure again. The observation goes on, and ends the outage if it succeeds.
   */
  async tryObserve(): Promise<SwarmResult> {
    const known = this.#lastFault;
    const result = this.observe().then(
      (swarm): SwarmResult => ({ swarm }),
      (error: unknown): SwarmResult => ({ swarmFault: asFault(error, 'SWARM_UNAVAILABLE') }),
    );
    if (known === null) return result;
    const waited = Promise.withResolvers<SwarmResult>();
    const timer = setTimeout(() => waited.resolve({ swarmFault: known }), RECHECK_WAIT_MS);
    return Promise.race([result, waited.promise]).finally(() => clearTimeout(timer));
  }
}

/** Reports any failed read of the Swarm as an outage, because it proves nothing about a stack, whatever its cause. */
const toOutage = (fault: Fault): Fault =>
  isEngineUnavailable(fault.code)
    ? fault
    : new Fault('SWARM_UNAVAILABLE', `cannot read the Swarm: ${fault.message}`, { data: fault.data, cause: fault });
