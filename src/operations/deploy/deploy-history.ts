// Records how the deploy of each stack begins and ends, in the stack's attempt and in its run of the history.

import { Fault } from '../../core/fault.ts';
import { formatChange } from '../../core/plan/format.ts';
import type { Attempt } from '../../core/state/applied.ts';
import type { HookRecord, KeptLog, RunRecord } from '../../core/status/event.ts';
import { isOutageCode } from '../../core/status/fault-reason.ts';
import { hasLimitedAttempts, isGateCode } from '../../core/status/limited-attempts.ts';
import { correctTrigger, type RunCause } from '../../core/status/run-cause.ts';
import { CancelledError } from '../../engine/fan-out.ts';
import { DeclinedError } from '../../engine/pipeline.ts';
import { attempts } from '../../state/attempts.ts';
import { listChangingRuns } from '../../state/live-runs.ts';
import type { Dependencies } from '../dependencies.ts';
import { RunRecorder } from '../guards/run-recorder.ts';
import { isAttemptOf } from '../images/stack-images.ts';
import { type EvaluatedStack, getDeployKind } from '../resolve/evaluated-stack.ts';
import { type DeployFailure, describeFailure } from './deploy-faults.ts';
import type { DeployOptions, DeployOutcome } from './deploy-options.ts';
import type { DeployRun } from './deploy-run.ts';
import { findFailedCommand, getFaultLog, readFailureLog, withLog } from './failure-log.ts';
import { recordStart } from './record-start.ts';
import { hasChangedNothing } from './rollback-target.ts';
import { endSkip } from './skipped-rehearsal.ts';

const RESTORE_UNDONE = 'the restore did not succeed, and the previous version runs again';

export class DeployHistory {
  /** Names the deploy's plan. The ID of each stack's run begins like it. */
  readonly id: string;
  readonly #options: DeployOptions;
  readonly #replacedLogs: ReadonlyMap<string, KeptLog | null>;
  readonly #causes: ReadonlyMap<string, readonly RunCause[]>;
  /** A stack has a recorder only if one of its steps has started. */
  readonly #recorders = new Map<string, RunRecorder>();
  readonly #failures = new Map<string, Fault>();
  readonly #ended = new Set<string>();
  #wasCancelled = false;

  /** `replacedLogs` has the log of each release that a rollback replaces. */
  constructor(
    options: DeployOptions,
    replacedLogs: ReadonlyMap<string, KeptLog | null>,
    causes: ReadonlyMap<string, readonly RunCause[]>,
  ) {
    this.id = options.ctx.deps.clock.id();
    this.#options = options;
    this.#replacedLogs = replacedLogs;
    this.#causes = causes;
  }

  get failures(): ReadonlyMap<string, Fault> {
    return this.#failures;
  }

