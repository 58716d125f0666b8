// Finds what is wrong with a stack, and what the operator can do about it.

import { FAULTS, type FaultCode } from '../fault.ts';
import type { Attempt } from '../state/applied.ts';
import type { Condition, ConditionType, Reason } from './condition.ts';
import { FAULT_REASONS } from './fault-reason.ts';
import { describeFix, isByValues, mayBeByCommit, type RunCause } from './run-cause.ts';
import { isFailure, WAITING_REASONS } from './status-events.ts';

export interface StackProblem extends Pick<Condition, 'reason' | 'message' | 'sinceMs'> {
  /** The condition that reports the problem. */
  readonly condition: ConditionType;
  /** `info` means that the stack waits as intended, for example because it is suspended. */
  readonly level: 'info' | 'warning' | 'error';
  readonly help: string;
  readonly isRetrying: boolean;
}

export interface NextStep {
  /**
   * - `fix`: correct what `help` names, in git or on the host.
   * - `wait`: the stack goes on without the operator.
   * - `unsuspend`: remove `suspend` from stack.yaml.
   * - `accept`: remove what the start check has found, or accept its loss.
   * - `recover`: request the restore of the stack's data.
   * - `resume`, `start`, `reconcile`, `apply`, `prune` and `trust`: run the command of that name.
   */
  readonly action:
    | 'fix'
    | 'wait'
    | 'unsuspend'
    | 'accept'
    | 'recover'
    | 'resume'
    | 'start'
    | 'reconcile'
    | 'apply'
    | 'prune'
    | 'trust';
  /** The step for people, with its alternatives. Commands are in backticks. */
  readonly help: string;
}

/** Any other problem needs a fix. */
const ACTIONS: Partial<Record<Reason, NextStep['action']>> = {
  Held: 'resume',
  WaitingForJob: 'wait',
  WaitingForBackup: 'wait',
  OutsideWindow: 'wait',
  PruneGuarded: 'prune',
  RehearsalInconclusive: 'reconcile',
  DriftDetected: 'apply',
  HistoryRewritten: 'trust',
};

export const toNextStep = ({ reason, help }: StackProblem): NextStep => ({ action: ACTIONS[reason] ?? 'fix', help });

export const INVALID_REASONS: readonly Reason[] = ['InvalidSpec', 'RenderFailed', 'DependencyCycle'];

const IN_PROGRESS: ReadonlySet<Reason> = new Set(['Progressing', 'BackingUp', 'Superseded', 'Unknown']);

const SERVICE_FAILURES: readonly Reason[] = ['Unhealthy', 'CrashLoop', 'OneShotFailed', 'SettleTimeout'];

/** Other problems, such as an engine that is down, say nothing about the version that runs. */
export const isServiceFailure = (reason: Reason | undefined): boolean =>
  reason !== undefined && SERVICE_FAILURES.includes(reason);

/** Whether the reason blames a version's services or hooks, so that another version may end the failure. */
export const isVersionFailure = (reason: Reason): boolean => isServiceFailure(reason) || reason === 'HookFailed';

/**
 * The help for reasons that no error code explains. In all help, `STACK` stands for the stack's ID, and `push a fix`
 * for the repair that fits the causes of the failure.
 */
const NEXT_STEPS: Partial<Record<Reason, string>> = {
  InvalidSpec: 'correct the file that the error names; `windlass plan STACK` shows the details',
  RenderFailed: 'supply the missing value or correct the template; `windlass render STACK` shows the error',
  DependencyCycle: 'remove one of the `dependsOn` or `integrate` entries that form the cycle',
  DependencyNotReady: 'fix the stack that this one waits for; this one is then reconciled automatically',
  Held: 'check that the data is as it should be, then run `windlass resume STACK`',
  WaitingForJob: 'wait for the job, or end it with `windlass stack cancel STACK`',
  WaitingForBackup: 'wait for the backup, or end it with `windlass stack cancel STACK`',
  OutsideWindow: 'wait for the next deploy window, or run `windlass apply STACK`',
  PruneGuarded: 'review and confirm the removals with `windlass prune`',
  UninstallFailed: 'fix the cause and run `windlass prune STACK`, or declare the stack in git again',
  RollbackFailed:
    'push a fix, go further back with `windlass rollback STACK`, or return to git with `windlass resume STACK`',
  DriftDetected: 'review the differences with `windlass diff STACK`; `windlass apply STACK` repairs them',
  PersistentDrift:
    'look for a service that keeps exiting or for another tool that changes the containers, or set `drift: warn`',
};

