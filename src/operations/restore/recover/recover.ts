// Restores the stacks of a group archive, dependencies first. A failed stack blocks only the stacks that depend on it.

import { asFault, Fault } from '../../../core/fault.ts';
import type { Applied } from '../../../core/state/applied.ts';
import { LOCAL_NODE } from '../../../core/state/placement.ts';
import { getNodeName } from '../../../core/state/stack-id.ts';
import type { RecoverOutcome, RecoverPlan, RecoverRecord } from '../../../state/records/recover.ts';
import type { RestoreRecord } from '../../../state/records/restore.ts';
import { listRecoverSteps } from '../../../state/request-subjects.ts';
import { listUnfinishedRestores } from '../../../state/unfinished-restores.ts';
import type { OperationContext } from '../../context.ts';
import type { Dependencies } from '../../dependencies.ts';
import { awaitsRecovery } from '../../guards/client-stops.ts';
import { listRunningContainers } from '../../lifecycle/running-containers.ts';
import { recreateNetworks } from '../../runtime/external-networks.ts';
import { findNodeOutage } from '../../runtime/node-outage.ts';
import { startClient } from '../clients/start-clients.ts';
import { getCurrentHold } from '../clone/move.ts';
import { findCertainClients } from '../database-clients.ts';
import { ignoreUnresolved } from '../drill/neighbours.ts';
import type { RestoreOptions } from '../restore.ts';
import { isTransientRestoreError } from '../restore-record.ts';
import { runOrResumeRestore } from '../run-or-resume.ts';
import { runPreRecoverHooks, type TransferHookOptions, withTransferHooks } from '../transfer-hooks.ts';
import { beginReplacements, endReplacement } from './replace-source.ts';

const toRestoreId = (id: string, target: string): string => `${id}-${target}`;

/**
 * Runs the plan and returns a summary. The caller must hold the leases of all targets. Throws RESTORE_FAILED with every
 * outcome if a stack failed. After CANCELLED, ENGINE_UNREACHABLE or LOCK_HELD, call it again with the same `id` to
 * resume.
 */
