// Finishes the work of crashed processes on one node: interrupted hooks, quiesced services and restores.
import { asFault, type Fault } from '../core/fault.ts';
import { isWaiting } from '../core/status/stored-times.ts';
import { healDuringResume } from '../operations/deploy/watch-services.ts';
import { getUnreportedFault, type ResumedHookRun } from '../operations/hooks/resume-interrupted.ts';
import {
  formatResumedPhase,
  listInterruptedStacks,
  listUnreleasedStacks,
  resumeInterruptedWork,
} from '../operations/lifecycle/resume-interrupted.ts';
import { buildRestoreOptions } from '../operations/requests/request-operation.ts';
import { isRestoreRunning, resumeRestore } from '../operations/restore/restore.ts';
import { completeSafetyArchives } from '../operations/restore/safety/complete-safety-archives.ts';
import { isLocked } from '../state/leases.ts';
import { findUnfinishedRestore, listUnfinishedRestores } from '../state/unfinished-restores.ts';
import type { NodeMonitor } from './node-monitor.ts';
import type { NodeScope } from './scope.ts';

/** The retry delay for quiesced services that could not be restarted. */
const UNQUIESCE_RETRY_MS = 60_000;

export class Recovery {
  readonly #scope: NodeScope;
  readonly #monitor: NodeMonitor;
  /** Called when a resumed restore has ended, so that its request can continue. */
  readonly #onRestoreEnded: () => void;
  #starting: Promise<void> | null = null;
  #hasStarted = false;
  /** The stacks whose interrupted hooks are being resumed. Nothing else may touch them until that ends. */
  readonly #recovering = new Map<string, Promise<void>>();
  /**
   * For each stack, the hook phase that a crash made fail. Its operation fails too, and is retried with the usual
   * backoff.
   */
  readonly #interruptedHooks = new Map<string, ResumedHookRun>();
  /** The next retry time for each stack that a crashed process left quiesced. */
  readonly #unquiesceRetries = new Map<string, number>();
  /** The resumptions of interrupted restores, by restore ID. */
  readonly #resuming = new Map<string, Promise<void>>();
  #archiving: Promise<void> | null = null;
  /** The next retry time for the restores that were interrupted while they swapped the restored data in. */
  #switchRetryMs = 0;
  /** Resolves after the first fetch, whether or not it succeeded. */
  readonly #firstFetch = Promise.withResolvers<void>();

  constructor(scope: NodeScope, monitor: NodeMonitor, onRestoreEnded: () => void) {
    this.#onRestoreEnded = onRestoreEnded;
    this.#scope = scope;
    this.#monitor = monitor;
  }