  /** Stores the attempt, and then the run. */
  begin(run: DeployRun, stack: string): void {
    const evaluated = run.stacks.get(stack)!;
    const isFirstTry = !isAttemptOf(run.deps.store.attempt(stack), evaluated);
    const operation = run.deps.store.flushOnce(() => recordStart(run, evaluated));
    const recorder = new RunRecorder(run.deps, stack);
    recorder.start({
      id: `${this.id.slice(0, 12)}-${stack}`,
      operation: this.#options.undoesRestore ? 'restart' : (this.#options.operation ?? nameRun(operation, evaluated)),
      trigger: correctTrigger(this.#options.trigger, this.#causes.get(stack), isFirstTry),
      causes: this.#causes.get(stack),
      revision: evaluated.snapshot.revision.commit,
      ...describeChanges(run, evaluated),
    });
    this.#recorders.set(stack, recorder);
    const log = this.#replacedLogs.get(stack);
    if (log) recorder.keepLog(log);
  }

  /** Adds a finished hook phase, successful or not, to the stack's run. */
  addHook(stack: string, hook: HookRecord): void {
    this.#recorders.get(stack)?.addHook(hook);
  }

  end(run: DeployRun, stack: string, error: unknown): void {
    this.#ended.add(stack);
    if (error) this.#recordFailure(run, stack, describeFailure(run, stack, error, this.#options));
    else if (this.#recorders.has(stack)) {
      const planned = this.#options.stacks.find(({ name }) => name === stack)!;
      const message = endSkip(run.deps, planned);
      this.#finishRun(run, stack, 'succeeded', this.#options.undoesRestore ? RESTORE_UNDONE : message);
    }
  }

  /** The failures of single stacks are in the outcome. Only an error of the whole deploy is thrown. */
  rethrowUnlessReported(error: unknown): void {
    this.#wasCancelled = error instanceof CancelledError && !this.#options.dryRun;
    if (error instanceof DeclinedError || (this.#failures.size === 0 && !this.#wasCancelled)) throw error;
  }

  async keepFailureLogs(run: DeployRun): Promise<void> {
    for (const [stack, fault] of this.#failures)
      this.#failures.set(stack, await keepFailureLog(run, this.#recorders.get(stack), fault));
  }

  toOutcome(): Pick<DeployOutcome, 'runs' | 'failures' | 'notStarted'> {
    const { stacks, dryRun } = this.#options;
    const notStarted = dryRun ? [] : stacks.map(({ name }) => name).filter((name) => !this.#ended.has(name));
    const failures = new Map(this.#failures);
    if (this.#wasCancelled)
      for (const name of notStarted) failures.set(name, new Fault('CANCELLED', 'cancelled before the deploy started'));
    return { runs: [...this.#recorders.values()].map(({ record }) => record), failures, notStarted };
  }

  /** A deploy that was cancelled or superseded leaves its attempt as it is, for the next deploy to continue. */
  #recordFailure(run: DeployRun, stack: string, { outcome, fault }: DeployFailure): void {
    const { store, redact } = run.deps;
    this.#failures.set(stack, fault);
    const { healthCheck, output } = fault.data;
    const log = getFaultLog(fault);
    this.#recorders.get(stack)?.update({
      ...(Array.isArray(output) && output.length > 0 && { output: output.map(redact) }),
      ...(typeof healthCheck === 'string' && { healthCheck }),
      ...(log && { log }),
      ...(hasChangedNothing(store.attempt(stack), fault.code) && { hasChangedNothing: true }),
    });
    const message = redact(fault.message);
    const started = this.#recorders.get(stack)?.record;
    if (started && isGateCode(fault.code) && hasLimitedAttempts(fault) && repeatsVerdict(run.deps, started, message)) {
      attempts(store, stack).fail(fault, message);
      attempts(store, stack).uncount();
      store.deleteRun(started.id);
      this.#recorders.delete(stack);
      return;
    }
    // On a full disk either write may fail, so try both.
    try {
      if (outcome === 'failed') attempts(store, stack).fail(fault, message);
    } finally {
      this.#finishRun(run, stack, outcome, message);
    }
  }

  #finishRun(run: DeployRun, stack: string, outcome: RunRecord['outcome'], message: string): void {
    const recorder = this.#recorders.get(stack);
    if (!recorder?.isOpen) return;
    // Generated secrets and unchanged builds replace the planned evaluation.
    recorder.update(describeChanges(run, run.stacks.get(stack)!));
    recorder.finish(outcome, message);
  }
}

/**
 * Whether the gate has only held the same update with the same rehearsal again, as it does after an unrelated commit.
 * Nothing was tried then, so the deploy is neither an attempt nor a part of the history.
 */
function repeatsVerdict(deps: Dependencies, { stack, id, digest }: RunRecord, message: string): boolean {
  const earlier = listChangingRuns(deps.store, { stack, limit: 2 }).find((run) => run.id !== id);
  if (earlier?.digest !== digest || earlier.message !== message || deps.store.attempt(stack)?.count === 1) return false;
  const [rehearsal] = deps.store.runs({ stack, operations: ['rehearsal'], limit: 1 });
  return rehearsal !== undefined && rehearsal.startedAtMs < earlier.endedAtMs;
}

function nameRun(operation: Attempt['operation'], evaluated: EvaluatedStack): RunRecord['operation'] {
  if (operation === 'heal') return getDeployKind(evaluated);
  return operation === 'rollback' ? 'rollback' : 'deploy';
}

const describeChanges = (
  { deps }: DeployRun,
  { resolved, diff }: EvaluatedStack,
): Pick<RunRecord, 'digest' | 'changes'> => ({
  digest: resolved.desired.digest,
  changes: diff.changes.map((change) => deps.redact(formatChange(change))),
});

/** Adds the log to a failure that came without one, such as an error of Compose or a timeout. It never throws. */
async function keepFailureLog(run: DeployRun, recorder: RunRecorder | undefined, fault: Fault): Promise<Fault> {
  const evaluated = recorder && run.stacks.get(recorder.record.stack);
  if (!evaluated || getFaultLog(fault) || fault.code === 'CANCELLED' || isOutageCode(fault.code)) return fault;
  try {
    const isTouched = run.deps.store.attempt(evaluated.name)?.touched;
    const log = isTouched ? await readFailureLog(run.ctx, evaluated, findFailedCommand(recorder.record, fault)) : null;
    // The service that the error names may have printed nothing, and another one's log would mislead.
    if (!log || (fault.data['service'] ?? log.service) !== log.service) return fault;
    recorder.keepLog(log);
    return withLog(fault, log);
  } catch {
    // A full disk must not hide the deploy's own error.
    return fault;
  }
}
