// Restores the stacks of a group archive, dependencies first. A failed stack blocks only the stacks that depend on it.

import { asFault, Fault } from '../../../core/fault.ts';
import type { Applied } from '../../../core/state/applied.ts';
import { LOCAL_NODE } from '../../../core/state/placement.ts';
import { getNodeName } from '../../../core/state/stack-id.ts';
import type { RecoverOutcome, RecoverPlan, RecoverRecord, RecoverStep } from '../../../state/records/recover.ts';
import type { RestoreRecord } from '../../../state/records/restore.ts';
import { listRecoverSteps } from '../../../state/request-subjects.ts';
import { awaitsRecovery } from '../../../state/stops.ts';
import { listUnfinishedRestores } from '../../../state/unfinished-restores.ts';
import type { OperationContext } from '../../context.ts';
import type { Dependencies } from '../../dependencies.ts';
import { listRunningContainers } from '../../lifecycle/running-containers.ts';
import { findCertainClients } from '../../links/database-clients.ts';
import { ignoreUnresolved } from '../../resolve/invalid-stack.ts';
import { recreateNetworks } from '../../runtime/external-networks.ts';
import { findNodeOutage } from '../../runtime/node-outage.ts';
import { startClient } from '../clients/start-clients.ts';
import { getCurrentHold } from '../clone/move.ts';
import { isTransientRestoreError } from '../restore-record.ts';
import { runOrResumeRestore } from '../run-or-resume.ts';
import { runPreRecoverHooks, withTransferHooks } from '../transfer-hooks.ts';
import { type RecoverOptions, RecoveryJournal } from './recovery-journal.ts';
import { beginReplacements, endReplacement } from './replace-source.ts';

const toRestoreId = (id: string, target: string): string => `${id}-${target}`;

/**
 * Runs the plan and returns a summary. The caller must hold the leases of all targets. Throws RESTORE_FAILED with every
 * outcome if a stack failed. After CANCELLED, ENGINE_UNREACHABLE or LOCK_HELD, call it again with the same `id` to
 * resume.
 */
export async function recover(ctx: OperationContext, plan: RecoverPlan, options: RecoverOptions): Promise<string> {
  const { state, clock, redact } = ctx.deps;
  const { id, signal } = options;
  const steps = listRecoverSteps(plan);
  const record = state.request.recoveries.get(id) ?? beginRecovery(ctx.deps, id, plan);
  const journal = new RecoveryJournal(ctx.deps, record, steps, options);
  if (record.endedAtMs === 0) {
    // Create the external networks first, so that no stack's own network takes their subnet.
    for (const network of plan.networks ?? [])
      if (ctx.nodeNames.includes(getNodeName(network.target)))
        await recreateNetworks(ctx, network.target, [network], options);
    for (const { target } of steps) holdTarget(ctx.deps, id, target);
    const replacing = steps.filter(({ stack }) => record.replacedHolds?.[stack] !== undefined);
    await beginReplacements(ctx, id, replacing, signal);
    for (const step of steps) await recoverMember(ctx, step, journal, options);
    for (const { target } of steps) {
      const problem = await startClient(ctx, target, signal);
      if (problem !== null)
        journal.updateOutcome(target, { message: redact(`${journal.getOutcome(target).message}; it ${problem}`) });
      releaseTarget(ctx.deps, journal.record, target);
    }
    for (const step of replacing) {
      const { [step.stack]: holds = [], ...replacedHolds } = journal.record.replacedHolds ?? {};
      await endReplacement(ctx, step, holds, signal);
      journal.save({ replacedHolds });
    }
    journal.save({ endedAtMs: clock.nowMs() });
  }
  const targets = steps.map(({ target }) => target);
  const summary = targets.map((target) => `${target}: ${formatOutcome(journal.getOutcome(target))}`).join('; ');
  const unrestored = targets.filter((target) => journal.getOutcome(target).state !== 'done');
  if (unrestored.length === 0) return summary;
  const remarks = state.request.restores
    .list(`${id}-`)
    .flatMap((restore) => (restore.phase === 'done' ? listClientRemarks(restore, unrestored) : []));
  throw new Fault('RESTORE_FAILED', `not every stack was recovered: ${[summary, ...remarks].join('; ')}`, {
    data: { recover: id, done: targets.filter((target) => !unrestored.includes(target)) },
  });
}

