// A controller that can be killed at any call to the outside. After that, none of its code has an effect.
import { vi } from 'vitest';
import { Controller } from '../../src/controller/controller.ts';
import type { Log } from '../../src/core/status/log-entry.ts';
import type { Clock } from '../../src/ports/clock.ts';
import type { ContainerEngine } from '../../src/ports/container-engine.ts';
import type { Files } from '../../src/ports/files.ts';
import type { StateStore } from '../../src/ports/store.ts';
import { State } from '../../src/state/state.ts';
import { CrashError } from '../sim/docker/world.ts';
import type { SimDependencies, SimEnvironment } from '../sim/sim-environment.ts';

export const INTERVAL_MS = 60_000;
const POLL_MS = 5_000;
const TRIGGER_POLL_MS = 200;
const STORE_WRITE = /^(put|delete|append|acquire|renew|release|break)/;

type Method = (...args: unknown[]) => unknown;

export interface ProcessOptions {
  readonly sim: SimEnvironment;
  readonly owner: string;
  /** Takes the writes of killed processes, because a synchronous call cannot be made to wait forever. */
  readonly discardedStore: StateStore;
  readonly log: Log;
  /** Lets the controller run beside other processes. By default it restarts `sim`, and all other owners have ended. */
  readonly deps?: SimDependencies;
}

const freeze = (): Promise<never> => new Promise(() => {});

function intercept<Port extends object>(port: Port, around: (name: string, call: Method, args: unknown[]) => unknown) {
  return new Proxy(port, {
    get(target, name) {
      const value: unknown = Reflect.get(target, name);
      if (typeof value !== 'function') return value;
      return (...args: unknown[]) => around(String(name), value.bind(target), args);
    },
  });
}

export class ControllerProcess {
  readonly #options: ProcessOptions;
  readonly #engine: ContainerEngine;
  readonly #killed = new AbortController();
  #callsLeft = Number.POSITIVE_INFINITY;

  constructor(options: ProcessOptions) {
    this.#options = options;
    const { sim, owner, log } = options;
    if (!options.deps) sim.crash();
    const deps = options.deps ?? sim.deps;
    const hasEnded = options.deps?.settings.hasEnded ?? ((other: string) => other !== owner);
    this.#engine = deps.engine;
    const store = this.#wrapStore(deps.store);
    const controller = new Controller({
      deps: {
        ...deps,
        store,
        state: new State(store),
        clock: this.#wrapClock(deps.clock),
        engine: this.#wrapEngine(deps.engine),
        files: this.#wrapFiles(deps.files),
        settings: { ...deps.settings, pruneLimit: 1, owner, hasEnded },
      },
      pollMs: POLL_MS,
      intervalMs: INTERVAL_MS,
      log: (entry) => this.isAlive && log(entry),
    });
    void controller.start();
  }

  get isAlive(): boolean {
    return !this.#killed.signal.aborted;
  }

  /** Counts writes to the store, and the start and end of each call to the engine or the files. */
  killAfter(calls: number): void {
    this.#callsLeft = calls;
  }

  kill(place: string): void {
    if (!this.isAlive) return;
    this.#options.log({ level: 'warning', message: `killed ${place}` });
    this.#killed.abort();
    void this.#engine.close();
    vi.clearAllTimers();
  }

  /** Returns whether the process survives this point. */
  #pass(place: string): boolean {
    if (this.#callsLeft-- <= 0) this.kill(place);
    return this.isAlive;
  }

  async #call<T>(name: string, call: () => Promise<T>): Promise<T> {
    if (!this.#pass(`before ${name}`)) return freeze();
    try {
      return await call();
    } catch (error) {
      if (error instanceof CrashError) this.kill(`during ${name}`);
      throw error;
    } finally {
      if (!this.#pass(`after ${name}`)) await freeze();
    }
  }

  #wrapStore(store: StateStore): StateStore {
    return intercept(store, (name, call, args) => {
      const isAllowed = !STORE_WRITE.test(name) || this.#pass(`before store.${name}`);
      return isAllowed ? call(...args) : Reflect.get(this.#options.discardedStore, name)(...args);
    });
  }

  #wrapClock(clock: Clock): Clock {
    return intercept(clock, (name, call, args) => {
      if (name !== 'sleep') return call(...args);
      const [ms, signal, isBackground] = args as Parameters<Clock['sleep']>;
      // No other process sends triggers here, and polling for them would take most of a seed's CPU time.
      const isTriggerPoll = isBackground && ms === TRIGGER_POLL_MS;
      return clock.sleep(isTriggerPoll ? INTERVAL_MS : ms, signal).finally(() => this.isAlive || freeze());
    });
  }

  #wrapEngine(engine: ContainerEngine): ContainerEngine {
    return intercept(engine, (name, call, args) => {
      if (name === 'events' || name === 'logs') return this.#wrapStream(call(...args) as AsyncIterable<unknown>);
      if (name !== 'up') return this.#call(`engine.${name}`, async () => call(...args));
      // Compose is killed together with the controller.
      const [input] = args as Parameters<ContainerEngine['up']>;
      const signal = AbortSignal.any([input.signal, this.#killed.signal]);
      return this.#call('engine.up', () => engine.up({ ...input, signal }));
    });
  }

  async *#wrapStream(stream: AsyncIterable<unknown>): AsyncGenerator<unknown> {
    try {
      for await (const item of stream) if (this.isAlive) yield item;
    } finally {
      if (!this.isAlive) await freeze();
    }
  }

  #wrapFiles(files: Files): Files {
    return intercept(files, (name, call, args) => this.#call(`files.${name}`, async () => call(...args)));
  }
}
