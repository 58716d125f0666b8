// Runs the approved requests one at a time, in the background, because a restore can take hours.
import type { Semaphore } from '../core/async/concurrency.ts';
import { asFault } from '../core/fault.ts';
import type { RequestHost } from '../operations/requests/request-host.ts';
import type { RequestLog } from '../operations/requests/request-status.ts';
import type { ActiveDeploys } from './active-deploys.ts';
import type { Recovery } from './recovery.ts';
import type { Resync } from './resync.ts';
import type { ControllerScope } from './scope.ts';

export interface RequestRunnerParts {
  readonly deploys: ActiveDeploys;
  readonly recovery: Pick<Recovery, 'isRecovering'>;
  readonly resync: Pick<Resync, 'run'>;
}

export interface RequestSource {
  /** Held while a commit is being accepted. A request that is evaluated at an older commit would be refused. */
  readonly lock: Semaphore;
  /** Whether the last fetch succeeded and its tip was accepted. */
  isCurrent(): boolean;
  refresh(trigger: string): Promise<void>;
}

export class RequestRunner {
  readonly #scope: ControllerScope;
  readonly #parts: RequestRunnerParts;
  readonly #source: RequestSource;
  #running: Promise<void> | null = null;
  #runAgain = false;

  constructor(scope: ControllerScope, parts: RequestRunnerParts, source: RequestSource) {
    this.#scope = scope;
    this.#parts = parts;
    this.#source = source;
  }

  /**
   * Call this after every fetch, because approvals, delays and revocations need no new commit. It resolves when the
   * requests have been evaluated, and does not wait for their planning or execution.
   */
  async start(trigger: string): Promise<void> {
    if (!this.#scope.deps.trust?.anchor || this.#getTip() === null) return;
    if (this.#running) {
      // The requests are evaluated again after the running one, unless the trigger is a poll, which repeats by itself.
      this.#runAgain ||= trigger !== 'poll';
      if (await this.#source.lock.run(() => this.#reloadPendingRestores())) void this.#parts.resync.run('request');
      return;
    }
    this.#runAgain = false;
    this.#running = this.#run().then((needsResync) => {
      this.#running = null;
      if (needsResync) void this.#parts.resync.run('request');
      // The next evaluation starts with a fetch, because the last fetch may be hours old by now.
      if (this.#runAgain && !this.#scope.stop.aborted) void this.#source.refresh('request');
    });
    await this.#source.lock.run(async () => {});
  }

  get isRunning(): boolean {
    return this.#running !== null;
  }

  async idle(): Promise<void> {
    await this.#running;
  }

  /** An unreachable source or a rejected tip may hide the rejection of a request, so no request starts then. */
  #getTip(): string | null {
    const { revision, stop } = this.#scope;
    return this.#source.isCurrent() && !stop.aborted && revision.commit !== '' ? revision.commit : null;
  }

  /** Returns whether the stacks need a resync. Never throws. */
  async #run(): Promise<boolean> {
    const { ctx, reporter, abort, checkForSuccessor } = this.#scope;
    const { deploys, recovery } = this.#parts;
    const { lock } = this.#source;
    let release = await lock.acquire();
    const host: RequestHost = {
      getTip: () => this.#getTip(),
      async runUnlocked(work) {
        release();
        try {
          return await work();
        } finally {
          // A request starts right after it was planned, and a successor of this controller would run it too.
          await checkForSuccessor();
          release = await lock.acquire();
        }
      },
    };
    try {
      const tip = this.#getTip();
      if (tip === null) return false;
      const { runRequests } = await import('../operations/requests/run-requests.ts');
      const isBusy = (stack: string): boolean => deploys.has(stack) || recovery.isRecovering(stack);
      const log: RequestLog = (message, level = 'info', request) => {
        if (level === 'error') reporter.reportFailure({ message, ...(request !== undefined && { request }) });
        else reporter.log(message, { level });
      };
      const { ran } = await runRequests(ctx, tip, abort, isBusy, log, host);
      return (await this.#reloadPendingRestores()) || ran.length > 0;
    } catch (error) {
      reporter.reportFailure({ message: `requests: ${asFault(error, 'ENGINE_REFUSED').message}` });
      return false;
    } finally {
      release();
    }
  }

  /** Returns whether a stack has stopped waiting for its restore. */
  async #reloadPendingRestores(): Promise<boolean> {
    const { revision } = this.#scope;
    const before = revision.pendingRestores;
    if (before.stacks.size > 0 || before.unknown !== null) await revision.loadPendingRestores(revision.commit);
    const { stacks, unknown } = revision.pendingRestores;
    return stacks.size < before.stacks.size || (before.unknown !== null && unknown === null);
  }
}
