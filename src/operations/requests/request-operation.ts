// Plans and executes each kind of request through one interface. The caller is responsible for authorisation.

import { formatRestoreCaveat } from '../../core/archive/caveats.ts';
import { Fault, type FaultCode } from '../../core/fault.ts';
import { describeSkippedAction } from '../../core/request/partial-restore.ts';
import { formatRequestTrigger } from '../../core/request/run-trigger.ts';
import { getRecoverTarget, getRequestTarget, isInPlaceRequest, type Request } from '../../core/spec/kinds/request.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import type { RequestOperation } from '../../state/records/request-intent.ts';
import { listRestoreTargets } from '../../state/request-subjects.ts';
import { backup } from '../backup/backup.ts';
import type { OperationContext } from '../context.ts';
import { findReplacement } from '../guards/blocking-states.ts';
import { findRollbackInTheWay } from '../guards/stuck-rollback.ts';
import { withRemarks } from '../hooks/end-open-phases.ts';
import { runHooksOfClients } from '../lifecycle/client-hooks.ts';
import { checkPages } from '../reconcile/check-pages.ts';
import { runClone } from '../restore/clone/clone.ts';
import { findNameConflict } from '../restore/clone/clone-obstacles.ts';
import { computeCloneDigest, planClone } from '../restore/clone/plan-clone.ts';
import { describeLostMetadata } from '../restore/lost-metadata.ts';
import { planPartialRestore } from '../restore/partial/plan-partial.ts';
import { computeRestoreDigest } from '../restore/plan/plan-restore.ts';
import { planTransfer } from '../restore/plan-transfer.ts';
import { computeRecoverDigest, planRecover } from '../restore/recover/plan-recover.ts';
import { recover } from '../restore/recover/recover.ts';
import { describeSkipped } from '../restore/replay-report.ts';
import { type RestoreOptions, restore, resumeRestore } from '../restore/restore.ts';
import { completeSafetyArchives } from '../restore/safety/complete-safety-archives.ts';
import { computeUpgradeDigest, planUpgrade } from '../restore/upgrade/plan-upgrade.ts';
import { adviseOnFailedHooks } from './hook-advice.ts';
import { planPurge, purge, purgeDigest } from './purge.ts';
import { describePurgeRemains } from './purge-remains.ts';
import { findRequestOutage } from './request-nodes.ts';
import { listAttempts } from './request-progress.ts';
import { chooseRestoredSecrets } from './request-secrets.ts';

export type RequestPlanResult =
  | { readonly kind: 'plan'; readonly work: RequestOperation }
  /** The request stays pending, and its approvals are not consumed. */
  | { readonly kind: 'wait'; readonly why: string; readonly code?: FaultCode };

/** Plans the request without changing anything. A planning fault leaves the request pending instead of failing it. */
export async function planRequestOperation(
  ctx: OperationContext,
  request: Request,
  signal: AbortSignal,
): Promise<RequestPlanResult> {
  try {
    const outage = await findRequestOutage(ctx, request);
    if (outage) throw outage;
    const obstacle = describeSecondWriter(ctx, request) ?? findRollbackInTheWay(ctx.deps, request);
    if (obstacle !== null) return { kind: 'wait', why: obstacle };
    switch (request.kind) {
      case 'Purge': {
        const planned = await planPurge(ctx, request, signal);
        return planned.kind === 'wait' ? planned : { kind: 'plan', work: { operation: 'purge', plan: planned.plan } };
      }
      case 'Restore': {
        const target = getRequestTarget(request);
        // Only a request that names the other stack may replace its data.
        const isImplicit = request.target === undefined && target !== request.stack;
        const owner = isImplicit ? await findNameConflict(ctx, target) : null;
        if (owner !== null)
          return {
            kind: 'wait',
            why: `the name ${target} is already used by ${owner}; to replace it, create a request with --target ${target}`,
          };
        const secrets = await chooseRestoredSecrets(ctx, request, signal);
        if (typeof secrets === 'string') return { kind: 'wait', why: secrets };
        const { only } = request;
        const planned = only
          ? await planPartialRestore(ctx, { ...request, only }, signal)
          : await planTransfer(ctx, { ...request, ...secrets, target }, signal);
        return planned.kind === 'wait' ? planned : { kind: 'plan', work: { operation: 'restore', plan: planned.plan } };
      }
      case 'Upgrade':
        return { kind: 'plan', work: { operation: 'upgrade', plan: await planUpgrade(ctx, request, signal) } };
      case 'Recover': {
        const planned = await planRecover(ctx, request, signal);
        return planned.kind === 'wait' ? planned : { kind: 'plan', work: { operation: 'recover', plan: planned.plan } };
      }
      default: {
        const planned = await planClone(ctx, request, signal);
        if (planned.kind === 'wait') return planned;
        return { kind: 'plan', work: { operation: planned.plan.operation, plan: planned.plan } };
      }
    }
  } catch (error) {
    if (!(error instanceof Fault) || error.code === 'CANCELLED') throw error;
    return {
      kind: 'wait',
      code: error.code,
      why: ctx.deps.redact(`${error.message}${formatPortHelp(request, error)}`),
    };
  }
}

