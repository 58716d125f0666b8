// The process exit codes, and the mapping from faults and plan errors to them.

import { listActiveStacks, type PlanOutline } from '../app/deployments/plan-outline.ts';
import type { PassProblem } from '../app/system/run-controller.ts';
import type { Fault } from '../core/fault.ts';

export const EXIT = {
  done: 0,
  failed: 1,
  changes: 2,
  usage: 3,
  declined: 4,
  refused: 5,
  locked: 6,
  inconclusive: 7,
} as const;

const FAULT_EXITS: Partial<Record<Fault['code'], number>> = {
  LOCK_HELD: EXIT.locked,
  BOOTSTRAP_UNFINISHED: EXIT.locked,
  CONTROLLER_ALIVE: EXIT.locked,
  CONTROLLER_REPLACED: EXIT.locked,
  USAGE: EXIT.usage,
  NOT_FOUND: EXIT.usage,
  COMPOSE_INVALID: EXIT.usage,
  CLONE_REFUSED: EXIT.usage,
  HISTORY_REWRITTEN: EXIT.refused,
  COMMIT_NOT_PUSHED: EXIT.refused,
  NOT_VERIFIED: EXIT.refused,
  ARCHIVE_UNTRUSTED: EXIT.refused,
};

export function toExitCode(fault: Fault): number {
  return FAULT_EXITS[fault.code] ?? EXIT.failed;
}

/** Returns the exit code for the plan's errors, or 0 if it has none. An invalid spec outranks a stack's fault. */
export function getPlanExitCode(view: PlanOutline): number {
  if (view.rejection) return toExitCode(view.rejection);
  if (isInvalid(view)) return EXIT.usage;
  const refused = listActiveStacks(view).find((stack) => stack.kind === 'refused');
  return refused?.kind === 'refused' ? toExitCode(refused.fault) : view.unreachable.size > 0 ? EXIT.failed : EXIT.done;
}

/** Returns the exit code after an apply. The other stacks were deployed, so an invalid one is an ordinary failure. */
export function getApplyExitCode(view: PlanOutline): number {
  return isInvalid(view) ? EXIT.failed : getPlanExitCode(view);
}

/** Returns the exit code of `run --once`: that of the most serious problem. */
export function getPassExitCode(problems: readonly PassProblem[]): number {
  for (const kind of ['refused', 'failed', 'locked'] as const)
    if (problems.some((problem) => problem.kind === kind)) return EXIT[kind];
  return problems.length > 0 ? EXIT.changes : EXIT.done;
}

const isInvalid = (view: PlanOutline): boolean =>
  listActiveStacks(view).some((stack) => stack.kind === 'invalid') ||
  view.snapshot.fleet.diagnostics.some((diagnostic) => diagnostic.severity === 'error');
