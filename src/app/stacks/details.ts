// Collects everything that is known about one stack.

import type { BlindSpot } from '../../core/ask/blind-spots.ts';
import { Fault, ignoreFault } from '../../core/fault.ts';
import { omitUndefined } from '../../core/json.ts';
import type { Applied, Attempt } from '../../core/state/applied.ts';
import { LOCAL_NODE } from '../../core/state/placement.ts';
import { FLEET, getNodeName, getProjectName } from '../../core/state/stack-id.ts';
import { findCondition } from '../../core/status/condition.ts';
import type { ResumeEffect } from '../../core/status/describe-resume.ts';
import type { KeptLog, RunRecord } from '../../core/status/event.ts';
import type { StackProblem } from '../../core/status/next-step.ts';
import { findGateFailure, isClear, type Rehearsal } from '../../core/status/rehearsal.ts';
import { formatCauses, listOutsideCauses } from '../../core/status/run-cause.ts';
import type { StatusSummary } from '../../core/status/summary.ts';
import { listServices, reportService, type ServiceReport } from '../../core/swarm/service-report.ts';
import { readBlindSpot } from '../../operations/ask/known-answers.ts';
import { type BackupStatus, getBackupStatus } from '../../operations/backup/backup-schedule.ts';
import type { OperationContext } from '../../operations/context.ts';
import type { ServiceFile } from '../../operations/mounted-files/ownership.ts';
import { listAllServiceFiles } from '../../operations/mounted-files/roots.ts';
import { readHealthRecord } from '../../operations/reconcile/health-record.ts';
import { withNodeTimeout } from '../../operations/reconcile/node-data.ts';
import { readRollback } from '../../operations/reconcile/wanted-version.ts';
import { type DrillStatus, getDrillStatus } from '../../operations/restore/drill/drill-schedule.ts';
import { readCurrentFleet } from '../../operations/source/current-fleet.ts';
import { findChangeId } from '../../operations/source/last-change.ts';
import { readStartHold, type StartHold } from '../../operations/start-check/read-hold.ts';
import { readSummary } from '../../operations/status/read-summary.ts';
import { listCurrentSteps } from '../../state/current-steps.ts';
import { findInInventory } from '../../state/inventory.ts';
import { findKeptLog, findLastRun, listChangingRuns } from '../../state/live-runs.ts';
import { getRequester } from '../../state/records/rollback.ts';
import { listRehearsals } from '../../state/rehearsal-results.ts';
import { listUndoneWrites } from '../../state/undone-writes.ts';
import type { StackInput } from '../call.ts';
import { planResume } from './holds.ts';
import { requireStack } from './lookup.ts';
import { listStackServices, type ServiceStatus } from './services.ts';
import { identifyStack, listStackIds, type StackFilter, type StackSummary, summarizeStacks } from './status.ts';

/** The optional fields are absent for a stack that is declared but has no stored status yet. */
export interface StackStatus extends Omit<StackSummary, 'revision' | 'backup' | 'hasData'> {
  /** What runs, what has failed, what waits, every hold, and the next step. */
  readonly summary: StatusSummary;
  /** What a resume would do. Absent if the stack has neither a stored hold nor a rollback. */
  readonly resume?: ResumeEffect;
  readonly applied: Applied | null;
  readonly attempt: Attempt | null;
  /** Null if the stack has neither archives nor a backup schedule. */
  readonly backup?: BackupStatus | null;
  /** Null if the stack has no drills. */
  readonly drill?: DrillStatus | null;
  /** The tracked files that the stack's services have changed. */
  readonly serviceFiles?: readonly ServiceFile[];
  /** The stack's latest run. It is never a rehearsal, nor the backup that a hook took within another run. */
  readonly lastRun: RunRecord | null;
  /** Absent if no update was rehearsed. Its commit need not be deployed, or even merged. */
  readonly lastRehearsal?: Rehearsal;
  /** The commit that made the update of `lastRehearsal`, which may be older than its revision. */
  readonly rehearsedCommitId?: string;
  /** Present if the last rehearsal has not passed and yet holds no update. It names any change outside git. */
  readonly rehearsalNote?: string;
  /** What to do about the stack's problem. Absent if it has none. */
  readonly nextStep?: Pick<StackProblem, 'reason' | 'help'>;
  /** Present while the start check holds the stack. */
  readonly startHold?: StartHold;
  /** Present if the stack's copies gave no working answer, or never opened a port that the live stack has. */
  readonly blindSpot?: BlindSpot;
  /** What a failing health check printed when the outage began or the unfinished deploy failed, redacted. */
  readonly healthCheck?: string;
  /** Present while the stack is rolled back. A held rollback lasts until the stack is resumed. */
  readonly rollback?: {
    readonly to: string;
    readonly isHeld: boolean;
    readonly isManual: boolean;
    readonly requestedBy?: string;
  };
  /** The log that explains the present failure or rollback. */
  readonly keptLog?: KeptLog;
  /** The live services of a Swarm stack, or why they cannot be read. Absent for a Compose stack. */
  readonly swarm?: SwarmStatus;
  /** The containers of a Compose stack, while an unfinished deploy, drift or an outage may make them differ from `applied`. */
  readonly liveServices?: readonly ServiceStatus[];
}