/**
 * Explains why the request must wait if it would bring back a moved stack beside its successor, or returns null. The
 * older archives of a moved stack still have its old name and node, so this is an easy mistake.
 */
function describeSecondWriter({ deps }: OperationContext, request: Request): string | null {
  const revived =
    request.kind === 'Recover'
      ? request.stacks.filter((stack) => getProjectName(getRecoverTarget(request, stack)) === getProjectName(stack))
      : request.kind === 'Restore' && getRequestTarget(request) === request.stack
        ? [request.stack]
        : [];
  for (const stack of revived) {
    const replacement = findReplacement(deps, stack);
    if (replacement !== null && deps.store.applied(replacement) !== null)
      return `${replacement} has taken the place of ${stack}, and both would accept writes: remove ${replacement} first, or request a restore of ${stack} with --target ${replacement}`;
  }
  return null;
}

/** Returns help for a port conflict, or '' for other faults. A signed request cannot be edited to use another port. */
function formatPortHelp(request: Request, { code, data }: Fault): string {
  if (code !== 'PORT_TAKEN' || isInPlaceRequest(request) || typeof data['service'] !== 'string') return '';
  let name = data['service'];
  if (request.kind === 'Recover') {
    const stack = request.stacks.find((source) => getRecoverTarget(request, source) === data['stack']);
    if (stack === undefined) return '';
    name = `${stack}.${name}`;
  }
  return `; free the port, or create a new request with a different host port in \`ports\` (--port ${name}=PORT)`;
}

/** Returns the plan's hex digest, which approvers may pin in the request. */
export const computeOperationDigest = (work: RequestOperation): string =>
  computePlanDigest(work).slice('sha256:'.length);

function computePlanDigest(work: RequestOperation): string {
  switch (work.operation) {
    case 'purge':
      return purgeDigest(work.plan);
    case 'restore':
      return computeRestoreDigest(work.plan);
    case 'upgrade':
      return computeUpgradeDigest(work.plan);
    case 'recover':
      return computeRecoverDigest(work.plan);
    default:
      return computeCloneDigest(work.plan);
  }
}

/**
 * Finds an existing record that a new request would mistake for its own finished work. This happens when recovery ID
 * collides with a restore named ID-STACK, or when an ID ran before the ledger was lost.
 */
export function findConflictingRecord({ deps }: OperationContext, id: string, work: RequestOperation): string | null {
  if (work.operation === 'purge') return null;
  const hasRecord =
    (work.operation === 'recover' && deps.state.request.recoveries.get(id) !== null) ||
    ((work.operation === 'clone' || work.operation === 'move') && deps.state.request.clones.get(id) !== null);
  if (hasRecord) return id;
  const names =
    work.operation === 'restore' || work.operation === 'upgrade'
      ? [id]
      : listRestoreTargets(work).map((target) => `${id}-${target}`);
  return names.find((name) => deps.state.request.restores.get(name) !== null) ?? null;
}

/**
 * Lists the leases that the caller must hold. Restores take their own, as do clones, whose backup needs an exclusive
 * one.
 */
export function listOperationLeases(work: RequestOperation): readonly string[] {
  return work.operation === 'purge' ? [work.plan.stack] : [];
}

/** Describes the planned changes for the preview and the run history. */
export const describeOperationChanges = (work: RequestOperation): readonly string[] =>
  work.operation === 'purge'
    ? work.plan.volumes.map(
        ({ name, node }) => `remove the volume ${name}${node ? ` on node ${node}` : ''} and its data`,
      )
    : work.plan.lines;

