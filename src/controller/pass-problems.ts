// Lists what keeps a pass of `windlass run --once` from being a success, from the state that the pass leaves behind.
//
// Events would not do. They are published only when something changes, so the second pass in an outage would look like
// a success.

import { WAITING_REASON } from '../core/request/lifecycle.ts';
import { FLEET } from '../core/state/stack-id.ts';
import type { Condition, Reason } from '../core/status/condition.ts';
import { isRejectionReason } from '../core/status/rejection.ts';
import { listReplicaStatuses } from '../operations/archive/replica-status.ts';
import { isBackupDue } from '../operations/backup/backup-schedule.ts';
import { listJobStatuses } from '../operations/jobs/job-schedule.ts';
import { planPrune } from '../operations/lifecycle/prune-plan.ts';
import { readHealthRecord } from '../operations/reconcile/health-record.ts';
import { listInventory } from '../state/inventory.ts';
import { isLocked } from '../state/leases.ts';
import { listLiveRuns } from '../state/live-runs.ts';
import { isRepairedSince } from '../state/unfinished-restores.ts';
import type { PassProblem } from './pass-failures.ts';
import type { ControllerScope } from './scope.ts';

/** These reasons are not problems, because the operator asked for them. */
const HOLD_REASONS: readonly Reason[] = ['Suspended', 'Stopped', 'Held'];
const PENDING_REASONS: readonly Reason[] = [
  'OutsideWindow',
  'WaitingForJob',
  'WaitingForBackup',
  'DependencyNotReady',
  'DriftDetected',
];

export async function listPassProblems(scope: ControllerScope, startedAtMs: number): Promise<readonly PassProblem[]> {
  const { deps, revision } = scope;
  const problems = [...listFleetProblems(scope)];
  const fleet = revision.snapshot?.fleet;
  if (!fleet) return problems;
  for (const stack of new Set([...fleet.stacks.keys(), ...fleet.broken.keys(), ...revision.listRequestStacks()])) {
    const problem = findStackProblem(scope, stack, startedAtMs);
    if (problem) problems.push(problem);
    problems.push(...(await listScheduleProblems(scope, stack)));
  }
  for (const { stack } of planPrune(deps, fleet, listInventory(deps)).removable) {
    const problem = findStackProblem(scope, stack, startedAtMs);
    const kind = isLocked(deps, stack) ? 'locked' : 'pending';
    problems.push(problem ?? { stack, kind, reason: 'Progressing', message: 'the stack is not pruned yet' });
  }
  return problems;
}

function* listFleetProblems(scope: ControllerScope): Generator<PassProblem> {
  const ready = readReady(scope, FLEET);
  if (ready?.status !== 'True' && ready?.reason !== 'InvalidSpec') {
    const { reason, message } = ready ?? { reason: 'Unknown', message: 'the source was not read' };
    yield { stack: '', kind: isRejectionReason(reason) ? 'refused' : 'failed', reason, message };
  }
  for (const { severity, summary, place } of scope.revision.snapshot?.fleet.diagnostics ?? [])
    if (severity === 'error')
      yield {
        stack: '',
        kind: 'failed',
        reason: 'InvalidSpec',
        message: place ? `${place.file}: ${summary}` : summary,
      };
  for (const { id, state, reason, detail } of scope.deps.trust?.ledger?.snapshots() ?? [])
    if (state === 'scheduled' && reason === WAITING_REASON)
      yield { stack: '', kind: 'pending', reason: 'Request', message: `${id} waits: ${detail}` };
  for (const { name, failing } of listReplicaStatuses(scope.deps))
    if (failing)
      yield { stack: '', kind: 'failed', reason: 'ReplicationFailed', message: `replica ${name}: ${failing.message}` };
}

function findStackProblem(scope: ControllerScope, stack: string, startedAtMs: number): PassProblem | null {
  const { deps } = scope;
  const { status, reason, message } = readReady(scope, stack) ?? {
    status: 'Unknown',
    reason: 'Unknown',
    message: 'the stack was not reconciled',
  };
  const isHeld = HOLD_REASONS.includes(reason);
  const isPending = PENDING_REASONS.includes(reason);
  if (status !== 'True' && !isHeld && !isPending)
    return isLocked(deps, stack)
      ? { stack, kind: 'locked', reason, message: 'another process is working on the stack' }
      : { stack, kind: 'failed', reason, message };
  const healthy = deps.store.conditions(stack).find(({ type }) => type === 'Healthy');
  // An outage is a failure, unless it is drift whose heal is only delayed, which counts as pending.
  if (healthy?.status === 'False' && reason !== 'DriftDetected' && readHealthRecord(deps, stack).outage)
    return { stack, kind: 'failed', reason: healthy.reason, message: healthy.message };
  // The conditions describe the newest commit, and so can hide a failed heal of the applied one.
  const [run] = listLiveRuns(deps.store, { stack, outcome: 'failed', limit: 1 });
  if (run && run.startedAtMs >= startedAtMs && !isRepairedSince(deps, stack, run.startedAtMs))
    return { stack, kind: 'failed', reason: 'Failed', message: `${run.operation}: ${run.message}` };
  return isPending ? { stack, kind: 'pending', reason, message } : null;
}

/** A failure of an earlier pass still counts while its retry is delayed. */
async function listScheduleProblems({ deps, ctx, revision }: ControllerScope, stack: string): Promise<PassProblem[]> {
  const { backupSchedules, backupFailures, drillSchedules, lastDrills, imageChecks } = deps.state.stack;
  const problems: PassProblem[] = [];
  const failure = backupSchedules.get(stack) && backupFailures.get(stack);
  if (failure) problems.push({ stack, kind: 'failed', reason: 'BackupFailed', message: failure.message });
  else if (revision.snapshot && isLocked(deps, stack) && (await isBackupDue(ctx, revision.snapshot, stack)))
    problems.push({ stack, kind: 'locked', reason: 'Progressing', message: 'another process delays the due backup' });
  const drill = (drillSchedules.get(stack)?.failures ?? 0) > 0 ? lastDrills.get(stack) : null;
  if (drill?.outcome === 'failed')
    problems.push({ stack, kind: 'failed', reason: 'DrillFailed', message: drill.message });
  for (const { name, schedule, state, failing } of listJobStatuses(deps, stack))
    if (schedule && failing && state !== 'paused')
      problems.push({ stack, kind: 'failed', reason: 'JobFailed', message: `job ${name}: ${failing.message}` });
    else if (state === 'overdue')
      problems.push({ stack, kind: 'pending', reason: 'JobOverdue', message: `job ${name} is overdue` });
  const images = imageChecks.get(stack)?.failing ?? [];
  if (images.length > 0)
    problems.push({ stack, kind: 'failed', reason: 'ImageCheckFailed', message: `cannot check ${images.join(', ')}` });
  return problems;
}

const readReady = ({ deps }: ControllerScope, stack: string): Condition | undefined =>
  deps.store.conditions(stack).find(({ type }) => type === 'Ready');
