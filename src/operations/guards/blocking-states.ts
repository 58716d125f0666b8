// Detects the states in which a stack belongs to a request or restore, has been replaced by one, or runs slow work.

import type { FaultCode, FaultData } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import { isClaimed } from '../../core/request/lifecycle.ts';
import type { Desired } from '../../core/state/desired.ts';
import { mayMountPath } from '../../core/state/service-mounts.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { describeActivity } from '../../core/status/activity.ts';
import { findActivityInTheWay, listOtherActivities, suggestCancel } from '../../state/activities.ts';
import type { ActivityRecord } from '../../state/records/activity.ts';
import { type RunningJob, toJobId } from '../../state/records/job.ts';
import type { RequestOperation } from '../../state/records/request-intent.ts';
import type { RestoreRecord } from '../../state/records/restore.ts';
import { listChangedStacks } from '../../state/request-subjects.ts';
import { findClientStopCause, getActiveMove, getClientStop, listBackupStops } from '../../state/stops.ts';
import { isCreatedByRequest } from '../../state/synthetic-commits.ts';
import { listUnfinishedRestores } from '../../state/unfinished-restores.ts';
import type { Dependencies } from '../dependencies.ts';
import { hasRemedyTurn } from './remedy-turn.ts';
import { describeRequestWait, describeRestoreWait, type Wait } from './request-waits.ts';
import { isReplaceable } from './stuck-rollback.ts';
import { hasUnfinishedWork, isHalfDeployed } from './unsettled-states.ts';

export interface GuardSubject {
  readonly stack: string;
  /**
   * The ID of the request that runs the operation. A request's own reservation of the stack, or move, does not block
   * it.
   */
  readonly request?: string | null | undefined;
  /** The version whose mounts the operation opens. */
  readonly desired?: Desired;
  /** Set for work that goes on beside a running job, such as the fix for a failing stack. */
  readonly ignoresJobs?: boolean;
  /** Set to ignore a running backup or rehearsal, because the operation will check for those itself when it starts. */
  readonly ignoresActivities?: boolean;
  /** Set for a restore that can take the place of a rollback which has not put the previous data back. */
  readonly replacesRollback?: boolean;
  /** The services that a repair changes. By default, all. */
  readonly services?: readonly string[];
  /** The unfinished restores, if the caller has loaded them for many stacks or before an observation. */
  readonly restoring?: readonly RestoreRecord[] | undefined;
}

export interface Blocker {
  readonly code: FaultCode;
  /** Why the stack is blocked. The text appears in the error, and in the status of a stack that waits. */
  readonly reason: string;
  readonly data: FaultData;
  readonly sinceMs?: number;
  /** Set if the blocking work cannot go on. `reason` then also names the cause and the way out. */
  readonly isStalled?: boolean;
  /** Set if a backup or rehearsal is what blocks. */
  readonly activity?: ActivityRecord;
}

type Detector = (deps: Dependencies, subject: GuardSubject) => Blocker | null;

const KEEP_RUNNING = 'keep the controller running: it finishes that work or rolls it back';

export const BLOCKING_STATES = {
  restore: detectRestore,
  claim: detectClaim,
  move: detectMove,
  'stopped-for-move': detectStopForMove,
  client: detectClientStop,
  replaced: detectReplacement,
  'replacement-pending': detectPendingReplacement,
  switch: detectSwitch,
  job: detectJob,
  /** A backup is reading the stack's data or running its hooks. */
  backup: (deps, subject) => toBlocker(subject, findActivityInTheWay(deps, subject.stack, 'backup')),
  'stopped-for-backup': detectStopForBackup,
  storing: detectStoring,
  /** A deploy has freed the lease while it rehearses its update. Any other rehearsal blocks nothing. */
  rehearsal: (deps, subject) => toBlocker(subject, findActivityInTheWay(deps, subject.stack, 'rehearsal')),
  remedy: detectRemedy,
  'half-deployed': (deps, { stack }) =>
    isHalfDeployed(deps, stack)
      ? { code: 'LOCK_HELD', reason: 'a deploy has stopped halfway', data: { cure: 'fix or roll back that deploy' } }
      : null,
  'unfinished-work': (deps, { stack }) =>
    hasUnfinishedWork(deps, stack)
      ? { code: 'LOCK_HELD', reason: 'its hooks, a backup or a restart have not ended', data: { cure: KEEP_RUNNING } }
      : null,
} satisfies Record<string, Detector>;

