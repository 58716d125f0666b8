// Coordinates a backup with other work on its stack. The backup holds the stack's lease (its lock) only for a moment:
// to begin, and before it stops services. Until the data is read, the backup's activity record, which all processes
// see, keeps out everything but heals.
import { asFault, Fault } from '../../core/fault.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { assertUnblocked } from '../guards/find-blocker.ts';
import { retryWhileLocked } from '../guards/make-way.ts';
import type { RunRecorder } from '../guards/run-recorder.ts';
import { isCancelledBy, type RunningActivity, toCancelledFault, withActivity } from '../guards/with-activity.ts';
import { type StackAccess, withStackAccess, withStackRun } from '../guards/with-stack-run.ts';
import { waitForJobs } from '../jobs/wait-for-jobs.ts';
import { findBackupSubject } from './backup-subject.ts';

const HEAL_POLL_MS = 100;

export interface TurnOptions {
  readonly signal: AbortSignal;
  readonly note?: (line: string) => void;
  readonly purpose?: 'backup' | 'safety';
  readonly trigger?: string;
  /** Set inside another operation that already holds the stack's lease. The backup hooks do not run then. */
  readonly isNested?: boolean;
  /**
   * Set for the backup before the update of a stack that uses this one's database. It runs no backup hooks, which may
   * stop or lock the server, and it leaves all waiting to that update.
   */
  readonly isForClient?: boolean;
  /**
   * The ID of the move that needs this backup. The whole stack is stopped and stays stopped. The move runs the
   * post-backup hooks if it restarts the stack.
   */
  readonly move?: string;
}

type Work<T> = (applied: Applied, turn: BackupTurn, run: RunRecorder) => Promise<T>;

/**
 * Runs `work` as the stack's backup. If urgent work such as a rollback cancels the backup, it starts over afterwards. A
 * scheduled backup, or one inside another operation, is not repeated here, because its caller does that.
 */
export async function withBackupTurn<T>(
  ctx: OperationContext,
  stack: string,
  options: TurnOptions,
  work: Work<T>,
): Promise<T> {
  const attempt = (): Promise<T> => takeTurn(ctx, stack, options, work);
  if (options.isNested || options.isForClient || options.trigger === 'schedule') return attempt();
  for (let isRepeat = false; ; isRepeat = true)
    try {
      return await (isRepeat ? retryWhileLocked(ctx.deps, options, attempt) : attempt());
    } catch (error) {
      if (options.signal.aborted || !isCancelledBy(error, 'remedy')) throw error;
      options.note?.(`${asFault(error, 'CANCELLED').message}; it starts again afterwards`);
    }
}

async function takeTurn<T>(ctx: OperationContext, stack: string, options: TurnOptions, work: Work<T>): Promise<T> {
  const { deps } = ctx;
  const { isNested = false, move, purpose, trigger = 'cli' } = options;
  // A scheduled backup does not wait for jobs, since that would hold up the other backups of its node. It stays due.
  const endTurn =
    isNested || options.isForClient || trigger === 'schedule' ? null : await waitForJobs(ctx, [stack], options);
  // After a failed move, the target is backed up to save what it has written. It may have no applied record yet, so use
  // the record of its unfinished install.
  const isRescue = isNested && move !== undefined;
  const applied = (isRescue ? deps.state.stack.installing.get(stack) : null) ?? (await findBackupSubject(ctx, stack));
  if (!applied) throw new Fault('NOT_FOUND', `cannot back up stack ${stack}: it is not deployed`);
  endTurn?.();
  const entry: StackAccess = {
    operation: isNested ? 'backup-step' : 'backup',
    stack,
    request: move,
    desired: applied.desired,
  };
  // Check for blocking work first, because that error explains more than a failure to get the activity's lease.
  assertUnblocked(deps, entry.operation, entry);
  const isStep = isNested || move !== undefined;
  const isCancellable = move === undefined && purpose !== 'safety';
  const start = { stack, kind: 'backup', trigger, isCancellable, isPartOfDeploy: isNested } as const;
  return withActivity(deps, { ...start, slot: isStep ? 'backup-step' : 'backup' }, options.signal, (activity) =>
    withStackRun(deps, entry, { signal: activity.signal, leases: [], fallback: 'ARCHIVE_FAILED' }, (signal, run) =>
      work(applied, new BackupTurn(ctx, applied, { entry, activity, signal, isStep, options }), run),
    ),
  );
}

