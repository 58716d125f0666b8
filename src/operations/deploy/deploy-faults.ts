// Turns the error that has ended a stack's deploy into the fault that is stored and reported.
import { createSupersededFault } from '../../core/async/superseded.ts';
import { asFault, Fault } from '../../core/fault.ts';
import { listOwedPhases } from '../../core/hook/owed-phases.ts';
import { type PublishSources, withPublishFlag } from '../../core/request/publish-flag.ts';
import { type Attempt, listStoppedServices } from '../../core/state/applied.ts';
import { DeadlineError } from '../../engine/deadline.ts';
import { CancelledError } from '../../engine/fan-out.ts';
import { JournalError } from '../../engine/journal.ts';
import type { DeployOptions } from './deploy-options.ts';
import type { DeployRun } from './deploy-run.ts';
import { withRollbackHint } from './failed-one-shots.ts';

export interface DeployFailure {
  readonly outcome: 'failed' | 'cancelled' | 'superseded';
  readonly fault: Fault;
}

export function describeFailure(
  { deps, stacks }: DeployRun,
  stack: string,
  error: unknown,
  { trigger, signal, stop }: Pick<DeployOptions, 'trigger' | 'signal' | 'stop'>,
): DeployFailure {
  const fault = toDeployFault(error, trigger === 'rehearsal');
  const { outcome, why } = fault.data;
  if (outcome === 'superseded')
    return { outcome, fault: createSupersededFault(typeof why === 'string' ? why : undefined) };
  const attempt = deps.store.attempt(stack);
  if (signal?.aborted || stop?.aborted || error instanceof CancelledError)
    return { outcome: 'cancelled', fault: new Fault('CANCELLED', describeCancellation(attempt), { cause: error }) };
  return { outcome: 'failed', fault: withRestoreHint(deps, withRollbackHint(deps, stacks.get(stack), fault), attempt) };
}

function describeCancellation(attempt: Attempt | null): string {
  const stopped = attempt?.converged ? [] : listStoppedServices(attempt);
  return `cancelled before the deploy finished${stopped.length > 0 ? `; the next deploy starts ${stopped.join(', ')} again` : ''}`;
}

/**
 * Adds to a failed update's error how to restore the backup from before it, because a rollback cannot undo what a
 * migration did to the data.
 */
function withRestoreHint(deps: PublishSources, fault: Fault, attempt: Attempt | null): Fault {
  if (!attempt || listOwedPhases(attempt).length === 0) return fault;
  const { uncovered = [], excluded: ownExcluded = [], isEmpty } = attempt.backupGaps ?? {};
  const databases = Object.entries(attempt.databaseBackups ?? {});
  const saved = new Map(databases.filter(([, archive]) => archive !== null));
  if (saved.size === 0 && (!attempt.backup || (isEmpty && uncovered.length === 0))) return fault;
  const excluded = [
    ...ownExcluded,
    ...databases.flatMap(([name]) => (saved.has(name) ? [] : `the database in ${name}`)),
  ];
  if (attempt.backup) saved.set(attempt.stack, attempt.backup);
  const stacks = [...saved.keys()].join();
  const request = saved.size > 1 ? `recover --stacks ${stacks}` : `restore ${stacks}`;
  // Give the full archive ID, because a git clone that lacks the controller's status document cannot expand a short
  // one.
  const command = `windlass request ${request} --archive ${[...saved.values()].join()} --reason "undo the failed update"`;
  const exception = excluded.length > 0 ? ` except for ${excluded.join(', ')},` : '';
  // Without an archive of its own, the new version would stay, and migrate the restored rows again.
  const rollback = attempt.backup ? '' : ' roll the stack back, and then';
  const hint =
    uncovered.length > 0
      ? `the backup from before the update lacks ${uncovered.join(', ')}, so it cannot undo the update`
      : `to get the data from before the update back,${exception}${rollback} run \`${withPublishFlag(deps, command)}\``;
  const message = `${fault.message.trimEnd()}; ${hint}`;
  return new Fault(fault.code, message, { data: fault.data, cause: fault });
}

/** Keeps the code of a failed write of the stack's attempt, so that a full disk is not reported as an engine error. */
export function toDeployFault(error: unknown, isRehearsal = false): Fault {
  // After an engine error, the gate would try the update on one copy after another, and never give a verdict.
  if (isRehearsal && error instanceof DeadlineError && error.step === 'converge')
    return new Fault('SETTLE_TIMEOUT', "a dependency or one-shot was not ready at the end of the stack's `timeout`");
  if (!(error instanceof JournalError && error.cause instanceof Fault)) return asFault(error, 'ENGINE_REFUSED');
  const { code, message, data } = error.cause;
  return new Fault(code, message, { data, cause: error });
}