export interface ProblemFacts {
  readonly attempt?: Attempt | null;
  /** False if the stack is known to have no archive. */
  readonly hasArchive?: boolean | undefined;
  /** What started the deploy of the version that fails. */
  readonly causes?: readonly RunCause[] | undefined;
}

/** The status shows what a failing service has printed, so this says what to do after reading that. */
function findServiceHelp({ attempt, causes, hasArchive = true }: ProblemFacts): string | null {
  const operation = attempt?.operation ?? 'heal';
  if (operation === 'heal' && !hasArchive) return 'push a fix';
  if (operation === 'heal')
    return 'push a fix, or if the data is damaged, restore it from `windlass backups list STACK`';
  if (operation === 'restore' || attempt?.lastFault?.code === 'ANSWER_FAILED') return null;
  // A rollback does not bring back the earlier value of a host file or a secret.
  const canGoBack = operation !== 'install' && (mayBeByCommit(causes) || causes?.some(({ kind }) => kind === 'image'));
  return canGoBack ? 'push a fix, or go back with `windlass rollback STACK`' : 'push a fix';
}

const ROLLBACK_ADVICE = /, [a-z ]+ `windlass rollback STACK`,/;

function findHelp(reason: Reason, facts: ProblemFacts): string {
  const serviceHelp = isServiceFailure(reason) && findServiceHelp(facts);
  if (serviceHelp) return serviceHelp;
  // The help of HOOK_FAILED also asks to repeat the hook by hand, which a deploy does by itself.
  if (reason === 'HookFailed' && facts.attempt)
    return 'read the log of the failed action, and fix the action or the service that it needs';
  const codes = (Object.keys(FAULT_REASONS) as FaultCode[]).filter((code) => FAULT_REASONS[code] === reason);
  const lastFault = codes.find((code) => code === facts.attempt?.lastFault?.code);
  if (lastFault) return FAULTS[lastFault].help;
  // The help of one code would mislead if the reason has many causes.
  const [first] = reason === 'Failed' || reason === 'Conflict' ? [] : codes;
  // A plan meets only the errors that come before a deploy.
  const unknown = facts.attempt
    ? 'remove the cause that the error names'
    : 'run `windlass plan STACK` for the full error and its help';
  return NEXT_STEPS[reason] ?? (first ? FAULTS[first].help : unknown);
}

/** Returns null if the stack is ready and in sync, or on its way there. */
export function findProblem(
  stack: string,
  conditions: readonly Condition[],
  facts: ProblemFacts = {},
): StackProblem | null {
  const find = (type: ConditionType, status?: Condition['status']) =>
    conditions.find((condition) => condition.type === type && (status ?? condition.status) === condition.status);
  const ready = find('Ready');
  const drifted = find('Drifted', 'True');
  const unready = ready && ready.status !== 'True' && !IN_PROGRESS.has(ready.reason) ? ready : undefined;
  const unhealthy = find('Healthy', 'False');
  // A service that is down matters more than a change that waits.
  const isWaiting = !unready || WAITING_REASONS.has(unready.reason) || unready.reason === 'DependencyNotReady';
  const cause =
    (isWaiting && unhealthy?.reason !== 'Stopped' ? unhealthy : undefined) ??
    unready ??
    find('Verified', 'False') ??
    (drifted?.reason === 'DriftIgnored' ? undefined : drifted);
  if (!cause) return null;
  const { type, reason, message, sinceMs } = cause;
  const isRefusedTip = reason === 'HistoryRewritten' || reason === 'CommitNotPushed';
  // If the older version works, only git is left to fix.
  const isRecovered = reason === 'RolledBack' && find('Healthy', 'True') !== undefined;
  const isWarning = (type !== 'Ready' && type !== 'Healthy') || reason === 'DependencyNotReady' || isRecovered;
  return {
    condition: type,
    level: WAITING_REASONS.has(reason) ? 'info' : isWarning ? 'warning' : 'error',
    reason,
    message,
    sinceMs,
    help: findHelp(reason, facts)
      // The condition Verified describes the commit that was refused.
      .replace(/\bTIP\b/, (word) => (type === 'Verified' && isRefusedTip ? cause.revision.slice(0, 12) : word))
      .replace(ROLLBACK_ADVICE, (advice) => (isByValues(facts.causes) ? ',' : advice))
      .replace(/\bSTACK\b/g, () => stack)
      .replace('push a fix', () => describeFix(facts.causes)),
    isRetrying: find('Reconciling', 'True')?.reason === 'Retrying' && !find('Stalled', 'True') && isFailure(ready),
  };
}
