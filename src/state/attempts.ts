// Owns the record of a stack's unfinished deploy: no other module writes it. Each transition reads the stored attempt
// and writes the changed one synchronously, so nothing is cached and no other write can come in between.
import type { Fault } from '../core/fault.ts';
import { withChangedContainers, withOwedPhases } from '../core/hook/owed-phases.ts';
import { type HookPhase, isPrePhase } from '../core/hook/phase.ts';
import { getFailedCommand } from '../core/hook/run-state.ts';
import { type Attempt, type AttemptTarget, hasSameTarget, type SentUpdate } from '../core/state/applied.ts';
import { type AttemptStart, nextAttempt } from '../core/state/next-attempt.ts';
import { type FailedMigration, hasLimitedAttempts, isCancelledRehearsal } from '../core/status/limited-attempts.ts';
import type { Store } from '../ports/store.ts';

/** What a restore has decided about the hooks and one-shots of its deploy. */
export type RestoreSteps = Partial<Pick<Attempt, 'completedPhases' | 'dueOneShots' | 'omittedActions' | 'migration'>>;

export const attempts = (store: Store, stack: string): AttemptTransitions => new AttemptTransitions(store, stack);

/** If no attempt is stored, a transition does nothing, unless it begins one or is given one. */
class AttemptTransitions {
  readonly #store: Store;
  readonly #stack: string;

  constructor(store: Store, stack: string) {
    this.#store = store;
    this.#stack = stack;
  }

  // The life cycle
  begin = (start: AttemptStart): void => this.#store.putAttempt(nextAttempt(this.#store.attempt(this.#stack), start));

  /** Prepares a restore's deploy. It continues an attempt of the same version and operation, and replaces any other. */
  beginRestore(target: AttemptTarget, operation: 'restore' | 'heal', nowMs: number, steps: RestoreSteps): Attempt {
    const stored = this.#store.attempt(this.#stack);
    const begun: Attempt =
      stored?.digest === target.digest && stored.operation === operation
        ? stored
        : {
            ...target,
            count: 0,
            startedAtMs: nowMs,
            operation,
            completedPhases: [],
            converged: false,
            lastFault: null,
          };
    const attempt = { ...begun, ...steps };
    this.#store.putAttempt(attempt);
    return attempt;
  }

  /** Puts back the attempt that the stack had before a failed restore. */
  reinstate = (attempt: Attempt): void => this.#store.putAttempt(attempt);

  /** Keeps the attempt's progress although its desired state has changed, as it does when secrets are generated. */
  retarget = (digest: string, operation?: Attempt['operation']): void =>
    this.#update((attempt) => ({ ...attempt, ...(operation && { operation }), digest }));

  /** Call this only after the applied record is stored. */
  finish = (): void => this.#store.deleteAttempt(this.#stack);

  /** Forgets an attempt that no deploy is to continue. */
  abandon = (): void => this.#store.deleteAttempt(this.#stack);

  // Progress
  /** Call this before a pre hook runs. */
  owePostPhases = (): void => this.#update(withOwedPhases);

