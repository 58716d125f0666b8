// Judges the health of a Compose stack again and again while its deploy waits for the containers to stay up (to
// settle).
import { listProjectContainers } from '../../../core/diff/containers.ts';
import type { Desired } from '../../../core/state/desired.ts';
import type { ObservedContainer } from '../../../core/state/observed.ts';
import { assessHealth, type Health } from '../../../core/status/health.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { hasJustRestarted } from './start-service.ts';
import { getCheckMs } from './wait.ts';

/** How long a settling deploy waits for the controller to heal a removed container. */
const MAX_MISSING_MS = 15_000;

export class SettleWatch {
  readonly #clock: Clock;
  readonly #untouched: readonly string[];
  /** By container ID, the restarts that do not count against the deploy. */
  readonly #earlierRestarts = new Map<string, number>();
  /**
   * The containers that the deploy did not touch and that were already failing, each with the restart count that its
   * next start will have.
   */
  #failing: ReadonlyMap<string, number> | null = null;
  #othersReadyMs = 0;
  #missingSinceMs: number | null = null;

  constructor(clock: Clock, untouched: readonly string[]) {
    this.#clock = clock;
    this.#untouched = untouched;
  }

  assess({ resolved: { desired }, index, applied, failedOneShots }: EvaluatedStack): Health {
    const containers = listProjectContainers(index, desired.project);
    const nowMs = this.#clock.nowMs();
    const recovering = this.#listRecovering(desired, containers, nowMs);
    const restarts = new Map<string, number>();
    for (const { id, detail } of containers) {
      // Counting from 0 for a container that was not inspected would blame this deploy for its earlier restarts.
      if (!detail) continue;
      const earlier = this.#earlierRestarts.get(id) ?? detail.restartCount;
      restarts.set(id, detail.restartCount - earlier);
      this.#earlierRestarts.set(id, recovering.has(id) ? detail.restartCount : earlier);
    }
    const health = assessHealth(desired, containers, applied, restarts, recovering, failedOneShots);
    // If no heal brings a removed container back in time, fail the deploy, so that its retry creates the container.
    const removed = health.problems.filter(({ containerId }) => containerId === null);
    this.#missingSinceMs = removed.length === 0 ? null : (this.#missingSinceMs ?? nowMs);
    if (health.state !== 'waiting' || nowMs - (this.#missingSinceMs ?? nowMs) < MAX_MISSING_MS) return health;
    return {
      ...health,
      state: 'failed',
      problems: removed.map((problem) => ({ ...problem, code: 'SERVICE_CRASHED' })),
    };
  }

  /**
   * Lists the containers that were already failing and still get time to recover. Such a container may fail for lack of
   * the service that the deploy repairs, so it is judged by its first start or health check after the others are ready.
   */
  #listRecovering(desired: Desired, containers: readonly ObservedContainer[], nowMs: number): ReadonlySet<string> {
    const failing = containers.filter(
      (container) =>
        this.#failing?.has(container.id) ??
        (this.#untouched.includes(container.service) && isFailing(container, nowMs)),
    );
    if (!this.#failing || containers.some((other) => other.health === 'starting' && !failing.includes(other))) {
      this.#othersReadyMs = nowMs;
      // The engine counts a restart when the container exits.
      this.#failing = new Map(failing.map((one) => [one.id, countRestarts(one) + (one.state === 'running' ? 1 : 0)]));
    }
    const mayRecover = (container: ObservedContainer): boolean =>
      (container.state === 'running' || container.state === 'restarting') &&
      countRestarts(container) <= (this.#failing?.get(container.id) ?? 0) &&
      (container.health !== 'unhealthy' || nowMs - this.#othersReadyMs < getCheckMs(desired, container.service));
    return new Set(failing.filter(mayRecover).map(({ id }) => id));
  }
}

const countRestarts = ({ detail }: ObservedContainer): number => detail?.restartCount ?? 0;

const isFailing = (container: ObservedContainer, nowMs: number): boolean =>
  container.state === 'restarting' || container.health === 'unhealthy' || hasJustRestarted(container, nowMs);