/** Executes the plan and returns a summary. The caller holds the leases. A repeated call with the same `id` resumes. */
export async function executeRequestOperation(
  ctx: OperationContext,
  id: string,
  work: RequestOperation,
  options: Pick<RestoreOptions, 'signal' | 'note'>,
): Promise<string> {
  const result = await runOperation(ctx, id, work, options).catch(async (error: unknown) => {
    if (!(error instanceof Fault) || options.signal.aborted) throw error;
    await runHooksOfClients(ctx, listRestoreTargets(work), options);
    throw withRemarks(error, adviseOnFailedHooks(ctx, id, work));
  });
  const outcome = [result, ...(await runHooksOfClients(ctx, listRestoreTargets(work), options))].join('; ');
  // Safety archives are completed last, so that no stack of a recovery waits for that of another.
  const targets = listRestoreTargets(work);
  const incomplete = await completeSafetyArchives(ctx, (stack) => targets.includes(stack), options);
  const warnings = incomplete.map(
    ({ plan }) => `the safety archive of ${plan.target} is not complete yet, so its previous data is kept`,
  );
  const pages = await Promise.all(targets.map((target) => checkPages(ctx, target, options)));
  warnings.unshift(...pages.filter((problem) => problem !== null));
  const restores = [
    ctx.deps.state.request.restores.get(id) ?? [],
    ...targets.map((target) => listAttempts(ctx.deps, `${id}-${target}`).slice(-1)),
  ].flat();
  return [
    outcome,
    ...new Set(warnings),
    ...describeCaveats(ctx, id, work),
    ...(restores.some(({ plan }) => plan.skipsHooks)
      ? ['the hooks were skipped, so run any that loads a dump by hand']
      : []),
    ...describeLostMetadata(restores),
    ...restores.flatMap(({ clientRemarks = [] }) => clientRemarks),
    ...restores.flatMap(({ secretRemarks = [] }) => secretRemarks),
    ...restores.flatMap(({ replaces }) => replaces?.remarks ?? []),
  ].join('; ');
}

/** Describes what the request's restores have not brought back, each with its cure. */
function describeCaveats({ deps }: OperationContext, id: string, work: RequestOperation): readonly string[] {
  return listRestoreTargets(work).flatMap((target) => {
    const isSingle = work.operation === 'restore' || work.operation === 'upgrade';
    const { caveats = [] } = deps.state.request.restores.get(isSingle ? id : `${id}-${target}`)?.plan ?? {};
    return caveats.map((caveat) => `in ${target}, ${formatRestoreCaveat(caveat)}`);
  });
}

async function runOperation(
  ctx: OperationContext,
  id: string,
  work: RequestOperation,
  options: Pick<RestoreOptions, 'signal' | 'note'>,
): Promise<string> {
  if (work.operation === 'purge') {
    const remains = await describePurgeRemains(ctx, work.plan);
    const removed = await purge(ctx, work.plan, options.signal);
    const outcome = removed.length === 0 ? 'there was nothing to remove' : `removed ${removed.join(', ')}`;
    return remains === null ? outcome : `${outcome}; ${remains}`;
  }
  const trigger = formatRequestTrigger(id);
  const withSafetyBackup = buildRestoreOptions(ctx, options, trigger, work.operation === 'upgrade');
  if (work.operation === 'recover') return recover(ctx, work.plan, { ...withSafetyBackup, id });
  if (work.operation !== 'restore' && work.operation !== 'upgrade') {
    const archiveLive = async (stack: string, move?: string, skipped: readonly string[] = []) =>
      (await backup(ctx, stack, { ...options, trigger, ...(move === undefined ? {} : { move, skipped }) })).archive;
    return runClone(ctx, work.plan, { ...withSafetyBackup, id, backUpSource: archiveLive });
  }
  if (ctx.deps.state.request.restores.get(id) === null) await restore(ctx, work.plan, { ...withSafetyBackup, id });
  else await resumeRestore(ctx, id, withSafetyBackup);
  const record = ctx.deps.state.request.restores.get(id);
  if (work.operation === 'upgrade') {
    if (record?.phase !== 'done' || record.fault)
      throw new Fault('UPGRADE_FAILED', record?.fault?.message ?? 'the upgrade did not finish');
    const { service, from, to } = work.plan.upgrade;
    return `upgraded database ${service} of ${work.plan.target} from PostgreSQL ${from} to ${to}`;
  }
  if (record?.phase !== 'done')
    throw new Fault(
      'RESTORE_FAILED',
      record?.fault?.message ?? 'the restore did not finish; the previous data is in use again',
    );
  const skipped = Object.values(record.replayOutput ?? {}).flat().length;
  const remark = skipped > 0 ? `; the replay ${describeSkipped(skipped, id)}` : '';
  const hooks = (work.plan.only?.skippedActions ?? []).map((action) => `; skipped ${describeSkippedAction(action)}`);
  const part = work.plan.only ? `${work.plan.only.chosen.map(({ name }) => name).join(', ')} of ` : '';
  return `restored ${part}${work.plan.target} from archive ${work.plan.archive.slice(0, 12)}${remark}${hooks.join('')}`;
}

export const buildRestoreOptions = (
  ctx: OperationContext,
  options: Pick<RestoreOptions, 'signal' | 'note'>,
  trigger: string,
  isUpgrade = false,
): Omit<RestoreOptions, 'id'> => ({
  ...options,
  backup: async (stack, purpose, only) =>
    (
      await backup(ctx, stack, {
        ...options,
        purpose,
        only,
        trigger,
        isNested: true,
        ...(isUpgrade && { reason: 'upgrade' }),
      })
    ).archive,
});
