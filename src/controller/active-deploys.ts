// Tracks the running deploys, and cancels those that a newer commit, a manual rollback or a corrected secret
// or host file supersedes.

import type { LoadedStack } from '../core/spec/loaded.ts';
import { cancelForRemedy } from '../operations/guards/make-way.ts';
import { digestDeclaration } from '../operations/hooks/hooks-digest.ts';
import { repeatDuring } from '../operations/repeat-during.ts';
import type { EvaluatedStack } from '../operations/resolve/evaluated-stack.ts';
import { ignoreUnresolved } from '../operations/resolve/invalid-stack.ts';
import type { FleetSnapshot } from '../operations/source/fleet-reader.ts';
import { isWaitingFor, listEditedServices } from './corrected-inputs.ts';
import type { ControllerScope } from './scope.ts';

/** A new commit supersedes running deploys once no further push has arrived for this long. */
const SUPERSEDE_DEBOUNCE_MS = 1_000;
const EDIT_POLL_MS = 2_000;

function findDeclaration({ fleet }: FleetSnapshot, name: string): string | null {
  const stack = fleet.stacks.get(name);
  return stack ? digestDeclaration(stack) : null;
}

export class ActiveDeploys {
  readonly #scope: ControllerScope;
  /** Cancels the pending timer of `supersedeSoon`. */
  #supersedeTimer: AbortController | null = null;
  readonly #deploying = new Map<
    string,
    { readonly declaration: string | null; readonly rollback: string | null; readonly superseded: AbortController }
  >();
  /** By stack, when a person has last set a secret or asked for a reconcile, and when a host file has last changed. */
  readonly #editedAtMs = { command: new Map<string, number>(), file: new Map<string, number>() };

  constructor(scope: ControllerScope) {
    this.#scope = scope;
  }

  has(stack: string): boolean {
    return this.#deploying.has(stack);
  }

  /** Whether the stack's running deploy started from other files or settings than those of `stack`. */
  isOutdated(stack: LoadedStack): boolean {
    const running = this.#deploying.get(stack.name);
    return running !== undefined && running.declaration !== digestDeclaration(stack);
  }

  /**
   * Runs `work` as the stack's deploy. Its signal is aborted when a newer commit declares the stack differently than
   * `snapshot` does. `snapshot` is the commit that was reconciled, even if a rollback or heal deploys an older one.
   */
  async track<T>(name: string, snapshot: FleetSnapshot, work: (superseded: AbortSignal) => Promise<T>): Promise<T> {
    const superseded = new AbortController();
    this.#deploying.set(name, {
      declaration: findDeclaration(snapshot, name),
      rollback: this.#findRollback(name),
      superseded,
    });
    // A commit may have arrived while the stack was evaluated.
    if (this.#isSuperseded(name)) this.supersedeSoon();
    try {
      return await work(superseded.signal);
    } finally {
      this.#deploying.delete(name);
    }
  }

  /**
   * Like `track`, but the signal is also aborted when an edit changes a service for whose health the deploy waits. The
   * deploy's secrets are read again only after `noteEdit`, so one that changes by itself cuts no migration short.
   */
  trackWithEdits<T>(
    planned: EvaluatedStack,
    snapshot: FleetSnapshot,
    work: (superseded: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const { ctx, deps } = this.#scope;
    const { name } = planned;
    let readAtMs = planned.index.observed.atMs;
    let edited: readonly string[] = [];
    const check = async (ended: AbortSignal): Promise<void> => {
      const [askedAtMs = 0, writtenAtMs = 0] = [this.#editedAtMs.command.get(name), this.#editedAtMs.file.get(name)];
      // A value that cannot be resolved corrects nothing. The stack's next reconcile reports why.
      if (Math.max(askedAtMs, writtenAtMs) > readAtMs)
        edited = (await listEditedServices(ctx, planned, askedAtMs > readAtMs, ended).catch(ignoreUnresolved)) ?? [];
      readAtMs = Math.max(readAtMs, askedAtMs, writtenAtMs);
      if (await isWaitingFor(ctx, planned, edited).catch(ignoreUnresolved))
        this.#deploying.get(name)?.superseded.abort();
    };
    return this.track(name, snapshot, (superseded) =>
      repeatDuring(deps.clock, EDIT_POLL_MS, check, () => work(superseded)),
    );
  }

  /** Call this when a person may have changed one of the stack's secrets or host files. */
  noteEdit(name: string, sign: 'command' | 'file'): void {
    this.#editedAtMs[sign].set(name, this.#scope.deps.clock.nowMs());
  }

  /** Cancels the deploys whose declaration changed. It is debounced, so that a burst of pushes cancels them once. */
  supersedeSoon(): void {
    this.#supersedeTimer?.abort();
    const waiting = new AbortController();
    this.#supersedeTimer = waiting;
    this.#scope.deps.clock.sleep(SUPERSEDE_DEBOUNCE_MS, waiting.signal, true).then(
      () => {
        for (const [name, { superseded }] of this.#deploying) if (this.#isSuperseded(name)) superseded.abort();
      },
      () => {},
    );
  }

  /**
   * Cancels the stack's running deploy if a new rollback was requested, so that the operator need not wait until the
   * rejected version has timed out.
   */
  supersedeIfRolledBack(name: string): void {
    const running = this.#deploying.get(name);
    const rollback = running ? this.#findRollback(name) : null;
    if (rollback === null || rollback === running?.rollback) return;
    running?.superseded.abort();
    cancelForRemedy(this.#scope.deps, { stack: name, operation: 'revert', name: 'a rollback', endsDeploys: true });
  }

  #findRollback(name: string): string | null {
    const record = this.#scope.deps.state.stack.rollbacks.get(name);
    return record && `${record.digest} ${record.instead}`;
  }

  #isSuperseded(name: string): boolean {
    const { revision, deps } = this.#scope;
    const { snapshot } = revision;
    if (!snapshot || snapshot.fleet.broken.has(name)) return false;
    const running = this.#deploying.get(name);
    const declaration = findDeclaration(snapshot, name);
    // No commit ends a held rollback, so the next deploy would only begin the same rollback again.
    const isHeld = deps.state.stack.rollbacks.get(name)?.isHeld && running?.rollback === this.#findRollback(name);
    if (isHeld && declaration !== null) return false;
    return declaration !== running?.declaration && !revision.isRequestStack(name);
  }

  close(): void {
    this.#supersedeTimer?.abort();
  }
}
