// Leaves the live stack to its jobs, backups and restarts while a deploy rehearses its update, and takes it back for
// the steps that follow. Only another deploy, a prune and a restore wait for the rehearsal.

import { createSupersededFault } from '../../core/async/superseded.ts';
import { asFault } from '../../core/fault.ts';
import { formatSince } from '../../core/status/activity.ts';
import type { RehearsalTurn } from '../context.ts';
import { findBlocker } from '../guards/find-blocker.ts';
import { withoutLease } from '../guards/lend-lease.ts';
import { cancelForRemedy } from '../guards/make-way.ts';
import { endRemedyTurn } from '../guards/remedy-turn.ts';
import { ACTIVITY_POLL_MS, isCancelledBy, withActivity } from '../guards/with-activity.ts';
import { overtakesJobs, waitForJobs } from '../jobs/wait-for-jobs.ts';
import type { Policy } from '../reconcile/policy.ts';
import { findRemedy } from '../reconcile/remedies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { storeCancellation } from './cancelled-rehearsal.ts';
import { assertStillDue } from './decide-again.ts';
import type { DeployRun } from './deploy-run.ts';
import { showProgress } from './report-waiting.ts';

/**
 * The turn of a deploy that is a step of another operation, such as an upgrade. No job or backup may start before that
 * operation ends, so there is nobody to leave the stack to. The only blockers would be the operation's own records.
 */
const UNSHARED_TURN: RehearsalTurn = { leave: (work) => work(), take: async () => {} };

interface TurnOptions {
  readonly signal: AbortSignal;
  readonly note: (line: string) => void;
  readonly policy: Policy | undefined;
}

/**
 * Runs `work`, the rehearsal, which may leave the live stack to other operations. When it has succeeded, the deploy has
 * the stack to itself again, and is still due.
 */
export async function withRehearsalTurn(
  deploy: DeployRun,
  stack: string,
  { signal, note, policy }: TurnOptions,
  work: (signal: AbortSignal, turn: RehearsalTurn) => Promise<void>,
): Promise<void> {
  const { ctx, deps, stacks, isNested } = deploy;
  const planned: EvaluatedStack = stacks.get(stack)!;
  const subject = { stack, ignoresJobs: overtakesJobs(deps, planned) };
  const remedy = findRemedy(deps, planned);
  const [run] = deps.store.runs({ stack, operations: ['deploy'], outcome: 'running' });
  const start = { slot: 'rehearsal-step', stack, kind: 'rehearsal', trigger: 'deploy', run: run?.id } as const;
  const flags = { isCancellable: true, isInTheWay: true, isPartOfDeploy: true };
  try {
    await withActivity(deps, { ...start, ...flags }, signal, async ({ signal, read, update }) => {
      const waitForOtherWork = async (): Promise<(() => void) | null> => {
        while (findBlocker(deps, 'deploy', subject)?.activity) {
          if (remedy) cancelForRemedy(deps, remedy);
          await deps.clock.sleep(ACTIVITY_POLL_MS, signal);
        }
        return subject.ignoresJobs ? null : waitForJobs(ctx, [stack], { signal });
      };
      const take = async (): Promise<void> => {
        for (;;) {
          assertStillDue(deploy, planned, policy);
          const blocker = findBlocker(deps, 'deploy', subject);
          if (!blocker) break;
          const message = `the update waits, because ${blocker.reason}`;
          note(message);
          showProgress(deps, stack, message);
          update({ isWaiting: true });
          (await withoutLease(deps, stack, waitForOtherWork))?.();
          update({ isWaiting: false });
        }
        endRemedyTurn(deps, stack);
      };
      showProgress(
        deps,
        stack,
        `the update waits for its rehearsal, which has been running ${formatSince(read().sinceMs)}`,
      );
      const turn: RehearsalTurn = isNested ? UNSHARED_TURN : { leave: (slow) => withoutLease(deps, stack, slow), take };
      await work(signal, turn);
      await turn.take();
      showProgress(deps, stack, 'reconciliation in progress');
    });
  } catch (error) {
    const { message } = asFault(error, 'CANCELLED');
    if (isCancelledBy(error, 'remedy')) throw createSupersededFault(message);
    // Report an operator's cancellation as a failed rehearsal. The controller would repeat a cancelled deploy at once,
    // and with it the rehearsal.
    if (!isCancelledBy(error, 'operator')) throw error;
    throw storeCancellation(deps, planned, message);
  }
}
