// Reads the stored status of all stacks.

import { type DeployedImage, listDeployedImages } from '../../core/images/deployed-images.ts';
import type { RequestActivity } from '../../core/request/activity.ts';
import { describeDroppedInclude } from '../../core/spec/load/dropped-includes.ts';
import type { DroppedInclude } from '../../core/spec/loaded.ts';
import type { Hold } from '../../core/state/applied.ts';
import type { RestoredVersion } from '../../core/state/revision.ts';
import { FLEET, getNodeName, getProjectName, isPseudoStack } from '../../core/state/stack-id.ts';
import type { Activity } from '../../core/status/activity.ts';
import {
  computeStatus,
  withDeployInProgress,
  withOutageStart,
  withoutIdleRetry,
} from '../../core/status/compute-status.ts';
import { type Condition, findCondition } from '../../core/status/condition.ts';
import type { CurrentStep } from '../../core/status/current-step.ts';
import { shortenRevision } from '../../core/status/format-condition.ts';
import { findGateFailure, withRehearsalTime } from '../../core/status/rehearsal.ts';
import type { BriefSummary } from '../../core/status/summary.ts';
import type { LeftBehind } from '../../core/storage/record.ts';
import { type BackupStatus, getBackupStatus } from '../../operations/backup/backup-schedule.ts';
import type { OperationContext } from '../../operations/context.ts';
import { dropRetriedFailure } from '../../operations/deploy/report-waiting.ts';
import { withHookWarning } from '../../operations/hooks/kept-outputs.ts';
import { withFailedClientHooks } from '../../operations/hooks/open-phases.ts';
import { findUnrestoredReplicas } from '../../operations/hooks/unfinished-work.ts';
import { type AvailableUpdate, listAvailableUpdates } from '../../operations/images/available-updates.ts';
import { type JobStatus, listJobStatuses } from '../../operations/jobs/job-schedule.ts';
import { listRunningWork } from '../../operations/jobs/running-work.ts';
import { getProtection, hasWritableMounts, type Protection } from '../../operations/protection/protection.ts';
import { listVisibleHolds } from '../../operations/reconcile/current-hold.ts';
import { outlastsDeclaration } from '../../operations/reconcile/request-holds.ts';
import { listUnsetVariables } from '../../operations/reconcile/unset-variables.ts';
import { listCopyLeases } from '../../operations/restore/drill/drill-lease.ts';
import { readBriefSummary } from '../../operations/status/read-summary.ts';
import { findRemovedData } from '../../operations/storage/removed-data.ts';
import { listDataNotices } from '../../operations/storage/vanished-data.ts';
import { listCurrentSteps } from '../../state/current-steps.ts';
import { isInInventory } from '../../state/inventory.ts';
import { isLocked } from '../../state/leases.ts';
import { listRehearsals } from '../../state/rehearsal-results.ts';
import { findRestoredVersion, nameRestoredVersions } from '../../state/restored-revisions.ts';
import { isQuiescedByBackup } from '../../state/stops.ts';
import { listUndoneWrites } from '../../state/undone-writes.ts';
import { requireNode } from '../nodes/node-fault.ts';
import { listStackRequests } from '../requests/activity.ts';
import { withRequest } from './request-wait.ts';