export type SwarmStatus =
  | { readonly services: readonly ServiceReport[]; readonly error: null }
  | { readonly services: null; readonly error: { readonly code: string; readonly message: string } };

async function readSwarmStatus(ctx: OperationContext, name: string): Promise<SwarmStatus> {
  try {
    const swarm = await withNodeTimeout(getNodeName(name), ctx.forStack(name).observer.observeSwarm());
    const services = listServices(swarm, getProjectName(name));
    return { services: services.map((service) => reportService(swarm, service)), error: null };
  } catch (error) {
    if (error instanceof Fault) return { services: null, error: { code: error.code, message: error.message } };
    throw error;
  }
}

/**
 * Lists the tracked files that the stack's services have changed. If a remote node cannot be read, the list is empty,
 * so that the stored status is still shown.
 */
async function listServiceFiles(ctx: OperationContext, name: string): Promise<readonly ServiceFile[]> {
  const node = getNodeName(name);
  if (node === LOCAL_NODE) return listAllServiceFiles(ctx.forNode(node).deps, name);
  try {
    return await withNodeTimeout(node, listAllServiceFiles(ctx.forNode(node).deps, name));
  } catch (error) {
    if (error instanceof Fault) return [];
    throw error;
  }
}

/** Throws NOT_FOUND if the stack is neither in the state nor in the newest commit. */
export async function getStack(
  ctx: OperationContext,
  { stack: name, removed }: StackInput & Pick<StackFilter, 'removed'>,
): Promise<StackStatus> {
  const { store } = ctx.deps;
  const isListed = listStackIds(ctx, { removed }).includes(name) || listUndoneWrites(ctx.deps.state, name).length > 0;
  const [listed] = isListed ? summarizeStacks(ctx, [name]) : [];
  const lastRun = findLastRun(ctx.deps, name);
  const live = findInInventory(ctx.deps, name)?.runtime === 'swarm' ? { swarm: await readSwarmStatus(ctx, name) } : {};
  if (!listed) {
    await requireStack(ctx, name);
    const status = { conditions: [], applied: null, attempt: null, holds: [], lastRun, ...live };
    return { ...identifyStack(name), summary: await readSummary(ctx, name, status), ...status };
  }
  const [attempted] = store.attempt(name) ? listChangingRuns(store, { stack: name, limit: 1 }) : [];
  const healthCheck = readHealthRecord(ctx.deps, name).outage?.healthCheck ?? attempted?.healthCheck;
  const [rehearsed] = listRehearsals(ctx.deps, name);
  const applied = store.applied(name);
  const startHold = readStartHold(ctx.deps, name);
  const { restoredFrom, restoredVersions, request, protection } = listed;
  const { leftBehind, unsetVariables, availableUpdates, droppedIncludes, jobs, activities } = listed;
  // A slow fetch or a full queue delays every stack.
  const steps = [...(listed.steps ?? []), ...((name !== FLEET && listCurrentSteps(ctx.deps).get(FLEET)) || [])];
  const attempt = store.attempt(name);
  const summary = await readSummary(ctx, name, listed);
  const { problem, nextStep } = summary;
  const isResumable = listed.holds.length > 0 || summary.holds.some(({ kind }) => kind === 'rollback');
  return {
    ...identifyStack(name),
    summary,
    conditions: listed.conditions,
    applied: withoutExactValues(applied),
    ...omitUndefined({ restoredFrom, restoredVersions }),
    attempt,
    holds: listed.holds,
    ...(isResumable && { resume: await planResume(ctx, { stack: name }) }),
    ...omitUndefined({ leftBehind, unsetVariables, availableUpdates, droppedIncludes, jobs, activities }),
    ...(steps.length > 0 && { steps }),
    ...omitUndefined({ request, protection }),
    backup: getBackupStatus(ctx, name),
    drill: getDrillStatus(ctx, name),
    ...(healthCheck === undefined ? {} : { healthCheck }),
    serviceFiles: await listServiceFiles(ctx, name),
    lastRun,
    ...describeFailure(ctx, name, summary),
    ...(rehearsed && describeRehearsal(ctx, { ...listed, summary }, rehearsed.result)),
    ...(rehearsed && { rehearsedCommitId: await findRehearsedCommit(ctx, rehearsed.result) }),
    ...(problem && nextStep && { nextStep: { reason: problem.reason, help: nextStep.help } }),
    ...(startHold && { startHold }),
    ...(await describeBlindSpot(ctx, name)),
    ...live,
    ...(applied && !live.swarm && (await readLiveServices(ctx, listed, attempt))),
  };
}

