// Waits for containers that were stopped or paused to become healthy again. All waits share the stack's deploy timeout.

import { isOneShot } from '../../core/diff/one-shots.ts';
import type { Fault } from '../../core/fault.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import { findInInventory } from '../../state/inventory.ts';
import type { QuiescedContainer } from '../../state/records/quiesce.ts';
import type { OperationContext } from '../context.ts';
import { createContainerFault, findFailure, isReady, POLL_MS } from '../runtime/compose/wait.ts';
import { observeStack } from './running-containers.ts';

/** A server that cannot start usually exits within this time. */
const STABLE_MS = 1_000;
/**
 * How many restarts are tolerated. A service that does not wait for its database to be healthy often exits a few times
 * until the database accepts connections.
 */
const MAX_RESTARTS = 7;

export class RestartWatch {
  readonly #ctx: OperationContext;
  readonly #stack: string;
  readonly #applied: Applied | null;
  /**
   * The containers that must come back, by ID. Those that were already failing before they were stopped are left out.
   */
  readonly #expected: ReadonlyMap<string, QuiescedContainer>;
  readonly #signal: AbortSignal;
  readonly #note: (line: string) => void;
  readonly #startedAtMs: number;
  #timeoutMs: Promise<number> | undefined;

  constructor(
    ctx: OperationContext,
    stack: string,
    quiesced: readonly QuiescedContainer[],
    { signal, note = () => {} }: { readonly signal: AbortSignal; readonly note?: ((line: string) => void) | undefined },
  ) {
    this.#ctx = ctx;
    this.#stack = stack;
    this.#applied = findInInventory(ctx.deps, stack);
    this.#expected = new Map(quiesced.filter(({ wasFailing }) => !wasFailing).map((entry) => [entry.id, entry]));
    this.#signal = signal;
    this.#note = note;
    this.#startedAtMs = ctx.deps.clock.nowMs();
  }

  /** Returns when the service is healthy or has failed. `waitUntilBack` reports the failure. */
  async waitForDependency(service: string): Promise<void> {
    // A paused service continues where it was, so its dependents need not wait for its next healthcheck.
    await this.#wait((container) => container.service === service && !this.#wasPaused(container), 0);
  }

  /** Returns the failure of the first service that does not come back. `cancel` ends the wait without a result. */
  waitUntilBack(cancel?: AbortSignal): Promise<Fault | null> {
    const hasRestarted = [...this.#expected.values()].some(({ how }) => how !== 'pause');
    return this.#wait(() => !cancel?.aborted, hasRestarted ? STABLE_MS : 0);
  }

  #wasPaused({ id }: ObservedContainer): boolean {
    return this.#expected.get(id)?.how === 'pause';
  }

  async #wait(isAwaited: (container: ObservedContainer) => boolean, stableMs: number): Promise<Fault | null> {
    const { deps } = this.#ctx;
    const announced = new Set<string>();
    let stable = { starts: '', sinceMs: deps.clock.nowMs() };
    for (;;) {
      const containers = (await observeStack(this.#ctx, this.#stack)).filter(
        (container) =>
          this.#expected.has(container.id) && !isOneShot(this.#applied, container.service) && isAwaited(container),
      );
      if (containers.length === 0) return null;
      for (const container of containers) {
        const failure = this.#isTransient(container) ? null : findFailure(container);
        if (failure) return createContainerFault({ deps }, failure.code, container, failure.problem);
      }
      const nowMs = deps.clock.nowMs();
      const starting = containers.find((container) => !isReady(container));
      const starts = containers.map(({ detail }) => detail?.startedAt).join();
      if (starts !== stable.starts) stable = { starts, sinceMs: nowMs };
      if (!starting && nowMs - stable.sinceMs >= stableMs) return null;
      const late = nowMs - this.#startedAtMs >= (await this.#getTimeoutMs()) + stableMs;
      if (late && !starting) return null;
      if (late && starting)
        return createContainerFault({ deps }, 'SERVICE_UNHEALTHY', starting, 'did not become healthy in time');
      if (starting && !announced.has(starting.service)) {
        announced.add(starting.service);
        this.#note(`waiting until ${starting.service} is healthy`);
      }
      await deps.clock.sleep(starting ? POLL_MS : stable.sinceMs + stableMs - nowMs, this.#signal);
    }
  }

  #isTransient(container: ObservedContainer): boolean {
    if (container.state === 'restarting') return (container.detail?.restartCount ?? MAX_RESTARTS) < MAX_RESTARTS;
    // Docker reports a container that was paused as unhealthy until its next healthcheck.
    return container.state === 'running' && this.#wasPaused(container);
  }

  #getTimeoutMs(): Promise<number> {
    this.#timeoutMs ??= (async () => {
      const { reader, deps } = this.#ctx;
      const snapshot = this.#applied && (await reader.read(this.#applied.revision).catch(() => null));
      return snapshot?.fleet.stacks.get(this.#stack)?.timeoutMs ?? deps.settings.timeoutMs;
    })();
    return this.#timeoutMs;
  }
}