interface TurnParts {
  readonly entry: StackAccess;
  readonly activity: RunningActivity;
  readonly signal: AbortSignal;
  /** Set if the backup is part of a deploy, restore or move. It then keeps other work off the stack until it ends. */
  readonly isStep: boolean;
  readonly options: TurnOptions;
}

export class BackupTurn {
  /** Also aborts when the backup is cancelled. */
  readonly signal: AbortSignal;
  /**
   * Set this if hooks run after the archive is stored. Deploys then wait until the end of the backup, so that the post
   * hooks run on the same version as the pre hooks.
   */
  hasPostHooks = false;
  readonly #ctx: OperationContext;
  readonly #deps: Dependencies;
  readonly #applied: Applied;
  readonly #parts: TurnParts;

  constructor(ctx: OperationContext, applied: Applied, parts: TurnParts) {
    this.#ctx = ctx;
    this.#deps = ctx.deps;
    this.#applied = applied;
    this.#parts = parts;
    this.signal = parts.signal;
  }

  get isInTheWay(): boolean {
    return this.#parts.activity.read().isInTheWay === true;
  }

  /**
   * Runs `prepare` under the stack's lease. A cancellation does not abort its signal, because it may have to finish an
   * interrupted migration. Throws LOCK_HELD if other work has the stack.
   */
  begin<T>(startRun: () => string, prepare: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const { activity, options } = this.#parts;
    return this.#withLease(options.signal, async (signal) => {
      if (!(await this.#isSameVersion()))
        throw new Fault('LOCK_HELD', `stack ${this.#applied.stack} was deployed while its backup was prepared`, {
          data: { cure: 'run the backup again' },
        });
      activity.update({ isInTheWay: true, run: startRun() });
      return prepare(signal);
    });
  }

  /**
   * Tells heals which services to leave stopped. Call this before the services stop, and again after their start. It
   * waits for a heal that is under way.
   */
  async keepFromHeals(services: readonly string[]): Promise<void> {
    const { activity } = this.#parts;
    const { stopped = [] } = activity.read();
    const update = async (): Promise<void> => activity.update({ stopped: services });
    if (services.some((service) => !stopped.includes(service))) {
      await retryWhileLocked(this.#deps, { signal: this.signal }, () => this.#withLease(this.signal, update));
      // A heal inside a deploy or upgrade shares that operation's lease with this backup, so the lease does not part them.
      const { state, clock } = this.#deps;
      while (state.healingStacks.has(this.#applied.stack)) await clock.sleep(HEAL_POLL_MS, this.signal);
    } else if (services.length < stopped.length) await update();
  }

  /** Call this when the services are back, and the backup needs nothing more of the live stack. */
  endRead(): void {
    const { activity, isStep } = this.#parts;
    if (!isStep) activity.update({ isStoring: true, isInTheWay: this.hasPostHooks, stopped: [] });
  }

  /**
   * Keeps other work off the stack again, so that the data can be read a second time. If the stack has been deployed
   * since the first read, the whole backup is repeated.
   */
  async resumeRead(): Promise<void> {
    const { activity } = this.#parts;
    if (this.isInTheWay) return activity.update({ isStoring: false });
    await retryWhileLocked(this.#deps, { signal: this.signal }, () =>
      this.#withLease(this.signal, async () => {
        if (!(await this.#isSameVersion()))
          throw toCancelledFault({ by: 'remedy', message: 'the stack was deployed before all its data was read' });
        activity.update({ isStoring: false, isInTheWay: true });
      }),
    );
  }

  /**
   * Runs `work` under the stack's lease. The check for blocking work is skipped if this backup already keeps other work
   * out, because the backup passed that check when it began.
   */
  #withLease<T>(signal: AbortSignal, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const { entry, options } = this.#parts;
    const leases = options.isNested ? [] : [entry.stack];
    const access = { signal, leases, exclusive: true, isBesideActivities: true };
    return withStackAccess(this.#deps, this.isInTheWay ? [] : [entry], access, work);
  }

  async #isSameVersion(): Promise<boolean> {
    if (this.#parts.options.isNested) return true;
    const { stack, revision, desired, images } = this.#applied;
    const current = await findBackupSubject(this.#ctx, stack);
    return (
      current?.revision === revision &&
      current.desired.digest === desired.digest &&
      (!images || JSON.stringify(current.images) === JSON.stringify(images))
    );
  }
}
