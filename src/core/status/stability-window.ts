// Times a deploy's wait for a stable stack: when the stack has been healthy for long enough, when the wait is over, and
// when the next sample is due.
import type { Health } from './health.ts';

const MIN_EAGER_PAUSE_MS = 200;

export interface StabilityLimits {
  /** How long the stack must stay healthy. */
  readonly settleMs: number;
  /** In how many samples in a row it must be healthy. */
  readonly settleSamples: number;
  /** How long the wait may last without progress. */
  readonly timeoutMs: number;
}

/** The getters answer for the time of the last sample. */
export class StabilityWindow {
  readonly #limits: StabilityLimits;
  readonly #startedAtMs: number;
  #sampledAtMs: number;
  #deadlineMs: number;
  #progress = 0;
  #healthySinceMs: number | null = null;
  #healthySamples = 0;

  constructor(limits: StabilityLimits, nowMs: number) {
    this.#limits = limits;
    this.#startedAtMs = nowMs;
    this.#sampledAtMs = nowMs;
    this.#deadlineMs = nowMs + limits.timeoutMs;
  }

  /** Starts the timeout again. */
  extend(nowMs: number): void {
    this.#deadlineMs = nowMs + this.#limits.timeoutMs;
  }

  add({ state, progress = 0 }: Pick<Health, 'state' | 'progress'>, nowMs: number): void {
    this.#sampledAtMs = nowMs;
    if (progress > this.#progress) {
      this.#progress = progress;
      this.extend(nowMs);
    }
    this.#healthySinceMs = state === 'healthy' ? (this.#healthySinceMs ?? nowMs) : null;
    this.#healthySamples = state === 'healthy' ? this.#healthySamples + 1 : 0;
  }

  get isSettled(): boolean {
    return this.#remainingMs <= 0 && this.#healthySamples >= this.#limits.settleSamples;
  }

  get isExpired(): boolean {
    return this.#sampledAtMs >= this.#deadlineMs;
  }

  get pauseMs(): number {
    const intervalMs = Math.max(50, Math.floor(this.#limits.settleMs / this.#limits.settleSamples));
    return Math.min(intervalMs, Math.max(10, this.#deadlineMs - this.#sampledAtMs));
  }

  /** A pause that is short at first, and that ends with the settle period. */
  get eagerPauseMs(): number {
    const growingMs = Math.floor((this.#sampledAtMs - this.#startedAtMs) / 8);
    return Math.min(this.pauseMs, Math.max(MIN_EAGER_PAUSE_MS, Math.min(growingMs, this.#remainingMs)));
  }

  get #remainingMs(): number {
    return (this.#healthySinceMs ?? Infinity) + this.#limits.settleMs - this.#sampledAtMs;
  }
}