async function readLiveServices(
  ctx: OperationContext,
  { name: stack, conditions }: StackSummary,
  attempt: Attempt | null,
): Promise<Pick<StackStatus, 'liveServices'>> {
  const isDrifted = findCondition(conditions, 'Drifted')?.status === 'True';
  const isDown = findCondition(conditions, 'Healthy')?.status === 'False';
  const mayDiffer = attempt?.touched || attempt?.changedBy || isDrifted || isDown;
  if (!mayDiffer || findCondition(conditions, 'Ready')?.reason === 'EngineUnreachable') return {};
  const { services, error } = await listStackServices(ctx, { stack });
  return error ? {} : { liveServices: services };
}

/** The status is also shown while git or the node hangs. */
const findRehearsedCommit = async (ctx: OperationContext, { stack, revision }: Rehearsal): Promise<string> =>
  (await withNodeTimeout(getNodeName(stack), findChangeId(ctx, stack, revision)).catch(ignoreFault)) ?? revision;

function describeRehearsal(
  { deps }: OperationContext,
  { name, conditions, summary }: Pick<StackStatus, 'name' | 'conditions' | 'summary'>,
  lastRehearsal: Rehearsal,
): Pick<StackStatus, 'lastRehearsal' | 'rehearsalNote'> {
  // A change that waits behind another hold has yet to meet the gate, which may then use this result.
  const isBehindHold = summary.holds.length > 0 && (summary.waiting || summary.failed?.state === 'undeployed');
  // The same goes for a failed change behind an invalid commit, whose correction may leave that change as it is.
  const isUndecided = isBehindHold || (summary.waiting?.state === 'invalid' && summary.failed?.state === 'undeployed');
  // An update that is under way may be waiting for another rehearsal.
  const isUpdating = deps.store.attempt(name)?.operation === 'update';
  if (isClear(lastRehearsal) || findGateFailure(conditions) || isUndecided || isUpdating) return { lastRehearsal };
  const { revision, atMs } = lastRehearsal;
  const deploy = deps.store
    .runs({ stack: name, operations: ['deploy'] })
    .find((run) => run.revision === revision && run.startedAtMs <= atMs && atMs <= run.endedAtMs);
  const tried = formatCauses(listOutsideCauses(deploy?.causes));
  return { lastRehearsal, rehearsalNote: `it ${tried && `tried a change of the ${tried}, and `}holds no update now` };
}

async function describeBlindSpot(ctx: OperationContext, name: string): Promise<Pick<StackStatus, 'blindSpot'>> {
  if (!readBlindSpot(ctx.deps.state, name)) return {};
  // The status is also shown while the repository cannot be read.
  const snapshot = await readCurrentFleet(ctx).catch(() => null);
  const blindSpot = readBlindSpot(ctx.deps.state, name, snapshot?.fleet.stacks.get(name));
  return blindSpot ? { blindSpot } : {};
}

function describeFailure(
  { deps }: OperationContext,
  name: string,
  { holds, problem }: StatusSummary,
): Pick<StackStatus, 'rollback' | 'keptLog'> {
  const { store } = deps;
  const rollback = holds.some(({ kind }) => kind === 'rollback') ? readRollback(deps, name) : null;
  const requestedBy = rollback && getRequester(rollback);
  const attempt = store.attempt(name);
  // Once the rollback is done, the log is that of a removed container, and must not be taken for a later problem's.
  const isRelevant = attempt || (rollback && (problem?.reason === 'RolledBack' || problem?.level === 'info'));
  const isDown = !attempt && findCondition(store.conditions(name), 'Healthy')?.status === 'False';
  const keptLog = isRelevant && !isDown ? findKeptLog(store, name) : undefined;
  return {
    ...(rollback && {
      rollback: {
        to: rollback.instead,
        isHeld: rollback.isHeld === true,
        isManual: Boolean(requestedBy),
        ...(requestedBy && { requestedBy }),
      },
    }),
    ...(keptLog && { keptLog }),
  };
}

/**
 * Drops the fields that can reveal secrets. A command that resolves no stack does not know the secret values, so it
 * could not redact them.
 */
function withoutExactValues(applied: Applied | null): Applied | null {
  if (!applied) return null;
  const { values: _values, ...desired } = applied.desired;
  const services = desired.services.map(({ exact: _exact, unlabelledHash: _hash, ...service }) => service);
  return { ...applied, desired: { ...desired, services } };
}
