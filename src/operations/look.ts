// Merges concurrent observations of the engine into one. A caller never gets an observation that started before its
// call.
import { indexObserved, type ObservedIndex } from '../core/diff/index-observed.ts';
import type { Runtime } from '../ports/runtime.ts';

export type Inspect = 'known' | 'all' | readonly string[];

export class Look {
  readonly #engine: Runtime;
  /** The observation that has not started yet. Later callers join it. */
  #next: { promise: Promise<ObservedIndex>; inspect: Set<string> | 'all' | 'known' } | null = null;
  #running: Promise<unknown> = Promise.resolve();

  constructor(engine: Runtime) {
    this.#engine = engine;
  }

  fresh(inspect: Inspect): Promise<ObservedIndex> {
    if (this.#next) {
      this.#next.inspect = mergeScopes(this.#next.inspect, inspect);
      return this.#next.promise;
    }
    const request: { inspect: Set<string> | 'all' | 'known' } = { inspect: mergeScopes('known', inspect) };
    const promise = this.#running.then(async () => {
      this.#next = null;
      const wanted = request.inspect;
      return indexObserved(await this.#engine.observe({ inspect: wanted instanceof Set ? [...wanted] : wanted }));
    });
    this.#next = Object.assign(request, { promise });
    this.#running = promise.catch(() => {});
    return promise;
  }
}

function mergeScopes(before: Set<string> | 'all' | 'known', more: Inspect): Set<string> | 'all' | 'known' {
  if (before === 'all' || more === 'all') return 'all';
  if (more === 'known') return before;
  return new Set([...(before instanceof Set ? before : []), ...more]);
}
