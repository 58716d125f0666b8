// Finishes the work of crashed processes: open runs, interrupted hooks, quiesced services and restores.
import { asFault, type Fault } from '../core/fault.ts';
import { listQuiescedStacks } from '../operations/backup/quiesce.ts';
import { getUnreportedFault, type ResumedHookRun } from '../operations/hooks/resume-interrupted.ts';
import { closeAbandonedRuns, closeRunsAtStartup } from '../operations/lifecycle/interrupted-runs.ts';
import {
  formatResumedPhase,
  listInterruptedStacks,
  resumeInterruptedWork,
} from '../operations/lifecycle/resume-interrupted.ts';
import { buildRestoreOptions } from '../operations/requests/request-operation.ts';
import { abandonInterruptedDrills } from '../operations/restore/drill/drill.ts';
import { isRestoreRunning, resumeRestore } from '../operations/restore/restore.ts';
import { isLocked } from '../state/leases.ts';
import { listUnfinishedRestores } from '../state/unfinished-restores.ts';
import type { NodeMonitor } from './node-monitor.ts';
import type { ControllerScope } from './scope.ts';

/** The retry delay for quiesced services that could not be restarted. */
const UNQUIESCE_RETRY_MS = 60_000;

export class Recovery {
  /** Called when a resumed restore has ended, so that its request can continue. */
  onRestoreEnded: () => void = () => {};
  readonly #scope: ControllerScope;
  readonly #monitor: NodeMonitor;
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
  /** The next retry time for the restores that stopped in their switch. */
  #switchRetryMs = 0;
  /** Resolves after the first fetch, whether or not it succeeded. */
  readonly #firstFetch = Promise.withResolvers<void>();

  constructor(scope: ControllerScope, monitor: NodeMonitor) {
    this.#scope = scope;
    this.#monitor = monitor;
  }

  /** Call this before the first reconcile. Interrupted hooks are still being resumed when it returns. */
  async start(): Promise<void> {
    // The resync picks these stacks up again, because their attempts are stored.
    closeRunsAtStartup(this.#scope.deps, (stack) => isLocked(this.#scope.deps, stack));
    abandonInterruptedDrills(this.#scope.deps);
    await this.#removeStaleHelpers();
    this.#recoverAllStacks();
  }

  isRecovering(stack: string): boolean {
    return this.#recovering.has(stack);
  }

  /** Lets the recoveries continue that wait to learn whether a newer revision exists. */
  endWaitForSource(): void {
    this.#firstFetch.resolve();
  }

  async idle(): Promise<void> {
    await Promise.allSettled(this.#recovering.values());
    await Promise.allSettled(this.#resuming.values());
  }

  /**
   * Resumes interrupted hooks before anything else touches their stacks. Stacks recover concurrently, so that a long
   * job delays no other stack. If a recovery fails, the next operation on the stack retries it.
   */
  #recoverAllStacks(): void {
    for (const stack of listInterruptedStacks(this.#scope.ctx)) this.#startRecovery(stack);
  }

  /** Marks the runs of crashed processes as interrupted and restarts the services they quiesced. */
  recoverInterruptedWork(): void {
    const isBusy = (stack: string): boolean => isLocked(this.#scope.deps, stack) || this.#recovering.has(stack);
    try {
      closeAbandonedRuns(this.#scope.deps, isBusy);
      const nowMs = this.#scope.deps.clock.nowMs();
      const quiesced = this.#monitor.isReachable ? listQuiescedStacks(this.#scope.ctx) : [];
      for (const stack of this.#unquiesceRetries.keys())
        if (!quiesced.includes(stack)) this.#unquiesceRetries.delete(stack);
      for (const stack of quiesced) {
        if (isBusy(stack) || (this.#unquiesceRetries.get(stack) ?? 0) > nowMs) continue;
        this.#unquiesceRetries.set(stack, nowMs + UNQUIESCE_RETRY_MS);
        this.#startRecovery(stack);
      }
      // The users of half-switched data are down, so do not wait for the next resync, as after an engine restart.
      const isSwitchStalled = this.#scope.deps.state.request.switchLocks.list().some(({ stack }) => !isBusy(stack));
      if (isSwitchStalled && this.#monitor.isReachable && this.#switchRetryMs <= nowMs) {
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
        if (listUnfinishedRestores(this.#scope.deps).some(({ plan }) => plan.target === stack))
          await this.resumeRestores();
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
        signal: this.#scope.stop,
        note,
        // A newer revision can only be known after the first fetch.
        newest: () => this.#firstFetch.promise.then(() => this.#scope.revision.snapshot),
        onResumed: (resumed) => {
          note(formatResumedPhase(resumed));
          if (resumed.isUnreportedFailure) this.#interruptedHooks.set(stack, resumed);
        },
      });
    } catch (error) {
      const fault = asFault(error, 'HOOK_FAILED');
      this.#scope.reporter.logError(stack, fault.message);
      if (fault.code === 'RESTORE_FAILED') this.#scope.reporter.updateStatus(stack, null, { kind: 'failed', fault });
    }
  }

  /** Resumes interrupted restores. Their stacks stay held until they end, so callers need not wait. Never throws. */
  async resumeRestores(): Promise<void> {
    const { deps, reporter, stop } = this.#scope;
    try {
      for (const { id, plan } of stop.aborted ? [] : listUnfinishedRestores(deps))
        if (!this.#resuming.has(id) && !isRestoreRunning(deps, id) && !this.#recovering.has(plan.target))
          this.#resuming.set(
            id,
            this.#resumeRestore(id, plan.target).finally(() => this.#resuming.delete(id)),
          );
    } catch (error) {
      reporter.logInternalError('resuming restores', error);
    }
    await Promise.allSettled(this.#resuming.values());
  }

  async #resumeRestore(id: string, stack: string): Promise<void> {
    const { ctx, queue, reporter, abort: signal } = this.#scope;
    try {
      reporter.log(`resuming the interrupted restore ${id}`, { stack });
      await resumeRestore(ctx, id, buildRestoreOptions(ctx, { signal }, `restore ${id}`));
    } catch (error) {
      reporter.logError(stack, asFault(error, 'RESTORE_FAILED').message);
    }
    queue.hint(stack, 'restore ended');
    if (!listUnfinishedRestores(ctx.deps).some((restore) => restore.id === id)) this.onRestoreEnded();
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