export async function recover(
  ctx: OperationContext,
  plan: RecoverPlan,
  options: RestoreOptions & { readonly id: string },
): Promise<string> {
  const { state, clock, redact } = ctx.deps;
  const { id, signal } = options;
  const steps = listRecoverSteps(plan);
  let record = ctx.deps.state.request.recoveries.get(id) ?? beginRecovery(ctx.deps, id, plan);
  const save = (change: Partial<RecoverRecord>): void => {
    record = { ...record, ...change };
    state.request.recoveries.put(id, record);
  };
  const getOutcome = (target: string): RecoverOutcome =>
    record.outcomes[target] ?? { state: 'waits', message: '', phases: [] };
  const updateOutcome = (target: string, change: Partial<RecoverOutcome>): void => {
    save({ outcomes: { ...record.outcomes, [target]: { ...getOutcome(target), ...change } } });
    if (change.state !== undefined)
      options.note?.(`${target}: ${change.state}${change.message ? `: ${change.message}` : ''}`);
  };
  const skipsHooks = (target: string): boolean =>
    steps.some((step) => step.target === target && step.restore.skipsHooks);
  const toHookOptions = (target: string): TransferHookOptions => ({
    ...options,
    startedAtMs: record.startedAtMs,
    completedPhases: {
      has: (phase) => skipsHooks(target) || getOutcome(target).phases.includes(phase),
      add: (phase) => updateOutcome(target, { phases: [...getOutcome(target).phases, phase] }),
    },
  });
  const startUnrestored = async (target: string): Promise<void> => {
    const problem = await startClient(ctx, target, signal);
    if (problem !== null) updateOutcome(target, { message: redact(`${getOutcome(target).message}; it ${problem}`) });
  };

  if (record.endedAtMs === 0) {
    // Create the external networks first, so that no stack's own network takes their subnet.
    for (const network of plan.networks ?? [])
      if (ctx.nodeNames.includes(getNodeName(network.target)))
        await recreateNetworks(ctx, network.target, [network], options);
    for (const { target } of steps) holdTarget(ctx.deps, id, target);
    const replacing = steps.filter(({ stack }) => record.replacedHolds?.[stack] !== undefined);
    await beginReplacements(ctx, id, replacing, signal);
    for (const step of steps) {
      const { target } = step;
      if (getOutcome(target).state !== 'waits') continue;
      signal.throwIfAborted();
      const failedDependency = step.needs.find((name) => getOutcome(name).state !== 'done');
      if (failedDependency !== undefined) {
        updateOutcome(target, {
          state: 'blocked',
          message: `its dependency ${failedDependency} was not recovered; nothing was changed`,
        });
        continue;
      }
      try {
        await prepareClients(ctx, target, toHookOptions);
        await withTransferHooks(ctx, 'recover', { from: target, to: target }, toHookOptions(target), () =>
          runOrResumeRestore(ctx, step.restore, {
            ...options,
            id: toRestoreId(id, target),
            isHandover: step.replaces === true,
            note: (line) => options.note?.(`${target}: ${line}`),
          }),
        );
        updateOutcome(target, { state: 'done', message: `restored from archive ${step.restore.archive.slice(0, 12)}` });
      } catch (error) {
        const fault = asFault(error, 'RESTORE_FAILED');
        // These failures are temporary. Leave the stack waiting, so that the resumed recovery retries it.
        if (signal.aborted || isTransientRestoreError(fault.code) || fault.code === 'LOCK_HELD') throw fault;
        const node = getNodeName(target);
        const outage = node !== LOCAL_NODE && ctx.nodeNames.includes(node) ? await findNodeOutage(ctx, [target]) : null;
        if (outage) throw outage;
        updateOutcome(target, { state: 'failed', message: redact(fault.message) });
      }
    }
    for (const { target } of steps) {
      await startUnrestored(target);
      releaseTarget(ctx.deps, record, target);
    }
    for (const step of replacing) {
      const { [step.stack]: holds = [], ...replacedHolds } = record.replacedHolds ?? {};
      await endReplacement(ctx, step, holds, signal);
      save({ replacedHolds });
    }
    save({ endedAtMs: clock.nowMs() });
  }
  const summary = steps
    .map(({ target }) => `${target}: ${getOutcome(target).state}${parenthesize(getOutcome(target).message)}`)
    .join('; ');
  if (steps.every(({ target }) => getOutcome(target).state === 'done')) return summary;
  const unrestored = steps.map(({ target }) => target).filter((name) => getOutcome(name).state !== 'done');
  const remarks = state.request.restores
    .list(`${id}-`)
    .flatMap((restore) => (restore.phase === 'done' ? listClientRemarks(restore, unrestored) : []));
  throw new Fault('RESTORE_FAILED', `not every stack was recovered: ${[summary, ...remarks].join('; ')}`, {
    data: { recover: id, done: steps.map((step) => step.target).filter((name) => getOutcome(name).state === 'done') },
  });
}

/**
 * Runs the pre hooks of the members that the restore of `provider` is about to stop, while their version still runs on
 * its own rows. A hook that fails is repeated in its stack's turn, because it may need the restored database.
 */
async function prepareClients(
  ctx: OperationContext,
  provider: string,
  toHookOptions: (stack: string) => TransferHookOptions,
): Promise<void> {
  const { id, signal } = toHookOptions(provider);
  const prepare = async ({ stack, project, desired }: Applied): Promise<void> => {
    const running = await listRunningContainers(ctx.forStack(stack), project, Boolean(desired.swarm), signal);
    if (running.length > 0) await runPreRecoverHooks(ctx, stack, toHookOptions(stack));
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

const parenthesize = (message: string): string => (message === '' ? '' : ` (${message})`);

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