  /**
   * `digest` is that of the phase's hooks. The failures of a pre phase no longer count once it has succeeded. If the
   * attempt was deleted while the hooks ran, `fallback` takes its place.
   */
  completePhase(phase: HookPhase, digest: string | undefined, fallback?: Attempt): void {
    const attempt = this.#store.attempt(this.#stack) ?? fallback;
    if (!attempt) return;
    const { oneShotFailures: _failures, unreportedCommand: _command, ...withoutFailures } = attempt;
    this.#store.putAttempt({
      ...(isPrePhase(phase) ? withoutFailures : attempt),
      completedPhases: [...new Set([...attempt.completedPhases, phase])],
      ...(digest === undefined ? {} : { phaseDigests: { ...attempt.phaseDigests, [phase]: digest } }),
    });
  }

  /** Call this before any container is changed. */
  markChanged = (): void => this.#update(withChangedContainers);

  markConverged = (): void => this.#update((attempt) => ({ ...attempt, converged: true }));

  // Stopped services
  /** Call this before the stop. An existing replica count stays, because it is the one from before the first stop. */
  keepStopped(counts: Readonly<Record<string, number>>): void {
    if (Object.keys(counts).length > 0)
      this.#update((attempt) => ({ ...attempt, stopped: { ...counts, ...attempt.stopped } }));
  }

  releaseStopped = (service: string): void =>
    this.#update((attempt) => {
      const { [service]: _released, ...rest } = attempt.stopped ?? {};
      return { ...attempt, stopped: Object.keys(rest).length > 0 ? rest : undefined };
    });

  // Safeguards
  /** Only the first backup of an update counts, and only if neither `pre_update` has ended nor the update failed. */
  recordBackup = (archive: string, backupGaps: Attempt['backupGaps']): void =>
    this.#update((attempt) => {
      const { operation, lastFault, completedPhases, backup } = attempt;
      const isBeforeUpdate = operation === 'update' && !lastFault && !completedPhases.includes('pre_update');
      return isBeforeUpdate && !backup ? { ...attempt, backup: archive, backupGaps } : null;
    });

  dropBackup = (): void => this.#update(({ backup: _outdated, ...attempt }) => attempt);

  /** `archive` is null if the update goes on without a backup of the provider's database. */
  recordDatabaseBackup = (provider: string, archive: string | null): void =>
    this.#update((attempt) => ({ ...attempt, databaseBackups: { ...attempt.databaseBackups, [provider]: archive } }));

  recordAnswers = (answers: Omit<NonNullable<Attempt['answers']>, 'failure'>): void =>
    this.#update((attempt) => ({ ...attempt, answers: { ...attempt.answers, ...answers } }));

  recordBadAnswers = (failure: string): void =>
    this.#update((attempt) => (attempt.answers ? { ...attempt, answers: { ...attempt.answers, failure } } : null));

  // Failures
  /** Only this transition counts a failure towards the limit of retries. `message` must be redacted. */
  fail(fault: Fault, message: string): void {
    const { migrationFailedAtMs, unrepeatedHooks }: FailedMigration = fault.data;
    this.#update((attempt) => ({
      ...attempt,
      ...(migrationFailedAtMs !== undefined && { migrationFailedAtMs }),
      ...(unrepeatedHooks !== undefined && { unrepeatedHooks }),
      ...(getFailedCommand(fault) && { unreportedCommand: undefined }),
      ...(hasLimitedAttempts(fault) && {
        oneShotFailures: (attempt.oneShotFailures ?? 0) + 1,
        isLimited: true,
        ...(isCancelledRehearsal(fault) && { isCancelled: true }),
      }),
      lastFault: { code: fault.code, message },
    }));
  }

  /**
   * Call this before a failed phase leaves the journal, because the deploy may end without recording the fault. `phase`
   * is the digest of the phase's hooks.
   */
  keepFailedCommand(fault: Fault, phase: string): void {
    const command = getFailedCommand(fault);
    const { message } = fault;
    if (command) this.#update((attempt) => ({ ...attempt, unreportedCommand: { command, message, phase } }));
  }

  /** Adds to the message of the last failure, which the status of a stalled stack repeats. `note` must be redacted. */
  explainFault = (note: string): void =>
    this.#update(
      ({ lastFault, ...attempt }) =>
        lastFault && { ...attempt, lastFault: { ...lastFault, message: `${lastFault.message.trimEnd()}; ${note}` } },
    );

  failResumedPhase = ({ code, message }: Fault): void =>
    this.#update((attempt) => ({ ...attempt, lastFault: { code, message } }));

  excuseOneShot = (service: string): void =>
    this.#update((attempt) => ({ ...attempt, failedOneShots: [...(attempt.failedOneShots ?? []), service] }));

  /** Takes back the count of a retry that has tried nothing. */
  uncount = (): void => this.#update((attempt) => ({ ...attempt, count: attempt.count - 1 }));

  resetFailureCount = (): void => this.#update((attempt) => ({ ...attempt, oneShotFailures: 0 }));

  // Swarm
  /** Call this before the update is sent. An attempt at another target is left alone, because the update is not its own. */
  recordSentUpdate = ({ digest, imageUpdates = {} }: AttemptTarget, service: string, sent: SentUpdate): void =>
    this.#update((attempt) =>
      hasSameTarget(attempt, digest, imageUpdates)
        ? { ...attempt, sentUpdates: { ...attempt.sentUpdates, [service]: sent } }
        : null,
    );

  countContinuation = (service: string): void =>
    this.#update((attempt) => {
      const count = (attempt.continuations?.[service] ?? 0) + 1;
      return { ...attempt, continuations: { ...attempt.continuations, [service]: count } };
    });

  /** Writes nothing if `change` returns null. */
  #update(change: (attempt: Attempt) => Attempt | null): void {
    const attempt = this.#store.attempt(this.#stack);
    const changed = attempt && change(attempt);
    if (changed) this.#store.putAttempt(changed);
  }
}
