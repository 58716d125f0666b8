// The loop that starts all scheduled work. Each node has one, and so do the archive stores. Each kind of work only lists
// what is due and runs it. This loop decides when a run starts, and what an error means for the next one.
import { asFault, type Fault } from '../../core/fault.ts';
import { isWaiting } from '../../core/status/stored-times.ts';
import type { ControllerScope } from '../scope.ts';

/** A kind of scheduled work, such as backups. */
export interface DueWork {
  /**
   * How often `listDue` is called. It must divide a minute, so that all kinds of work notice a scheduled minute at the
   * same moment.
   */
  readonly listMs: number;
  /** It must not wait for a store or a node, because that would hold up all other work of the loop. */
  listDue(): Promise<readonly DueRun[]>;
}

export interface DueRun {
  /** Names the run in the log, such as "backing up shop". It is unique in its loop. */
  readonly id: string;
  /** Runs with the same lane name, such as "backup", run one at a time. No lane waits for another. */
  readonly lane: string;
  /** Set if the run needs this live stack, whose reconcile then goes first. */
  readonly stack?: string;
  /** Asked again whenever the loop lists any work. A run that may not start holds up no other. */
  mayStart(): boolean;
  /** The run may have waited since it was listed, so it must check that it is still due. */
  run(): Promise<void>;
  /** Stores the failure and its backoff. By default the loop logs the error, and pauses the run briefly. */
  fail?(fault: Fault): void;
  /** Skips this scheduled time, after an operator has cancelled the run. */
  skip?(): void;
}

/** How long a run is paused after an error, if it has no `fail` that stores a backoff. */
const PAUSE_MS = 30_000;
/**
 * How long a run lets the stack's reconcile go first. By then the reconcile has taken the stack's lease, or it is doing
 * slow work that leaves the stack alone.
 */
const MAX_YIELD_MS = 10_000;

export class DueLoop {
  readonly #scope: ControllerScope;
  readonly #lanes = new Map<string, { readonly work: DueWork; readonly ended: Promise<void> }>();
  readonly #listings = new Map<DueWork, { readonly period: number; readonly waiting: Set<DueRun> }>();
  /** Until when each run is paused, by its ID. */
  readonly #pauses = new Map<string, number>();
  /** Since when the runs of each stack have let its reconcile go first. */
  readonly #yields = new Map<string, number>();

  constructor(scope: ControllerScope) {
    this.#scope = scope;
  }

  /** Earlier kinds of work go first. Resolves after the shutdown, once all runs have ended. */
  async watch(kinds: readonly DueWork[], onTick = (): void => {}): Promise<void> {
    const { deps, reporter, stop } = this.#scope;
    const tickMs = Math.min(...kinds.map(({ listMs }) => listMs));
    while (!stop.aborted)
      try {
        await deps.clock.sleep(tickMs, stop, true);
        onTick();
        const nowMs = deps.clock.nowMs();
        for (const work of kinds) {
          const period = Math.floor(nowMs / work.listMs);
          if (this.#listings.get(work)?.period !== period)
            this.#listings.set(work, { period, waiting: new Set(await this.#list(work)) });
        }
        this.#startWaiting();
      } catch (error) {
        if (!stop.aborted) reporter.logInternalError('scheduling', error);
        await deps.clock.sleep(PAUSE_MS, stop, true).catch(() => {});
      }
    await this.idle();
  }

  /** For a single pass: gives each run that is due now one chance, and resolves when the last one has started. */
  async startOnce(work: DueWork): Promise<void> {
    for (const run of await this.#list(work)) {
      await this.#lanes.get(run.lane)?.ended;
      if (this.#mayStart(run)) this.#start(work, run);
    }
  }

  /** For a single pass: runs what is due now to its end, one kind of work after the other. */
  async runOnce(kinds: readonly DueWork[]): Promise<void> {
    for (const work of kinds) {
      await this.startOnce(work);
      await this.idle(work);
    }
  }

  /** Waits for the runs of one kind of work, or of all kinds. */
  async idle(only?: DueWork): Promise<void> {
    await Promise.all([...this.#lanes.values()].flatMap(({ work, ended }) => (only && work !== only ? [] : ended)));
  }

  /** One kind of work that cannot be listed must not stop the others. */
  async #list(work: DueWork): Promise<readonly DueRun[]> {
    const { reporter, stop } = this.#scope;
    try {
      return stop.aborted ? [] : await work.listDue();
    } catch (error) {
      if (!stop.aborted) reporter.logInternalError('listing the work that is due', error);
      return [];
    }
  }

  #startWaiting(): void {
    for (const stack of this.#yields.keys()) if (!this.#scope.queue.isBusy(stack)) this.#yields.delete(stack);
    for (const [work, { waiting }] of this.#listings)
      for (const run of waiting) {
        if (!this.#mayStart(run) || (run.stack !== undefined && this.#yieldsToReconcile(run.stack))) continue;
        waiting.delete(run);
        this.#start(work, run);
      }
  }

  #mayStart(run: DueRun): boolean {
    const { deps, stop } = this.#scope;
    if (stop.aborted || this.#lanes.has(run.lane)) return false;
    return !isWaiting(this.#pauses.get(run.id) ?? 0, PAUSE_MS, deps.clock.nowMs()) && run.mayStart();
  }

  /**
   * Whether the stack's runs should wait for its reconcile. After a downtime, for example, new commits are deployed
   * before the missed backups and jobs run.
   */
  #yieldsToReconcile(stack: string): boolean {
    const { deps, queue } = this.#scope;
    if (!queue.isBusy(stack)) return false;
    const sinceMs = this.#yields.get(stack) ?? deps.clock.nowMs();
    this.#yields.set(stack, sinceMs);
    return Math.abs(deps.clock.nowMs() - sinceMs) < MAX_YIELD_MS;
  }

  #start(work: DueWork, run: DueRun): void {
    this.#pauses.delete(run.id);
    const ended = run
      .run()
      .catch((error: unknown) => this.#handleError(run, error))
      .finally(() => {
        this.#lanes.delete(run.lane);
        this.#startWaiting();
      })
      .catch((error: unknown) => this.#pause(run, error));
    this.#lanes.set(run.lane, { work, ended });
  }

  /** A run that was cancelled or locked out has not failed. It stays due, and the next listing has it again. */
  #handleError(run: DueRun, error: unknown): void {
    const { stop, abort } = this.#scope;
    const fault = asFault(error, 'ARCHIVE_FAILED');
    if (fault.data['cancelledBy'] === 'operator') run.skip?.();
    else if (stop.aborted || abort.aborted || fault.code === 'CANCELLED' || fault.code === 'LOCK_HELD') return;
    else if (run.fail) run.fail(fault);
    else this.#pause(run, error);
  }

  #pause({ id }: DueRun, error: unknown): void {
    const { deps, reporter } = this.#scope;
    this.#pauses.set(id, deps.clock.nowMs() + PAUSE_MS);
    reporter.logInternalError(id, error);
  }
}
