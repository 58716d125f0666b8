// The table of which state of a stack blocks which operation. The controller, the CLI and the API all obey it.
import { Fault } from '../../core/fault.ts';
import type { Dependencies } from '../dependencies.ts';
import { BLOCKING_STATES, type Blocker, type BlockingState, type GuardSubject } from './blocking-states.ts';

const JOB_BLOCKERS = [
  'restore',
  'client',
  'replaced',
  'move',
  'stopped-for-move',
  'claim',
  'switch',
  'backup',
] as const;

/**
 * For each operation, the states that block it. The first one that applies is reported. Every operation that takes a
 * lease also waits while a restore replaces data that the stack shares, because `acquireLeases` refuses that lease.
 */
export const BLOCKED_BY = {
  // `claim` means that a request is running. A new version would invalidate that request's stored plan, whose approvals
  // are already spent.
  deploy: ['restore', 'client', 'replaced', 'move', 'stopped-for-move', 'claim', 'rehearsal', 'backup', 'job'],
  prune: ['restore', 'client', 'move', 'claim', 'rehearsal', 'backup', 'job'],
  // The stack's node is no longer configured, so the work that was running there can never end. A running request
  // ends by itself, unless the target of its move may still be writing.
  abandon: ['move', 'claim'],
  // A request waits for running jobs before it is claimed for execution. The claim then keeps new jobs out.
  job: JOB_BLOCKERS,
  // An operator may need to run a job to repair a half-deployed stack or unfinished work, but a schedule would run it
  // blindly.
  'scheduled-job': [...JOB_BLOCKERS, 'half-deployed', 'unfinished-work'],
  // The following operations leave the deployed version as it is, so a running request (`claim`) does not block them.
  revert: ['restore', 'client', 'replaced', 'move', 'stopped-for-move', 'switch', 'rehearsal', 'backup'],
  heal: ['restore', 'client', 'replaced', 'move', 'stopped-for-move', 'switch', 'rehearsal', 'stopped-for-backup'],
  // Unlike a heal, a repair changes only some services, and leaves the record of an unfinished deploy as it is.
  repair: ['restore', 'client', 'replaced', 'move', 'stopped-for-move', 'switch', 'stopped-for-backup'],
  start: ['restore', 'client', 'replaced', 'move', 'stopped-for-move', 'backup'],
  scale: ['restore', 'client', 'replaced', 'move', 'stopped-for-move', 'rehearsal', 'backup'],
  hooks: ['restore', 'client', 'replaced', 'move', 'stopped-for-move', 'backup'],
  backup: ['restore', 'client', 'move', 'stopped-for-move', 'switch', 'backup', 'storing', 'remedy', 'job'],
  // Stopping never adds a writer, but a backup or restore would start the services again.
  stop: ['restore', 'client', 'backup'],
  resume: ['restore', 'move', 'replacement-pending'],
  'resolve-files': ['restore', 'rehearsal', 'backup'],
  restore: ['restore', 'rehearsal', 'backup', 'job'],
  // These steps run inside an operation that has passed its own check in this table and holds the lease. Every deploy
  // and heal has such a step.
  'deploy-step': ['switch'],
  'backup-step': ['stopped-for-move', 'switch'],
  // Nothing blocks a drill or rehearsal, because it works on a temporary stack and not on the live one.
  drill: [],
  // Crash recovery must wait for a running backup, whose hooks and stopped services look like those of a crashed one.
  'crash-recovery': ['backup'],
} as const satisfies Record<string, readonly BlockingState[]>;

export type GuardedOperation = keyof typeof BLOCKED_BY;

export function findBlocker(deps: Dependencies, operation: GuardedOperation, subject: GuardSubject): Blocker | null {
  for (const state of BLOCKED_BY[operation]) {
    const blocker = BLOCKING_STATES[state](deps, subject);
    if (blocker) return blocker;
  }
  return null;
}

/** Throws LOCK_HELD if the operation is blocked, or USAGE if the reason is that another stack has replaced this one. */
export function assertUnblocked(deps: Dependencies, operation: GuardedOperation, subject: GuardSubject): void {
  const blocker = findBlocker(deps, operation, subject);
  if (!blocker) return;
  const { stack } = subject;
  throw new Fault(blocker.code, `stack ${stack} is blocked: ${blocker.reason}`, { data: { stack, ...blocker.data } });
}
