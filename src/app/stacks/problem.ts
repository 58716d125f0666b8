// Finds a stack's problem with its next step, which `windlass get` and the dashboard both show.
import { FAULT_REASONS } from '../../core/status/fault-reason.ts';
import { findProblem, type StackProblem } from '../../core/status/next-step.ts';
import type { Dependencies } from '../../operations/dependencies.ts';
import { describeStackWait } from '../../operations/guards/blocking-states.ts';
import { readStartHold } from '../../operations/start-check/read-hold.ts';
import { findFailingDeploy } from './failing-change.ts';
import { findHoldHelp } from './request-wait.ts';

export function describeProblem(
  deps: Dependencies,
  stack: string,
  status: Parameters<typeof findHoldHelp>[0],
): StackProblem | null {
  const facts = { attempt: deps.store.attempt(stack), causes: findFailingDeploy(deps, stack)?.causes };
  const problem = findProblem(stack, status.conditions, facts);
  if (!problem) return null;
  if (problem.reason === 'RolledBack' && deps.state.stack.rollbacks.get(stack)?.isHeld)
    return { ...problem, help: `fix the stack in git, then run \`windlass resume ${stack}\`` };
  const hold = readStartHold(deps, stack);
  if (hold && problem.reason === FAULT_REASONS[hold.code]) return { ...problem, help: hold.cure };
  // A request that works on the stack may be what has stopped its services.
  const isWaiting = problem.reason === 'Held' || (status.request?.isRunning && problem.condition === 'Healthy');
  return {
    ...problem,
    help: describeStackWait(deps, stack) ?? (isWaiting ? findHoldHelp(status) : null) ?? problem.help,
  };
}