export interface StackSummary {
  /** The stack's ID: `PROJECT`, or `PROJECT@NODE` on a node other than `local`. */
  readonly name: string;
  readonly project: string;
  readonly node: string;
  /** What runs, what holds the stack, and what is wrong. */
  readonly summary: BriefSummary;
  readonly conditions: readonly Condition[];
  readonly holds: readonly Hold[];
  /** The deployed commit, or null if the stack was never deployed. */
  readonly revision: string | null;
  /** The archive whose version is deployed. If it is set, the deployed revision is no commit of the repository. */
  readonly restoredFrom?: string;
  /** What stands behind each revision in this status that is no commit of the repository. Absent if there is none. */
  readonly restoredVersions?: Readonly<Record<string, RestoredVersion>>;
  /** What the running work is doing now. Absent if there is none, or if `request` has the step. */
  readonly steps?: readonly CurrentStep[];
  /** The pulled images of the deployed version, with the last changed ones first. Absent if it was never deployed. */
  readonly images?: readonly DeployedImage[];
  /** Set while an unfinished deploy has replaced containers, so that not all of them run the deployed version. */
  readonly isPartlyReplaced?: true;
  /**
   * Whether the stack's data could be restored. Absent if the stack is not deployed, or another one has replaced it.
   */
  readonly protection?: Protection;
  /** Absent if the stack has neither a backup nor a schedule. */
  readonly backup?: BackupStatus;
  /** The deployed jobs with `manual` or `schedule`, and any other that is running. Absent if there are none. */
  readonly jobs?: readonly JobStatus[];
  /** The backup, drill, rehearsal and jobs that are running. Absent if there are none. */
  readonly activities?: readonly Activity[];
  /** The request that is changing the stack, or that is signed and will restore it. Absent if there is none. */
  readonly request?: RequestActivity;
  /** Whether a deployed stack without `backup` has a writable volume or folder. Absent for other stacks. */
  readonly hasData?: boolean;
  /** The data that the stack's services no longer get, until it is acknowledged or gone. Absent if there is none. */
  readonly leftBehind?: readonly LeftBehind[];
  /**
   * The variables that were deployed as empty strings, because nothing sets them. A name that may be a part of a password
   * is replaced with its place. Absent if there are none.
   */
  readonly unsetVariables?: readonly string[];
  /** The new images that `imageUpdates` has found and that are not deployed yet. Absent if there are none. */
  readonly availableUpdates?: readonly AvailableUpdate[];
  /** The Compose files that the stack used to include, and that are not deployed now. Absent if there are none. */
  readonly droppedIncludes?: readonly { readonly file: string; readonly message: string }[];
}

export const identifyStack = (name: string) => ({ name, project: getProjectName(name), node: getNodeName(name) });

export interface StackFilter {
  readonly node?: string | undefined;
  /** Includes the removed stacks whose data is kept. */
  readonly removed?: boolean | undefined;
}

export const listStacks = (ctx: OperationContext, filter: StackFilter = {}): readonly StackSummary[] =>
  summarizeStacks(ctx, listShownStackIds(ctx, filter));

/**
 * Lists the stacks to show, without the temporary stacks of a running drill, rehearsal or opened backup. A temporary
 * stack that a killed process left behind is shown.
 */
export function listShownStackIds(ctx: OperationContext, filter: StackFilter): readonly string[] {
  const copies = ctx.deps.state.archive.activeDrills
    .list()
    .flatMap((record) => (listCopyLeases(record).some((lease) => isLocked(ctx.deps, lease)) ? record.names : []));
  return listStackIds(ctx, filter).filter((name) => !copies.includes(name));
}

/** Lists the stacks that have a status, without the removed ones. An ID may be repeated. */
export function listManagedStackIds(ctx: OperationContext): readonly string[] {
  const { store } = ctx.deps;
  const withConditions = [...store.allConditions()].filter(([, list]) => list.length > 0).map(([name]) => name);
  // Some holds stay after their stack has left git: those for a missed restore, and for a stack that another has
  // replaced. Such a hold alone does not list the stack. If git declares the stack, its conditions list it.
  // A request lists it too, because a new controller may begin with that request before it has set any condition.
  const requests = listStackRequests(ctx.deps);
  const held = [...store.allHolds()]
    .filter(([name, list]) => requests.has(name) || !list.every(outlastsDeclaration))
    .map(([name]) => name);
  // The fleet has no condition until its first fetch has ended.
  if (listCurrentSteps(ctx.deps).has(FLEET)) withConditions.push(FLEET);
  return [...withConditions, ...store.allApplied().map((applied) => applied.stack), ...held];
}

/** Returns the sorted IDs of the stacks that have a status. Throws if `node` is unknown. */
export function listStackIds(ctx: OperationContext, { node, removed }: StackFilter): readonly string[] {
  const { state } = ctx.deps;
  const withKeptData = removed
    ? [...state.stack.removedData.entries().keys(), ...listUndoneWrites(state).map(({ stack }) => stack)]
    : [];
  const withDroppedIncludes = removed ? groupDroppedIncludes(ctx).keys() : [];
  const names = new Set([...listManagedStackIds(ctx), ...withKeptData, ...withDroppedIncludes]);
  const selected = [...names].filter(
    (name) => node === undefined || (getNodeName(name) === node && !isPseudoStack(name)),
  );
  if (node !== undefined && selected.length === 0) requireNode(ctx, node);
  return selected.sort();
}