  /** Call this before the first reconcile. Only the first call acts, and it does not wait for the resumed hooks. */
  start(): Promise<void> {
    this.#starting ??= this.#removeStaleHelpers().then(() => {
      this.#hasStarted = true;
      this.#recoverAllStacks();
    });
    return this.#starting;
  }

  get hasStarted(): boolean {
    return this.#hasStarted;
  }

  isRecovering(stack: string): boolean {
    return this.#recovering.has(stack);
  }

  /**
   * Releases the recoveries that wait to learn whether a newer revision exists. It is called after each fetch and at
   * shutdown.
   */
  endWaitForSource(): void {
    this.#firstFetch.resolve();
  }

  async idle(): Promise<void> {
    await Promise.allSettled(this.#recovering.values());
    await Promise.allSettled(this.#resuming.values());
    await this.#archiving;
  }

  /**
   * Resumes interrupted hooks before anything else touches their stacks. Stacks recover concurrently, so that a long
   * job delays no other stack. If a recovery fails, the next operation on the stack retries it.
   */
  #recoverAllStacks(): void {
    for (const stack of listInterruptedStacks(this.#scope.ctx).filter(this.#scope.owns)) this.#startRecovery(stack);
  }

  /**
   * Restarts quiesced services, ends abandoned post hook phases, and retries the restores that were interrupted while
   * they swapped the restored data in.
   */
  recoverInterruptedWork(): void {
    const isBusy = (stack: string): boolean => isLocked(this.#scope.deps, stack) || this.#recovering.has(stack);
    try {
      const nowMs = this.#scope.deps.clock.nowMs();
      const unreleased = this.#monitor.isReachable
        ? listUnreleasedStacks(this.#scope.ctx).filter(this.#scope.owns)
        : [];
      for (const stack of this.#unquiesceRetries.keys())
        if (!unreleased.includes(stack)) this.#unquiesceRetries.delete(stack);
      for (const stack of unreleased) {
        if (isBusy(stack) || isWaiting(this.#unquiesceRetries.get(stack) ?? 0, UNQUIESCE_RETRY_MS, nowMs)) continue;
        this.#unquiesceRetries.set(stack, nowMs + UNQUIESCE_RETRY_MS);
        this.#startRecovery(stack);
      }
      // Services stay down while a restore has only half swapped their data, as after an engine restart. Such a restore
      // is therefore retried without waiting for the next resync.
      const isSwitchStalled = this.#scope.deps.state.request.switchLocks
        .list()
        .some(({ stack }) => this.#scope.owns(stack) && !isBusy(stack));
      if (isSwitchStalled && this.#monitor.isReachable && !isWaiting(this.#switchRetryMs, UNQUIESCE_RETRY_MS, nowMs)) {
        this.#switchRetryMs = nowMs + UNQUIESCE_RETRY_MS;
        void this.resumeRestores();
      }
    } catch (error) {
      this.#scope.reporter.logInternalError('recovering interrupted work', error);
    }
  }

  #startRecovery(stack: string): void {
    const finished = this.#recoverStack(stack)
      .catch((error: unknown) => this.#scope.reporter.logInternalError(`resuming the hooks of ${stack}`, error))
      .finally(async () => {
        this.#recovering.delete(stack);
        if (this.#scope.stop.aborted) return;
        this.#scope.queue.add(stack, 'hooks finished');
        if (findUnfinishedRestore(this.#scope.deps, stack)) await this.resumeRestores();
      });
    this.#recovering.set(stack, finished);
  }

  /** Reports the interrupted hook's failure once, so that the next attempt retries it. */
  takeInterruptedHookFault(stack: string, digest: string, operation: string): Fault | null {
    const interrupted = this.#interruptedHooks.get(stack);
    this.#interruptedHooks.delete(stack);
    return interrupted ? getUnreportedFault(interrupted, digest, operation) : null;
  }

  async #recoverStack(stack: string): Promise<void> {
    const note = (line: string): void => this.#scope.reporter.log(line, { stack });
    try {
      await resumeInterruptedWork(this.#scope.ctx, stack, {
        // A graceful shutdown must not cut a migration short.
        signal: this.#scope.abort,
        stop: this.#scope.stop,
        note,
        around: (resume, signal) =>
          healDuringResume(this.#scope.ctx, stack, { signal, note }, () => this.#scope.revision.snapshot, resume),
        // A newer revision can only be known after the first fetch.
        newest: () => this.#firstFetch.promise.then(() => this.#scope.revision.snapshot),
        onResumed: (resumed) => {
          note(formatResumedPhase(resumed));
          if (resumed.isUnreportedFailure) this.#interruptedHooks.set(stack, resumed);
        },
      });
    } catch (error) {
      const fault = asFault(error, 'HOOK_FAILED');
      if (error !== this.#scope.stop.reason) this.#scope.reporter.logError(stack, fault.message);
      if (fault.code === 'RESTORE_FAILED') this.#scope.reporter.updateStatus(stack, null, { kind: 'failed', fault });
    }
  }

  /** Resumes interrupted restores. Their stacks stay held until they end, so callers need not wait. Never throws. */
  async resumeRestores(): Promise<void> {
    const { deps, reporter, stop, owns } = this.#scope;
    try {
      for (const { id, plan } of stop.aborted ? [] : listUnfinishedRestores(deps))
        if (
          owns(plan.target) &&
          !this.#resuming.has(id) &&
          !isRestoreRunning(deps, id) &&
          !this.#recovering.has(plan.target)
        )
          this.#resuming.set(
            id,
            this.#resumeRestore(id, plan.target).finally(() => this.#resuming.delete(id)),
          );
    } catch (error) {
      reporter.logInternalError('resuming restores', error);
    }
    await Promise.allSettled(this.#resuming.values());
    this.#archiving ??= this.#completeSafetyArchives().finally(() => {
      this.#archiving = null;
    });
  }

  /**
   * Archives the data that a restore has replaced, if a crash or a failure kept the restore from completing its safety
   * archive. No stack waits for this.
   */
  async #completeSafetyArchives(): Promise<void> {
    const { ctx, reporter, stop, owns } = this.#scope;
    try {
      if (!stop.aborted) await completeSafetyArchives(ctx, owns, { signal: stop });
    } catch (error) {
      if (!stop.aborted) reporter.logInternalError('completing safety archives', error);
    }
  }

  async #resumeRestore(id: string, stack: string): Promise<void> {
    const { ctx, queue, reporter, abort: signal } = this.#scope;
    try {
      reporter.log(`resuming the interrupted restore ${id}`, { stack });
      await resumeRestore(ctx, id, buildRestoreOptions(ctx, { signal }, `restore ${id}`));
    } catch (error) {
      reporter.reportFailure({ stack, restore: id, message: asFault(error, 'RESTORE_FAILED').message });
    }
    queue.hint(stack, 'restore ended');
    if (!listUnfinishedRestores(ctx.deps).some((restore) => restore.id === id)) this.#onRestoreEnded();
  }

  /** Must run before volumes are staged or removed, because a leftover helper container keeps its volume in use. */
  async #removeStaleHelpers(): Promise<void> {
    const { payloads, settings } = this.#scope.deps;
    try {
      for (const name of (await payloads?.removeStaleHelpers(settings.hasEnded, this.#scope.stop)) ?? [])
        this.#scope.reporter.log(`removed the helper container ${name} of a crashed process`);
    } catch (error) {
      this.#scope.reporter.logInternalError('removing helper containers', error);
    }
  }
}
