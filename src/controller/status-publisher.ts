// Keeps the status document up to date in the background, so that a slow or failing push never delays a deploy.
import { backoffMs, isBackingOff } from '../core/status/backoff.ts';
import type { ControllerScope } from './scope.ts';

/** How often the controller checks whether the status has changed. */
export const STATUS_CHECK_MS = 3_000;

export class StatusPublisher {
  readonly #scope: ControllerScope;
  #failures = 0;
  #retryAtMs = 0;

  constructor(scope: ControllerScope) {
    this.#scope = scope;
  }

  /** Publishes the status document if that is due, and backs off after a failure. Never throws. */
  async runDue(): Promise<void> {
    const { ctx, deps, reporter, stop } = this.#scope;
    const { clock } = deps;
    if (!deps.statusWriter || isBackingOff(this.#retryAtMs, clock.nowMs())) return;
    try {
      const { publishStatus } = await import('../operations/published/publish-status.ts');
      const { failure, event } = await publishStatus(ctx, { signal: stop });
      if (event) reporter.logEvent(event);
      this.#failures = failure === null ? 0 : this.#failures + 1;
    } catch (error) {
      if (this.#failures++ === 0) reporter.logInternalError('publishing the status document', error);
    }
    this.#retryAtMs = this.#failures === 0 ? 0 : clock.nowMs() + backoffMs(this.#failures, clock.random());
  }
}