export function summarizeStacks(ctx: OperationContext, names: readonly string[]): readonly StackSummary[] {
  const { store } = ctx.deps;
  const conditions = store.allConditions();
  const unrestored = findUnrestoredReplicas(ctx);
  const requests = listStackRequests(ctx.deps);
  const steps = listCurrentSteps(ctx.deps);
  const dropped = groupDroppedIncludes(ctx);
  const describe = (name: string): Omit<StackSummary, 'summary'> => ({
    ...identifyStack(name),
    conditions: withHookWarning(ctx.deps, name, withLiveState(ctx, name, conditions.get(name) ?? [], unrestored)),
    holds: listVisibleHolds(ctx.deps, name),
    revision: store.applied(name)?.revision ?? null,
    ...describeVersion(ctx, name),
    ...describeRestoredVersions(ctx, name, conditions.get(name) ?? []),
    ...(steps.has(name) && !requests.get(name)?.detail && { steps: steps.get(name)! }),
    ...describeBackups(ctx, name),
    ...omitEmptyLists({
      jobs: listJobStatuses(ctx.deps, name),
      activities: listRunningWork(ctx.deps, name),
      leftBehind: listDataNotices(ctx.deps, name),
      unsetVariables: listUnsetVariables(ctx.deps, name),
      availableUpdates: listAvailableUpdates(ctx.deps, name),
    }),
    ...(dropped.has(name) && { droppedIncludes: dropped.get(name)!.map(reportDroppedInclude) }),
  });
  return names.map((name) => {
    const status = withRequest(describe(name), requests.get(name));
    const summary = readBriefSummary(ctx.deps, name, status);
    return { ...status, ...(summary.running?.isPartlyReplaced && { isPartlyReplaced: true }), summary };
  });
}

const groupDroppedIncludes = ({ deps }: OperationContext): ReadonlyMap<string, readonly DroppedInclude[]> =>
  Map.groupBy(deps.state.source.acceptedFiles.get()?.dropped ?? [], ({ includedBy }) => includedBy);

function reportDroppedInclude(dropped: DroppedInclude): { readonly file: string; readonly message: string } {
  const { reason, help } = describeDroppedInclude(dropped);
  const message = `${dropped.file} is skipped: ${reason}; ${help}; otherwise list it under \`leftOut\` in fleet.yaml`;
  return { file: dropped.file, message };
}

const omitEmptyLists = <Lists extends Record<string, readonly unknown[]>>(lists: Lists): Partial<Lists> =>
  Object.fromEntries(Object.entries(lists).filter(([, list]) => list.length > 0)) as Partial<Lists>;

function describeVersion(
  { deps: { store, state } }: OperationContext,
  name: string,
): Pick<StackSummary, 'images' | 'restoredFrom'> {
  const applied = store.applied(name);
  if (!applied) return {};
  const restoredFrom = state.archive.syntheticCommits.get(applied.revision)?.archive;
  return {
    ...(restoredFrom && { restoredFrom }),
    images: listDeployedImages(applied, state.stack.previous.get(name)?.images),
  };
}

function describeRestoredVersions(
  { deps: { store, state } }: OperationContext,
  name: string,
  conditions: readonly Condition[],
): Pick<StackSummary, 'restoredVersions'> {
  const revisions = new Set([store.applied(name), store.attempt(name), ...conditions].map((each) => each?.revision));
  const entries = [...revisions].flatMap((revision) => {
    const restored = findRestoredVersion(state, revision);
    return restored ? [[revision, restored]] : [];
  });
  return entries.length > 0 ? { restoredVersions: Object.fromEntries(entries) } : {};
}

function describeBackups(ctx: OperationContext, name: string): Pick<StackSummary, 'protection' | 'backup' | 'hasData'> {
  const protection = getProtection(ctx.deps, name);
  const backup = getBackupStatus(ctx, name);
  const applied = ctx.deps.store.applied(name);
  return {
    ...(protection && { protection }),
    ...(backup ? { backup } : applied && { hasData: hasWritableMounts(ctx.deps, applied) }),
  };
}

/** The rollback of a restore removes a stack that the restore had created. */
const findKeptData = ({ deps }: OperationContext, stack: string): { readonly sinceMs: number } | undefined =>
  findRemovedData(deps, stack)?.at(-1) ??
  (isInInventory(deps, stack) ? undefined : listUndoneWrites(deps.state, stack)[0]);

/**
 * Overrides the stored conditions of a stack that is not ready although no reconcile has recorded that: a hook did not
 * restore its replica counts, a backup has quiesced its services, a deploy is under way, or the state directory's disk
 * is full. A removed stack has no stored conditions, and gets one that explains why it is listed.
 */
