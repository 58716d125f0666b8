// Watches the Swarm of one node: queues the stacks that change in it, and reports its outages.
import { raceAbort } from '../core/async/race.ts';
import { isSwarmUnavailable } from '../core/engine-availability.ts';
import { Fault } from '../core/fault.ts';
import { FLEET, formatStackId } from '../core/state/stack-id.ts';
import { FAULT_REASONS } from '../core/status/fault-reason.ts';
import { fingerprintStacks, fingerprintTasks } from '../core/swarm/fingerprint.ts';
import type { NodeScope } from './scope.ts';

/** Tasks raise no event on a manager, so they are polled. */
const POLL_MS = 3_000;
/** Events come in bursts, and a burst needs only one observation. */
const DEBOUNCE_MS = 250;
/** The event stream is reopened this often, because a stream whose packets are dropped never fails by itself. */
const STREAM_LIFETIME_MS = 5 * 60_000;

export class SwarmMonitor {
  readonly #scope: NodeScope;
  readonly #onChange: (stack: string) => void;
  /** The fault that the status of the Swarm stacks shows. */
  #outage: Fault | null = null;
  #announced: string | null = null;
  #tasks: string | null = null;
  #stacks: ReadonlyMap<string, string> = new Map();
  #stream: AbortController | null = null;
  #hasEvent = false;
  /** Ends the wait for the next poll. */
  #wait = new AbortController();

  constructor(scope: NodeScope, onChange: (stack: string) => void) {
    this.#scope = scope;
    this.#onChange = onChange;
  }

  get hasOutage(): boolean {
    return this.#outage !== null;
  }

  /**
   * Records why the Swarm could not be observed, or null if it could, and announces the start and end of an outage. An
   * outage of the engine itself is announced by the node's monitor.
   */
  report(fault: Fault | null, { isQuiet = false } = {}): void {
    const { deps, reporter, node } = this.#scope;
    this.#outage = fault;
    if (fault && !isQuiet && isSwarmUnavailable(fault.code) && this.#announced !== fault.code) {
      this.#announced = fault.code;
      reporter.emit(FLEET, 'error', FAULT_REASONS[fault.code], deps.redact(fault.message));
    } else if (!fault && this.#announced !== null) {
      this.#announced = null;
      reporter.emit(FLEET, 'info', 'EngineRecovered', `the Swarm of node ${node} is available again`);
    }
  }

  /** Runs until the controller stops. It makes no call while the node has no Swarm stack. */
  async watch(resync: (trigger: string) => Promise<void>): Promise<void> {
    const { ctx, reporter, stop } = this.#scope;
    stop.addEventListener('abort', () => this.#wait.abort(), { once: true });
    while (!stop.aborted) {
      try {
        const hasEvent = await this.#waitForEventOrPoll();
        if (!ctx.observer.usesSwarm()) {
          this.#stream?.abort();
          continue;
        }
        const isAvailable = await raceAbort(this.#queueChangedStacks(hasEvent), stop);
        if (isAvailable) this.#openStream();
        if (isAvailable === this.hasOutage) void resync(isAvailable ? 'swarm available' : 'swarm unavailable');
      } catch (error) {
        if (!stop.aborted) reporter.logInternalError('watching the Swarm', error);
      }
    }
  }

  /** Returns whether there was an event. */
  async #waitForEventOrPoll(): Promise<boolean> {
    const { deps, stop } = this.#scope;
    this.#wait = new AbortController();
    if (!this.#hasEvent) await deps.clock.sleep(POLL_MS, this.#wait.signal, true).catch(() => {});
    stop.throwIfAborted();
    if (!this.#hasEvent) return false;
    await deps.clock.sleep(DEBOUNCE_MS, stop);
    this.#hasEvent = false;
    return true;
  }

  /** Returns whether the cluster answered. */
  async #queueChangedStacks(hasEvent: boolean): Promise<boolean> {
    const { deps, ctx, revision, queue, stop, node } = this.#scope;
    try {
      const isQuiet = !hasEvent && !this.hasOutage;
      if (isQuiet && fingerprintTasks(await deps.swarm.listTasks(stop)) === this.#tasks) return true;
      const swarm = await ctx.observer.observeSwarm();
      const [before, now] = [this.#stacks, fingerprintStacks(swarm)];
      this.#tasks = fingerprintTasks(swarm.tasks);
      this.#stacks = now;
      for (const namespace of new Set([...before.keys(), ...now.keys()])) {
        const stack = formatStackId(namespace, node);
        if (before.get(namespace) === now.get(namespace)) continue;
        this.#onChange(stack);
        if (revision.isManaged(stack)) queue.hint(stack, 'swarm');
      }
      return true;
    } catch (error) {
      if (!(error instanceof Fault)) throw error;
      this.#stream?.abort();
      return false;
    }
  }

  /** A stream that has ended is opened again after the next poll, which also reports the cause. */
  #openStream(): void {
    if (this.#stream) return;
    const { deps, stop } = this.#scope;
    const stream = new AbortController();
    const signal = AbortSignal.any([stop, stream.signal]);
    const onChange = (): void => {
      this.#hasEvent = true;
      this.#wait.abort();
    };
    this.#stream = stream;
    void Promise.race([deps.swarm.watch(onChange, signal), deps.clock.sleep(STREAM_LIFETIME_MS, signal, true)])
      .catch(() => {})
      .then(() => {
        stream.abort();
        this.#stream = null;
      });
  }
}