/** Restores one stack and records the outcome, unless an earlier run has done so. */
async function recoverMember(
  ctx: OperationContext,
  step: RecoverStep,
  journal: RecoveryJournal,
  options: RecoverOptions,
): Promise<void> {
  const { id, signal } = options;
  const { target, needs, restore } = step;
  if (journal.getOutcome(target).state !== 'waits') return;
  signal.throwIfAborted();
  const failedDependency = needs.find((name) => journal.getOutcome(name).state !== 'done');
  if (failedDependency !== undefined) {
    const message = `its dependency ${failedDependency} was not recovered; nothing was changed`;
    return journal.updateOutcome(target, { state: 'blocked', message });
  }
  try {
    await prepareClients(ctx, target, journal);
    await withTransferHooks(ctx, 'recover', { from: target, to: target }, journal.toHookOptions(target), () =>
      runOrResumeRestore(ctx, restore, {
        ...options,
        id: toRestoreId(id, target),
        isHandover: step.replaces === true,
        note: (line) => options.note?.(`${target}: ${line}`),
      }),
    );
    journal.updateOutcome(target, { state: 'done', message: `restored from archive ${restore.archive.slice(0, 12)}` });
  } catch (error) {
    const fault = asFault(error, 'RESTORE_FAILED');
    // These failures are temporary. Leave the stack waiting, so that the resumed recovery retries it.
    if (signal.aborted || isTransientRestoreError(fault.code) || fault.code === 'LOCK_HELD') throw fault;
    const node = getNodeName(target);
    const outage = node !== LOCAL_NODE && ctx.nodeNames.includes(node) ? await findNodeOutage(ctx, [target]) : null;
    if (outage) throw outage;
    journal.updateOutcome(target, { state: 'failed', message: ctx.deps.redact(fault.message) });
  }
}

/**
 * Runs the pre hooks of the members that the restore of `provider` is about to stop, while their version still runs on
 * its own rows. A hook that fails is repeated in its stack's turn, because it may need the restored database.
 */
async function prepareClients(ctx: OperationContext, provider: string, journal: RecoveryJournal): Promise<void> {
  const { id, signal } = journal.toHookOptions(provider);
  const prepare = async ({ stack, project, desired }: Applied): Promise<void> => {
    const running = await listRunningContainers(ctx.forStack(stack), project, Boolean(desired.swarm), signal);
    if (running.length > 0) await runPreRecoverHooks(ctx, stack, journal.toHookOptions(stack));
  };
  if (ctx.deps.state.request.restores.get(toRestoreId(id, provider)) !== null) return;
  for (const stack of (await findCertainClients(ctx, { target: provider }, signal)).keys()) {
    const applied = ctx.deps.store.applied(stack);
    if (applied && awaitsRecovery(ctx.deps, stack, id)) await prepare(applied).catch(ignoreUnresolved);
    signal.throwIfAborted();
  }
}

const listClientRemarks = (
  { plan, clients = [], clientRemarks = [] }: RestoreRecord,
  unrestored: readonly string[],
): readonly string[] => [
  ...clientRemarks,
  ...clients
    .filter((stack) => unrestored.includes(stack))
    .map(
      (stack) =>
        `client ${stack} keeps the version that it had, which may migrate the restored rows of ${plan.target} again: fix the cause, and recover both stacks once more`,
    ),
];

const formatOutcome = ({ state, message }: RecoverOutcome): string =>
  message === '' ? state : `${state} (${message})`;

function beginRecovery(deps: Dependencies, id: string, plan: RecoverPlan): RecoverRecord {
  const { store, state, clock } = deps;
  const steps = listRecoverSteps(plan);
  for (const { target, restore: restorePlan } of steps)
    if ((store.applied(target)?.desired.digest ?? null) !== restorePlan.live)
      throw new Fault('PLAN_STALE', `stack ${target} has changed since the plan was created`);
  const replaced = steps.filter(({ replaces }) => replaces);
  const record: RecoverRecord = {
    id,
    archive: plan.archive,
    archives: Object.fromEntries(steps.map(({ target, restore }) => [target, restore.archive])),
    startedAtMs: clock.nowMs(),
    endedAtMs: 0,
    holdsBefore: Object.fromEntries(steps.map(({ target }) => [target, getCurrentHold(deps, target)])),
    ...(replaced.length > 0 && {
      replacedHolds: Object.fromEntries(replaced.map(({ stack }) => [stack, store.holds(stack)])),
    }),
    outcomes: {},
  };
  state.request.recoveries.put(id, record);
  return record;
}

/** Keeps other deploys away from a waiting target. Once its restore has started, the restore manages the hold. */
function holdTarget(deps: Dependencies, id: string, target: string): void {
  if (deps.state.request.restores.get(toRestoreId(id, target)) !== null) return;
  const { store, clock } = deps;
  store.putHold(target, {
    kind: 'held',
    reason: `recovery ${id} is in progress`,
    sinceMs: clock.nowMs(),
    untilMs: 0,
    service: '',
  });
}

/** Reinstates the previous hold, unless a restore has replaced the recovery's hold. */
function releaseTarget(deps: Dependencies, { id, holdsBefore }: RecoverRecord, target: string): void {
  const hold = getCurrentHold(deps, target);
  // A successful restore either removes the hold or sets one with a cause.
  if (hold === null || hold.because !== undefined) return;
  const isRollingBack = listUnfinishedRestores(deps).some(
    (restore) => restore.plan.target === target && restore.id.startsWith(toRestoreId(id, target)),
  );
  if (isRollingBack) return;
  const previous = holdsBefore[target];
  if (previous) deps.store.putHold(target, previous);
  else deps.store.deleteHold(target, 'held', '');
}