export type BlockingState = keyof typeof BLOCKING_STATES;

function detectRestore(deps: Dependencies, { stack, restoring, replacesRollback }: GuardSubject): Blocker | null {
  const restore = (restoring ?? listUnfinishedRestores(deps)).find(({ plan }) => plan.target === stack);
  if (!restore || (replacesRollback && isReplaceable(restore))) return null;
  const name = `the ${restore.plan.upgrade ? 'upgrade' : 'restore'} ${restore.id}`;
  return {
    ...toWaitingBlocker(`${name} is not finished`, describeRestoreWait(deps, restore)),
    sinceMs: restore.startedAtMs,
  };
}

/** The status of a held stack shows only the reason, so the way out of a wait is a part of it. */
const toWaitingBlocker = (work: string, wait: Wait | null, data: FaultData = {}): Blocker => ({
  code: 'LOCK_HELD',
  reason: wait ? `${work}: ${wait.why}; ${wait.cure}` : work,
  data: { ...data, cure: wait?.cure ?? KEEP_RUNNING },
  isStalled: wait !== null,
});

/** Names the stalled work that blocks the stack, what that work waits for and the way out. Null if there is none. */
export function describeStackWait(deps: Dependencies, stack: string): string | null {
  const blockers = [detectRestore, detectClientStop, detectClaim].map((detect) => detect(deps, { stack }));
  return blockers.find((blocker) => blocker?.isStalled)?.reason ?? null;
}

function describeFirstWait(deps: Dependencies, restores: readonly string[]): Wait | null {
  const record = listUnfinishedRestores(deps).find(({ id }) => restores.includes(id));
  return record ? describeRestoreWait(deps, record) : null;
}

/**
 * Detects a running request that changes the stack. This also covers the times between the request's steps and after a
 * crash, when it holds no lease.
 */
function detectClaim(deps: Dependencies, subject: GuardSubject): Blocker | null {
  const ids = listIntents(deps, (work) => listChangedStacks(work).includes(subject.stack));
  return findRunningRequest(deps, ids, subject);
}

/** Detects a running request that moves the stack away. The move's target stack is not blocked by this. */
function detectMove(deps: Dependencies, subject: GuardSubject): Blocker | null {
  const ids = listIntents(deps, ({ operation, plan }) => operation === 'move' && plan.stack === subject.stack);
  const stoppedBy = getActiveMove(deps, subject.stack);
  return findRunningRequest(deps, stoppedBy === null ? ids : [stoppedBy, ...ids], subject);
}

const listIntents = ({ state }: Dependencies, matches: (work: RequestOperation) => boolean): readonly string[] =>
  [...state.request.intents.entries()].flatMap(([id, work]) => (matches(work) ? [id] : []));

/** Without the controller's trust settings there is no ledger, so every stored plan counts as running. */
function findRunningRequest(deps: Dependencies, ids: readonly string[], subject: GuardSubject): Blocker | null {
  const ledger = deps.trust?.ledger;
  const id = ids.find((id) => id !== subject.request && (!ledger || isClaimed(ledger.snapshot(id))));
  if (id === undefined) return null;
  if (ledger) return toWaitingBlocker(`request ${id} is running`, describeRequestWait(deps, id));
  const cure = 'start the controller with its `trust` settings, so that it finishes the request';
  return { code: 'LOCK_HELD', reason: `request ${id} is running`, data: { cure } };
}

/**
 * Detects a stack that a move has stopped. That record outlasts a move that ended without a result, because the move's
 * target may be running.
 */
function detectStopForMove(deps: Dependencies, { stack, request }: GuardSubject): Blocker | null {
  const move = getActiveMove(deps, stack);
  if (move === null || move === request) return null;
  const cure = `wait for that request; if it has ended and its target does not run, run \`windlass resume ${stack}\``;
  return { code: 'LOCK_HELD', reason: `request ${move} stopped it for a move`, data: { cure } };
}

/** Detects a stack that must not run, because a restore replaces the data of a database that it uses. */
function detectClientStop(deps: Dependencies, { stack }: GuardSubject): Blocker | null {
  const cause = findClientStopCause(deps, stack);
  if (cause === null) return null;
  const { restores = [], recovery } = getClientStop(deps, stack) ?? {};
  const wait = describeFirstWait(deps, restores) ?? (recovery ? describeRequestWait(deps, recovery) : null);
  return toWaitingBlocker(`${cause} is taking its database back`, wait);
}

