// The controller's claim on its state directory. It does not expire, and is lost only when another controller takes the
// directory over, so the controller survives a full disk.
import type { Clock } from '../ports/clock.ts';
import { createLeaseLostFault, type LeaseGuard } from './lease-scope.ts';
import type { State } from './state.ts';

interface ControllerIdentity {
  readonly state: State;
  readonly clock: Clock;
  readonly settings: { readonly owner: string; readonly version: string };
}

export class ControllerLease implements LeaseGuard {
  readonly #deps: ControllerIdentity;
  readonly #lost = new AbortController();
  readonly lost = this.#lost.signal;
  /** Null unless the lease has been acquired. */
  #sinceMs: number | null = null;

  constructor(deps: ControllerIdentity) {
    this.#deps = deps;
  }

  /** If two controllers start at once, the later write wins, and the other stops before its next mutation. */
  acquire(): void {
    const sinceMs = this.#deps.clock.nowMs();
    this.#writeHeartbeat(sinceMs);
    this.#sinceMs = sinceMs;
  }

  renew(): void {
    this.assertHeld();
    if (this.#sinceMs !== null) this.#writeHeartbeat(this.#sinceMs);
  }

  assertHeld(): void {
    this.lost.throwIfAborted();
    if (this.#sinceMs === null || this.isLastOwner()) return;
    const fault = createLeaseLostFault(
      'controller',
      'another controller took over this state directory',
      'run only one controller on a state directory',
    );
    this.#lost.abort(fault);
    throw fault;
  }

  isLastOwner(): boolean {
    return this.#deps.state.controller.heartbeat.get()?.owner === this.#deps.settings.owner;
  }

  release(): void {
    if (this.#sinceMs !== null && this.isLastOwner()) this.#deps.state.controller.heartbeat.delete();
    this.#sinceMs = null;
  }

  #writeHeartbeat(sinceMs: number): void {
    const { state, clock, settings } = this.#deps;
    // An fsync would block the process for as long as a restore keeps the disk busy.
    state.controller.heartbeat.put(
      { owner: settings.owner, sinceMs, beatMs: clock.nowMs(), version: settings.version },
      'soon',
    );
  }
}
