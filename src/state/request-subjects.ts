// Lists the stacks and archives that the stored plan of a request works on.
import type { RecoverPlan, RecoverStep } from './records/recover.ts';
import type { RequestOperation } from './records/request-intent.ts';

/** Returns the steps in the order in which they run, each with all the targets that it needs. */
export function listRecoverSteps({ layers, schedule }: RecoverPlan): readonly RecoverStep[] {
  if (schedule === undefined) return layers.flat();
  const steps = new Map(layers.flat().map((step) => [step.target, step]));
  return schedule.flatMap(({ target, needs }) => {
    const step = steps.get(target);
    return step ? [{ ...step, needs }] : [];
  });
}

/** Returns the stack under which events and runs are recorded. A recovery uses its first stack. */
export function getOperationStack(work: RequestOperation): string {
  if (work.operation === 'purge') return work.plan.stack;
  if (work.operation === 'recover') return listRecoverSteps(work.plan)[0]?.target ?? '@fleet';
  return work.plan.target;
}

/** Lists the stacks that the operation restores from an archive. */
export function listRestoreTargets(work: RequestOperation): readonly string[] {
  if (work.operation === 'purge') return [];
  return work.operation === 'recover' ? listRecoverSteps(work.plan).map((step) => step.target) : [work.plan.target];
}

/** Lists the operation's source and target stacks. */
export const listOperationStacks = (work: RequestOperation): readonly string[] =>
  work.operation === 'recover'
    ? listRecoverSteps(work.plan).flatMap(({ stack, target, replaces }) => (replaces ? [stack, target] : target))
    : [work.plan.stack, ...listRestoreTargets(work)];

/** Lists the archives that the operation needs until it finishes. */
export function listOperationArchives(work: RequestOperation): readonly string[] {
  if (work.operation === 'purge' || work.operation === 'upgrade') return [];
  if (work.operation === 'recover')
    return [work.plan.archive, ...listRecoverSteps(work.plan).map((step) => step.restore.archive)];
  return work.plan.archive === null ? [] : [work.plan.archive];
}

/**
 * Lists the stacks that the operation changes. A clone, or a restore under another name, leaves its source as it is.
 */
export const listChangedStacks = (work: RequestOperation): readonly string[] =>
  work.operation === 'clone' || work.operation === 'restore' ? listRestoreTargets(work) : listOperationStacks(work);