/** Returns the ID of the stack that has taken this one's place, or null. */
export const findReplacement = ({ store }: Pick<Dependencies, 'store'>, stack: string): string | null =>
  store.holds(stack).find(({ replacedBy }) => replacedBy !== undefined)?.replacedBy ?? null;

function detectReplacement(deps: Dependencies, { stack }: GuardSubject): Blocker | null {
  const replacedBy = findReplacement(deps, stack);
  if (replacedBy === null) return null;
  const data = { replacedBy, cure: `use ${replacedBy}; see docs/reference/restores.md to go back` };
  return { code: 'USAGE', reason: `${replacedBy} has taken its place, and both would accept writes`, data };
}

/**
 * Detects a replaced stack whose replacement is not declared in git yet, or that a running request still changes. Only
 * a commit that declares both stacks says that the old one may run next to the new one.
 */
function detectPendingReplacement(deps: Dependencies, subject: GuardSubject): Blocker | null {
  const replacedBy = findReplacement(deps, subject.stack);
  if (replacedBy === null) return null;
  const applied = deps.store.applied(replacedBy);
  const isUndeclared = applied !== null && isCreatedByRequest(deps.state, applied);
  return isUndeclared || detectClaim(deps, subject) ? detectReplacement(deps, subject) : null;
}

/** A restore is replacing data that the stack mounts. This also covers a stack that only now begins to mount it. */
function detectSwitch(deps: Dependencies, { stack, desired }: GuardSubject): Blocker | null {
  if (!desired) return null;
  for (const { restore, locations, stack: restored } of deps.state.request.switchLocks.list()) {
    if (getNodeName(restored) !== getNodeName(stack)) continue;
    const location = locations.find((name) =>
      desired.services.some(
        (service) => service.volumes.includes(name) || mayMountPath(service, (path) => isWithin(path, name)),
      ),
    );
    if (location === undefined) continue;
    const reason = `it mounts ${location}, which restore ${restore} is replacing`;
    return toWaitingBlocker(reason, describeFirstWait(deps, [restore]), { restore });
  }
  return null;
}

/** Lists the running jobs of the stack, or of the whole fleet if `stack` is omitted. */
export const listRunningJobs = ({ state }: Pick<Dependencies, 'state'>, stack?: string): readonly RunningJob[] =>
  state.stack.jobs.list(stack === undefined ? '' : toJobId(stack, '')).flatMap(({ running }) => running ?? []);

/**
 * Finds a running job by its record, because a job does not hold its stack's lease and outlives the process that
 * started it.
 */
function detectJob(deps: Dependencies, { stack, ignoresJobs }: GuardSubject): Blocker | null {
  const [running] = ignoresJobs ? [] : listRunningJobs(deps, stack);
  if (!running) return null;
  const job = running.action.job.name;
  const sinceMs = running.run.startedAtMs;
  const cure = suggestCancel({ stack, isCancellable: true });
  return { code: 'LOCK_HELD', reason: describeActivity({ kind: 'job', job, sinceMs }), data: { job, cure }, sinceMs };
}

function toBlocker({ ignoresActivities }: GuardSubject, activity: ActivityRecord | undefined): Blocker | null {
  if (!activity || ignoresActivities) return null;
  const { sinceMs } = activity;
  const data = { activity: activity.kind, cure: suggestCancel(activity) };
  return { code: 'LOCK_HELD', reason: describeActivity(activity), data, sinceMs, activity };
}

function detectStopForBackup(deps: Dependencies, subject: GuardSubject): Blocker | null {
  const { stack, services } = subject;
  const isAffected = [...listBackupStops(deps, stack)].some((service) => services?.includes(service) ?? true);
  return isAffected ? toBlocker(subject, findActivityInTheWay(deps, stack, 'backup')) : null;
}

/**
 * Blocks a backup while an earlier one is still being stored, because they would only compete for the store. A move's
 * backup is not blocked, since the move cannot do without it.
 */
function detectStoring(deps: Dependencies, subject: GuardSubject): Blocker | null {
  const others = subject.request ? [] : listOtherActivities(deps, subject.stack);
  return toBlocker(
    subject,
    others.find(({ kind }) => kind === 'backup'),
  );
}

function detectRemedy(deps: Dependencies, { stack }: GuardSubject): Blocker | null {
  if (!hasRemedyTurn(deps, stack)) return null;
  const reason = 'the work for which its last backup was cancelled goes first';
  return { code: 'LOCK_HELD', reason, data: { cure: 'try again in a moment' } };
}