export function withLiveState(
  ctx: OperationContext,
  stack: string,
  previous: readonly Condition[],
  unrestored: ReturnType<typeof findUnrestoredReplicas>,
): readonly Condition[] {
  const removed = previous.length === 0 ? findKeptData(ctx, stack) : undefined;
  if (removed) {
    const message = 'the stack was removed, and its data is kept';
    return [{ type: 'Ready', status: 'Unknown', reason: 'Removed', message, revision: '', sinceMs: removed.sinceMs }];
  }
  if (previous.length === 0 && groupDroppedIncludes(ctx).has(stack) && !isInInventory(ctx.deps, stack)) {
    const sinceMs = ctx.deps.store.runs({ stack, limit: 1 })[0]?.startedAtMs ?? 0;
    const message = 'the stack was removed';
    return [{ type: 'Ready', status: 'Unknown', reason: 'Removed', message, revision: '', sinceMs }];
  }
  if (ctx.deps.disks?.isStateFull()) return withFullDisk(ctx, previous);
  const failure = unrestored.get(stack);
  const rehearsals = findGateFailure(previous) ? listRehearsals(ctx.deps, stack).map(({ result }) => result) : [];
  const isReady = previous.some(({ type, status }) => type === 'Ready' && status === 'True');
  if (!failure && !isReady)
    return withoutIdleRetry(
      ctx.deps.store.attempt(stack),
      dropRetriedFailure(ctx.deps, stack, previous) ??
        withFailedClientHooks(ctx.deps, stack, withRehearsalTime(withOutageStart(previous), rehearsals)),
    );
  if (!failure && !isQuiescedByBackup(ctx.deps, stack))
    return withFailedClientHooks(ctx.deps, stack, withUnfinishedUpdate(ctx, stack, withOutage(previous)));
  const { conditions } = computeStatus({
    stack,
    nowMs: failure?.atMs ?? ctx.deps.clock.nowMs(),
    previous,
    revision: previous.find(({ type }) => type === 'Ready')?.revision ?? '',
    appliedRevision: ctx.deps.store.applied(stack)?.revision ?? '',
    rolledBack: null,
    verified: { kind: 'disabled' },
    outcome: failure
      ? {
          kind: 'failed',
          fault: { code: failure.fault.code, message: ctx.deps.redact(failure.fault.message) },
        }
      : { kind: 'backing-up' },
    health: null,
    failures: 0,
  });
  const isOverridden = ({ type }: Condition): boolean =>
    type === 'Ready' || type === 'Reconciling' || type === 'Stalled';
  return conditions.map((computed) =>
    isOverridden(computed) ? computed : (previous.find(({ type }) => type === computed.type) ?? computed),
  );
}

/** `apply` stores a status only at its end, so the old version is still called Ready while it runs, or after its crash. */
function withUnfinishedUpdate(
  { deps }: OperationContext,
  stack: string,
  conditions: readonly Condition[],
): readonly Condition[] {
  const attempt = deps.store.attempt(stack);
  if (!attempt?.changedBy || findCondition(conditions, 'Ready')?.status !== 'True') return conditions;
  return withDeployInProgress(
    conditions,
    nameRestoredVersions(deps.state, `the deploy of revision ${shortenRevision(attempt.revision)} has not finished`),
    attempt.startedAtMs,
  );
}

/** Turns Ready and Healthy into Unknown. While the state's disk is full, a later failure could not have been stored. */
function withFullDisk({ deps }: OperationContext, conditions: readonly Condition[]): readonly Condition[] {
  const message = `the disk of ${deps.settings.stateDir} is full, so deploys and changes of status cannot be recorded`;
  return conditions.map((condition) =>
    (condition.type === 'Ready' || condition.type === 'Healthy') && condition.status === 'True'
      ? { ...condition, status: 'Unknown', reason: 'DiskFull', message }
      : condition,
  );
}

/**
 * Reports a stack as not Ready if its Healthy condition is False. A reconcile usually records that, but none follows an
 * outage if git does not declare the stack, or if no revision can be read.
 */
function withOutage(conditions: readonly Condition[]): readonly Condition[] {
  const unhealthy = conditions.find(({ type, status }) => type === 'Healthy' && status === 'False');
  if (!unhealthy) return conditions;
  return conditions.map((condition) =>
    condition.type === 'Ready' ? { ...unhealthy, type: 'Ready', revision: condition.revision } : condition,
  );
}
