// Tells which actions on a stack the API would refuse in the stack's present state, so that a client need not offer
// them. It runs the same checks as the actions, and changes nothing.
import { Fault, findCure } from '../../core/fault.ts';
import { isDeclared } from '../../core/preview/changed-stacks.ts';
import { stackNotDeployedFault } from '../../core/spec/unknown-stack.ts';
import type { OperationContext } from '../../operations/context.ts';
import { assertNotRestoring } from '../../operations/deploy/rollback.ts';
import { findRollbackTarget } from '../../operations/deploy/rollback-target.ts';
import { BLOCKING_STATES } from '../../operations/guards/blocking-states.ts';
import { assertUnblocked } from '../../operations/guards/find-blocker.ts';
import { assertNotHalfDeployed } from '../../operations/jobs/run-job.ts';
import { isLeaseHeld } from '../../state/activities.ts';
import { isInInventory } from '../../state/inventory.ts';
import type { StackInput } from '../call.ts';
import { readNewest } from '../deployments/rollback-plan.ts';
import { createUnknownStackFault, requireStack } from '../stacks/lookup.ts';
import { assertNoDataHold, planServedResume } from './actions.ts';

export interface Refusal {
  readonly code: string;
  readonly message: string;
  /** The next step. */
  readonly help: string;
}

/** Each is null if nothing is known to stand in the way. */
export interface Refusals {
  readonly resume: Refusal | null;
  /** A rollback to the version before. */
  readonly rollback: Refusal | null;
  /** A rollback to a chosen commit. */
  readonly rollbackTo: Refusal | null;
  readonly backup: Refusal | null;
  readonly restart: Refusal | null;
  readonly job: Refusal | null;
}

async function findRefusal(check: () => unknown): Promise<Refusal | null> {
  try {
    await check();
    return null;
  } catch (error) {
    if (!(error instanceof Fault)) throw error;
    return { code: error.code, message: error.message, help: findCure(error) };
  }
}

export async function listRefusals(ctx: OperationContext, { stack }: StackInput): Promise<Refusals> {
  const { deps } = ctx;
  await requireStack(ctx, stack);
  const desired = deps.store.applied(stack)?.desired;
  const checkRollback = async (): Promise<void> => {
    assertNoDataHold(ctx, stack, 'roll back', `windlass rollback ${stack}`);
    assertNotRestoring(deps, stack);
    const newest = await readNewest(ctx);
    if (!isDeclared(newest.fleet, stack)) throw createUnknownStackFault(ctx, stack, newest);
  };
  const checkAccess = (operation: 'backup' | 'start' | 'job'): void => {
    if (!isInInventory(deps, stack)) throw stackNotDeployedFault(stack);
    // A backup waits for running jobs, and a restart cancels a running backup.
    const ignored = { ignoresJobs: true, ignoresActivities: operation === 'start' };
    assertUnblocked(deps, operation, { stack, ...ignored, ...(desired && { desired }) });
    if (isLeaseHeld(deps, stack))
      throw new Fault('LOCK_HELD', `another run is working on stack ${stack}`, { data: { cure: 'wait for that run' } });
    if (operation === 'job') assertNotHalfDeployed(deps, stack, 'a job');
  };
  const rollbackTo = await findRefusal(checkRollback);
  // A hold refers the client to the controller's host, which is of no use if there is no version to return to.
  const findTarget = async () => findRollbackTarget(ctx.forStack(stack), stack, await readNewest(ctx), undefined);
  const isOnlyHeld = rollbackTo?.code === 'LOCK_HELD' && !BLOCKING_STATES.restore(deps, { stack });
  const noTarget = rollbackTo && !isOnlyHeld ? null : await findRefusal(findTarget);
  return {
    resume: await findRefusal(async () => {
      await planServedResume(ctx, { stack });
      assertUnblocked(deps, 'resume', { stack });
    }),
    // The help of a missing target names a flag of the CLI, which a client lacks.
    rollback:
      noTarget?.code === 'NOT_FOUND'
        ? { ...noTarget, help: 'to run another version, push it' }
        : (rollbackTo ?? noTarget),
    rollbackTo,
    backup: await findRefusal(() => checkAccess('backup')),
    restart: await findRefusal(() => checkAccess('start')),
    job: await findRefusal(() => checkAccess('job')),
  };
}
